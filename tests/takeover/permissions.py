"""Each user's requests have the same results after a takeover as on etcd with the same files."""

import signal

from tests.harness.checks import CheckError, expect
from tests.takeover.client import ALL, expect_same
from tests.takeover.members import client_of, copy

READ, WRITE, BOTH = range(3)
# The user `a` logs in with the member's certificate.
GRANTS = {
    "a": [(READ, b"a", b"c"), (BOTH, b"b/1", b"")],
    "ann": [(BOTH, b"a/", b"a0")],
    "bob": [(WRITE, b"a/", b"a/5"), (WRITE, b"a/5", b"a0"), (BOTH, b"b", b"\0")],
    "eve": [],
}
# The keys of each lease. etcd does not record who granted one.
LEASES = {1: [b"a/leased/%d" % it for it in range(1100)], 2: [b"a/shared", b"b/shared"], 3: []}
LIMITS = {"max_txn_ops": 200, "max_request_bytes": 100_000}


def requests():
    for key in (b"a/1", b"b/1", b"c"):
        yield from (("Put", {"key": key, "lease": lease}) for lease in (*LEASES, 0))
        yield from (("Put", {"key": key, "value": bytes(size)}) for size in (99_000, 101_000, 1))
        yield "Put", {"key": key, "prev_kv": True}
        yield "Range", {"key": key}
        yield from (("Txn", {"success": [{"del": {"key": key}}] * count}) for count in (200, 201))
    yield from (("Range", {**span, "count_only": True}) for span in (ALL, {"key": b"a/", "range_end": b"a0"}))
    yield from (("LeaseTimeToLive", {"ID": lease, "keys": True}) for lease in LEASES)
    yield from (("UserList", {}), ("UserGet", {"name": "ann"}), ("RoleGet", {"role": "bob"}), ("RoleAdd", {"name": "new"}))


def outcome(client, method, request):
    try:
        response = client.call(method, **request)
    except CheckError as error:
        return str(error)
    return [response.get(it) for it in ("kvs", "prev_kv", "count", "roles", "perm")], sorted(response.get("keys", []))


def observe(member):
    clients = {name: client_of(member) for name in (*GRANTS, "root")}
    expect(all(client.log_in(name, name) for name, client in clients.items() if name != "a"), "a login fails")
    batches = (list(requests()), [("LeaseRevoke", {"ID": it}) for it in LEASES])
    results = [(name, outcome(client, *it), it) for batch in batches for name, client in clients.items() for it in batch]
    return {"results": results} | clients["root"].dump()


def permissions(cluster):
    (member,) = cluster.add_with_tls("a")
    member.flags |= LIMITS | {"bcrypt_cost": 4}
    cluster.start()
    client = client_of(member)
    for lease, keys in LEASES.items():
        client.call("LeaseGrant", ID=lease, TTL=36000)
        for first in range(0, len(keys), 100):
            client.call("Txn", success=[{"put": {"key": it, "lease": lease}} for it in keys[first : first + 100]])
    for name, grants in (GRANTS | {"root": []}).items():
        client.call("UserAdd", name=name, password=name)
        client.call("RoleAdd", name=name)
        client.call("UserGrantRole", user=name, role=name)
        for kind, key, end in grants:
            client.call("RoleGrantPermission", name=name, perm={"permType": kind, "key": key} | ({"range_end": end} if end else {}))
    client.call("AuthEnable")
    client.channel.close()
    member.server.stop(signal.SIGTERM)
    copy(member.data, "intact")
    cluster.start()
    expected = observe(member)
    cluster.kill()
    copy("intact", member.data)
    cluster.replace_all()
    expect_same(observe(member), expected)
    return f"{len(expected['results'])} requests"
