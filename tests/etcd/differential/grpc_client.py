"""A gRPC client that records what a server answers in a transcript."""

import contextlib
import copy
import hashlib
import queue

import grpc

from tests.etcd.lib import wire
from tests.harness.waiting import TIMEOUT_S, interrupted

METHODS = {
    method: (f"/{service}/{method}", *messages.split())
    for service, methods in wire.RPC.items()
    for method, messages in methods.items()
}
wire.M |= {"DowngradeReq": ["action:1:e", "version:2:s"], "DowngradeRes": ["header:1:Hdr", "version:2:s"]}
METHODS["Downgrade"] = ("/etcdserverpb.Maintenance/Downgrade", "DowngradeReq", "DowngradeRes")
METHODS["HealthWatch"] = ("/grpc.health.v1.Health/Watch", "HealthReq", "HealthRes")
OPTIONS = [
    ("grpc.max_receive_message_length", -1),
    ("grpc.enable_http_proxy", 0),
    ("grpc.enable_retries", 0),
    ("grpc.use_local_subchannel_pool", 1),
    # etcd ends a connection that sends too many pings.
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", 4 << 20),
]
SHOWN_BYTES_MAX = 64


def prefix(key):
    return {"key": key, "range_end": key[:-1] + bytes([key[-1] + 1])}


def failure(error):
    return {"error": f"{error.code().name}: {error.details()}"}


def digested(value):
    """Replaces long byte strings by their length and hash."""
    if isinstance(value, dict):
        return {name: digested(item) for name, item in value.items()}
    if isinstance(value, list):
        return [digested(item) for item in value]
    if isinstance(value, bytes) and len(value) > SHOWN_BYTES_MAX:
        return f"{len(value)} bytes, {hashlib.sha1(value).hexdigest()[:12]}"
    return value


class Stream:
    """A streaming call. Its last message is `{"error": ...}` or `{"end": True}`."""

    def __init__(self, client, method):
        path, self.request, response = METHODS[method]
        self.requests, self.responses = queue.SimpleQueue(), queue.SimpleQueue()
        start = client.channel.stream_stream(path, response_deserializer=lambda data: wire.decode(response, data))
        self.call = start(iter(self.requests.get, None), metadata=client.metadata, compression=client.compression)
        client.resources.callback(self.close)
        client.background(self._read)

    def _read(self):
        try:
            for response in self.call:
                self.responses.put(response)
            self.responses.put({"end": True})
        except grpc.RpcError as error:
            self.responses.put(failure(error))

    def send(self, **request):
        self.requests.put(wire.encode(self.request, request))
        return self

    def half_close(self):
        self.requests.put(None)
        return self

    def receive(self, seconds=TIMEOUT_S):
        """Raises `queue.Empty` when nothing arrives in time."""
        return self.responses.get(timeout=seconds)

    def close(self):
        self.half_close()
        self.call.cancel()


class Client:
    """`transcript` is a list of (label, request, response). Clients derived from this one share it."""

    def __init__(self, members, transcript, threads):
        self.server, *self.others = members
        self.transcript, self.background = transcript, threads.submit
        self.resources = contextlib.ExitStack()
        self.channel = self._connect(self.server.etcd)
        self.metadata, self.compression, self.user = (), None, ""

    def _connect(self, address):
        return self.resources.enter_context(grpc.insecure_channel(address, OPTIONS))

    def _with(self, **attributes):
        other = copy.copy(self)
        vars(other).update(attributes)
        return other

    def through(self, port):
        return self._with(channel=self._connect(f"127.0.0.1:{port}"))

    def with_token(self, user, token):
        return self._with(user=f"{user}: ", metadata=(("token", token),))

    def with_gzip(self):
        return self._with(user="gzip: ", compression=grpc.Compression.Gzip)

    def note(self, label, response, request=None):
        self.transcript.append((self.user + label, digested(request), digested(response)))
        return response

    def ask(self, method, seconds=TIMEOUT_S, **request):
        """Returns the response or `{"error": ...}`, and records nothing."""
        if interrupted.is_set():
            raise InterruptedError
        path, request_type, response_type = METHODS[method]
        call, data = self.channel.unary_unary(path), wire.encode(request_type, request)
        try:
            return wire.decode(response_type, call(data, seconds, self.metadata, compression=self.compression))
        except grpc.RpcError as error:
            return failure(error)

    def call(self, method, case="", **request):
        """Records the response under the label `METHOD CASE`."""
        response = self.ask(method, **request)
        # Neither server promises an order for these.
        response.get("keys", []).sort()
        response.get("leases", []).sort(key=lambda lease: lease["ID"])
        # The time that is left depends on the clock.
        if method == "LeaseTimeToLive" and 0 <= response.get("grantedTTL", -9e9) - response.get("TTL", 0) < 600:
            response["TTL"] = "at most grantedTTL"
        return self.note(f"{method} {case}".strip(), response, request)

    def stream(self, method):
        return Stream(self, method)

    def revision(self):
        return self.ask("Range", key=b"any")["header"]["revision"]

    def fill(self, pairs, batch=128, **fields):
        """Puts the pairs in transactions of `batch` operations."""
        puts = [{"put": {"key": key, "value": value, **fields}} for key, value in pairs]
        for first in range(0, len(puts), batch):
            response = self.ask("Txn", success=puts[first:first + batch])
            assert "error" not in response, response
