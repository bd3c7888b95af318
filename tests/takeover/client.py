"""A gRPC client, a complete dump of a store, and a workload that checks what it sees."""

import contextlib
import itertools
import os
import queue
import threading
import time
from pathlib import Path

import grpc
import wire
from harness.checks import CheckError, expect, expect_equal, wait_for

METHODS = {name: (f"/{service}/{name}", *it.split()) for service, calls in wire.RPC.items() for name, it in calls.items()}
ALL = {"key": b"\0", "range_end": b"\0"}
OPTIONS = [
    ("grpc.max_receive_message_length", -1), ("grpc.use_local_subchannel_pool", 1), ("grpc.http2.bdp_probe", 0),
    ("grpc.initial_reconnect_backoff_ms", 100), ("grpc.max_reconnect_backoff_ms", 100),
]  # fmt: skip


class Client:
    def __init__(self, address, tls=(), timeout_s=30):
        """`tls` has the files of the CA, the private key and the certificate."""
        self.metadata, self.timeout_s = [], timeout_s
        if tls:
            credentials = grpc.ssl_channel_credentials(*(Path(it).read_bytes() for it in tls))
            # As for kubeadm's API servers, which reach any member under this name.
            name = ("grpc.ssl_target_name_override", "localhost")
            self.channel = grpc.secure_channel(f"{address}:2379", credentials, [*OPTIONS, name])
        else:
            self.channel = grpc.insecure_channel(f"{address}:2379", OPTIONS)

    def call(self, method, **request):
        path, sent, received = METHODS[method]
        options = {"timeout": self.timeout_s, "metadata": self.metadata, "wait_for_ready": True}
        try:
            return wire.decode(received, self.channel.unary_unary(path)(wire.encode(sent, request), **options))
        except grpc.RpcError as error:
            raise CheckError(f"{method}: {error.details()}") from None

    def attempt(self, method, **request):
        with contextlib.suppress(CheckError):
            return self.call(method, **request)
        return {}

    def log_in(self, name, password):
        self.metadata = []
        token = self.attempt("Authenticate", name=name, password=password).get("token")
        self.metadata = [("token", token)] if token else []
        return bool(token)

    def watch(self, **create):
        requests = queue.SimpleQueue()
        requests.put(wire.encode("WatchReq", {"create": create}))
        start = self.channel.stream_stream(METHODS["Watch"][0])
        responses = start(iter(requests.get, None), timeout=self.timeout_s, metadata=self.metadata, wait_for_ready=True)
        try:
            yield from (wire.decode("WatchRes", response) for response in responses)
        finally:
            requests.put(None)
            responses.cancel()

    def fill(self, keys, value_bytes=1024):
        for first in range(0, keys, 100):
            pairs = ({"key": b"fill/" + os.urandom(12).hex().encode(), "value": os.urandom(value_bytes)} for _ in range(min(100, keys - first)))
            self.call("Txn", success=[{"put": pair} for pair in pairs])

    def history(self, revision):
        """The compacted revision, and the events after it."""
        compacted, events = 0, []
        while max(compacted, events[-1]["kv"]["mod_revision"] if events else 1) < revision:
            responses = self.watch(**ALL, prev_kv=True, start_revision=(events[-1]["kv"]["mod_revision"] if events else compacted) + 1)
            response = next(it for it in responses if it.get("events") or it.get("canceled"))
            expect(not response.get("cancel_reason") or response.get("compact_revision"), str(response))
            compacted = response.get("compact_revision", compacted)
            events += response.get("events", [])
        return compacted, events

    def dump(self):
        """Everything that a client can see, and that a takeover must keep."""
        header = self.call("Range", key=b"k")["header"]
        compacted, events = self.history(header["revision"])
        revisions = [0, *range(max(compacted, 1), header["revision"], 1 + len(events) // 10)]
        leases = [self.call("LeaseTimeToLive", keys=True, **it) for it in self.call("LeaseLeases").get("leases", [])]
        users, roles = (self.call(method).get("names", []) for method in ("UserList", "RoleList"))
        return {
            "compacted": compacted,
            "events": events,
            "header": [header[field] for field in ("cluster_id", "member_id", "revision")],
            "pairs": [self.call("Range", **ALL, revision=it).get("kvs") for it in revisions],
            "leases": {it["ID"]: (it["grantedTTL"], sorted(it.get("keys", []))) for it in leases},
            "users": {it: self.call("UserGet", name=it).get("roles") for it in users},
            "roles": {it: it == "root" or self.call("RoleGet", role=it).get("perm") for it in roles},
            "alarms": sorted(map(str, self.call("Alarm").get("alarms", []))),
            "members": {it["ID"]: (it["peerURLs"], it.get("isLearner"), it.get("clientURLs") and (it["name"], it["clientURLs"]))
                        for it in self.call("MemberList")["members"]},
        }  # fmt: skip


def expect_same(found, expected):
    for part, value in expected.items():
        pairs = itertools.zip_longest(found[part], value) if isinstance(value, list) else [(found[part], value)]
        for one, other in pairs:
            expect(one == other, f"{part}: {one!s:.1500} instead of {other!s:.1500}")


class Workload:
    """Through each client, writes and reads one register and follows it with a watch that resumes.

    Revisions give the order of the operations, so the history is linearizable if that order respects
    real time and every read returns the last write before it.
    """

    def __init__(self, clients):
        self.clients, self.operations, self.is_writing, self.is_watching = clients, [], True, True
        self.key, self.watched = b"register/" + os.urandom(4).hex().encode(), [[] for _ in clients]
        self.first = wait_for("a write", lambda: clients[0].call("Put", key=self.key, value=b"first"))["header"]["revision"]
        self.writers = [threading.Thread(target=self.write, args=[it], daemon=True) for it in clients]
        self.watchers = [threading.Thread(target=self.follow, args=it, daemon=True) for it in zip(clients, self.watched, strict=True)]

    def __enter__(self):
        for thread in self.writers + self.watchers:
            thread.start()
        self.wait_progress(*self.clients)
        return self

    def __exit__(self, failure, *_):
        try:
            if not failure:
                self.wait_progress(*self.clients)
                self.is_writing = False
                self.verify()
        finally:
            self.is_writing = self.is_watching = False

    def write(self, client):
        while self.is_writing:
            began, value = time.monotonic(), os.urandom(16)
            if response := client.attempt("Put", key=self.key, value=value):
                self.operations.append((began, time.monotonic(), (response["header"]["revision"], 0), value, client))
                began = time.monotonic()
                for pair in client.attempt("Range", key=self.key).get("kvs", []):
                    self.operations.append((began, time.monotonic(), (pair["mod_revision"], 1), pair["value"], client))
            time.sleep(0.02)

    def follow(self, client, seen):
        while self.is_watching:
            with contextlib.suppress(grpc.RpcError):
                for response in client.watch(key=self.key, start_revision=seen[-1]["mod_revision"] + 1 if seen else self.first):
                    seen += [event["kv"] for event in response.get("events", [])]
            time.sleep(0.05)

    def wait_progress(self, *clients):
        count = len(self.operations)
        wait_for("writes", lambda: all(sum(it[4] is client for it in self.operations[count:]) >= 6 for client in clients))

    def pause_s(self, since=0):
        ends = sorted(ended for _, ended, (_, is_read), *_ in self.operations if not is_read)
        return max(later - earlier for earlier, later in itertools.pairwise(ends) if later > since)

    def verify(self):
        for writer in self.writers:
            writer.join()
        last = wait_for("a read", lambda: self.clients[0].call("Range", key=self.key))["kvs"][0]
        for seen in self.watched:
            wait_for("a watch to catch up", lambda seen=seen: last in seen)
            expect_equal([it["version"] for it in seen], list(range(1, len(seen) + 1)), "the versions that a watch saw")
        values, latest_begin = {it["mod_revision"]: it["value"] for it in self.watched[0]}, 0
        for began, ended, (revision, _), value, _ in sorted(self.operations, key=lambda it: (it[2], it[0])):
            expect_equal(values.get(revision), value, f"the value at revision {revision}")
            expect(ended >= latest_begin, f"an operation at revision {revision} ended before an earlier one began")
            latest_begin = max(latest_begin, began)
