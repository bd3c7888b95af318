"""The native protocol, through the Rust client in ../native. Each process of that program is one client."""

import contextlib
import json
import queue
import subprocess
import time

from tests.harness.checks import expect
from tests.harness.process import environment
from tests.traffic.history import (
    Cancel,
    Cause,
    Compact,
    Create,
    Delete,
    Event,
    Failure,
    Get,
    Grant,
    Pair,
    Put,
    Reply,
    Response,
    Result,
    Revoke,
    Txn,
)
from tests.traffic.protocols.stream import Stream

UNUSED_RANGE_OPTIONS = dict.fromkeys(("keys_only", "count_only", "skip_count"), False) | {
    f"{bound}_{kind}_revision": 0 for bound in ("min", "max") for kind in ("mod", "create")
}


def to_range(keys):
    return {"key": keys.key, "range_end": keys.end}


def to_request(request):
    """The fields are those of the types in src/types."""
    match request:
        case Put(key, value, lease, prev_kv):
            flags = {"prev_kv": prev_kv, "ignore_value": False, "ignore_lease": False}
            return {"Put": {"key": key, "value": value, "lease": lease} | flags}
        case Delete(keys, prev_kv):
            return {"DeleteRange": {"range": to_range(keys), "prev_kv": prev_kv}}
        case Get(keys, revision, limit, serializable):
            fields = {"range": to_range(keys), "revision": revision, "limit": limit, "serializable": serializable}
            return {"Range": fields | UNUSED_RANGE_OPTIONS}
        case Txn(success, failure, guard):
            compares = []
            if guard:
                keys, target = {"key": guard[0], "range_end": b""}, {"ModRevision": guard[1]}
                compares.append({"range": keys, "target": target, "operator": "Less"})
            success, failure = list(map(to_request, success)), list(map(to_request, failure))
            return {"Txn": {"compares": compares, "success": success, "failure": failure}}
        case Grant(lease, ttl_s):
            return {"Grant": [lease, ttl_s]}
        case Revoke(lease):
            return {"Revoke": lease}
        case Compact(revision):
            return {"Compact": revision}
        case Create(id, watch):
            create = {"id": id, "range": to_range(watch.keys), "start_revision": watch.start, "prev_kv": watch.prev_kv}
            return {"Watch": [create | {"skip_puts": watch.no_puts, "skip_deletes": watch.no_deletes}, watch.notify]}
        case Cancel(id):
            return {"Cancel": id}
    return "Progress"


def from_pair(pair):
    return pair and Pair(pair[0].encode(), pair[1].encode(), *pair[2:])


class Bridge:
    """A client that knows all members, and begins with the given one. It exits when its input is closed."""

    def __init__(self, program, members, first):
        endpoints = [it.client for it in sorted(members, key=lambda it: it is not first)]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        self.process = subprocess.Popen([program, *endpoints], env=environment(), **pipes)

    def send(self, requests):
        lines = (json.dumps(to_request(it), default=bytes.decode) + "\n" for it in requests)
        self.process.stdin.write("".join(lines).encode())
        self.process.stdin.flush()

    def close(self):
        with self.process:
            self.process.kill()


class Native:
    def __init__(self, program, members):
        self.program, self.members, self.events = program, members, {}
        self.idle = {member: queue.SimpleQueue() for member in members}

    def call(self, member, request):
        try:
            bridge = self.idle[member].get_nowait()
        except queue.Empty:
            bridge = Bridge(self.program, self.members, member)
        bridge.send([request])
        line = bridge.process.stdout.readline()
        self.idle[member].put(bridge)
        expect(line, "the native client exited")
        reply = json.loads(line)
        if "cause" in reply:
            return Failure(Cause[reply["cause"]], reply["text"])
        results = (Result(count, tuple(map(from_pair, pairs)), more) for count, pairs, more in reply["results"])
        return Reply(reply["revision"], tuple(results), reply["succeeded"])

    def open_stream(self, member, _rng):
        return NativeStream(Bridge(self.program, self.members, member), self.events)

    def close(self):
        for idle in self.idle.values():
            with contextlib.suppress(queue.Empty):
                while True:
                    idle.get_nowait().close()
        self.events.clear()


class NativeStream(Stream):
    """The client resumes its watches itself after a fault, so the stream ends only if one cannot be created."""

    has_stream_progress = False
    always_has_fragments = True

    def __init__(self, bridge, events):
        super().__init__()
        self._bridge, self._events, self.send = bridge, events, bridge.send

    def _responses(self):
        for line in self._bridge.process.stdout:
            if not line.endswith(b"\n") or "unavailable" in (message := json.loads(line)):
                return
            events = (Event(it[0], from_pair(it[1]), from_pair(it[2])) for it in message.pop("events", ()))
            events = tuple(self._events.setdefault(it, it) for it in events)
            is_part = bool(events) and events[-1].pair.mod_revision > message["header"]
            yield Response(time=time.monotonic(), events=events, is_part=is_part, **message)
        expect(self._bridge.process.wait() < 0, "the native client exited")

    def _disconnect(self):
        self._bridge.process.kill()

    def close(self):
        super().close()
        self._bridge.close()
