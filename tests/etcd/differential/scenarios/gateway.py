"""The JSON gateway, briefly: it shares everything but the encoding with gRPC."""

import contextlib
import http.client
import json

from tests.harness.waiting import TIMEOUT_S

KEY = "YQ=="
CALLS = [
    ("kv/put", {"key": KEY, "value": "MQ=="}),
    ("kv/put", {"key": KEY, "value": "Mg==", "prevKv": True, "unknown": 1}),
    ("kv/range", {"key": KEY, "revision": "2", "limit": -1, "sort_order": "DESCEND", "sort_target": 4}),
    ("kv/range", {"key": KEY, "revision": 1000}),
    ("kv/range", {}),
    ("kv/txn", {"compare": [{"key": KEY, "target": "MOD", "mod_revision": 3}], "success": [{"request_range": {"key": KEY}}]}),
    ("lease/grant", {"ID": "-5", "TTL": 3600}),
    ("lease/keepalive", {"ID": -5}),
    ("lease/timetolive", {"ID": 404}),
    ("lease/leases", {}),
    ("lock/lock", {"name": KEY, "lease": "-5"}),
    ("election/leader", {"name": KEY}),
    ("lease/revoke", {"ID": 404}),
    ("watch", {"create_request": {"key": KEY}}),
    ("kv/deleterange", {"key": KEY, "prev_kv": True}),
    ("kv/compaction", {"revision": 3}),
    ("auth/user/get", {"name": "nobody"}),
]


def calls(client):
    for path, request in CALLS:
        connection = http.client.HTTPConnection(client.server.etcd, timeout=TIMEOUT_S)
        with contextlib.closing(connection):
            connection.request("POST", f"/v3/{path}", json.dumps(request))
            response = connection.getresponse()
            client.note(f"POST {path}", {"status": response.status, "body": json.loads(response.readline())}, request)
