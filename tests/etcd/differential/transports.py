"""Calls over gRPC, JSON and WebSocket that show what a client library hides: the envelope around the messages.

Each call has its own connection. Requests use the field names of `lib/wire.py` on every transport.
"""

import collections
import contextlib
import http.client
import json
import socket
import urllib.parse

import h2.config
import h2.connection
import h2.events

from tests.etcd.differential.grpc_client import METHODS
from tests.etcd.lib import wire
from tests.harness.waiting import TIMEOUT_S
from tests.harness.web import b64

PATHS = {
    "Range": "kv/range", "Put": "kv/put", "DeleteRange": "kv/deleterange", "Txn": "kv/txn", "Compact": "kv/compaction",
    "Watch": "watch", "MoveLeader": "maintenance/transfer-leadership", "Authenticate": "auth/authenticate",
    "UserChangePassword": "auth/user/changepw", "UserGrantRole": "auth/user/grant", "UserRevokeRole": "auth/user/revoke",
    "RoleGrantPermission": "auth/role/grant", "RoleRevokePermission": "auth/role/revoke",
} | {
    start + name: f"{folder}/{name.lower()}"
    for start, folder, names in (
        ("Lease", "lease", "Grant Revoke KeepAlive TimeToLive Leases"),
        ("Member", "cluster/member", "List Add Remove Update Promote"),
        ("", "maintenance", "Status Alarm Defragment Hash HashKV Snapshot Downgrade"),
        ("Auth", "auth", "Enable Disable Status"),
        ("User", "auth/user", "Add Get List Delete"),
        ("Role", "auth/role", "Add Get List Delete"),
        ("", "lock", "Lock Unlock"),
        ("", "election", "Campaign Proclaim Leader Observe Resign"),
    )
    for name in names.split()
}  # fmt: skip
JSON_NAMES = {"create": "create_request", "put": "request_put", "range": "request_range"}
BIDIRECTIONAL = ("Watch", "LeaseKeepAlive")
STREAMS = (*BIDIRECTIONAL, "Observe", "Snapshot")


def to_json(request):
    def renamed(value):
        if isinstance(value, dict):
            return {JSON_NAMES.get(name, name): renamed(item) for name, item in value.items()}
        return [renamed(item) for item in value] if isinstance(value, list) else value

    return request if isinstance(request, bytes) else json.dumps(renamed(request), default=b64).encode()


class Call:
    """`messages` yields each decoded message with its size. `envelope` holds all else that has arrived so far.

    A request that is given as bytes is sent as it is.
    """

    def __init__(self, address, method):
        self.address, self.method, self.envelope = address, method, {}
        self.socket = socket.create_connection(address.split(":"), TIMEOUT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.file = self.socket.makefile("rb")
        self.messages = self._receive()

    def close(self):
        self.file.close()
        self.socket.close()


class Grpc(Call):
    def __init__(self, address, method, metadata):
        super().__init__(address, method)
        path, self.request, self.response = METHODS[method]
        self.connection = h2.connection.H2Connection(h2.config.H2Configuration(header_encoding="utf-8"))
        self.events = collections.deque()
        self.connection.initiate_connection()
        self._flush()
        target = {":method": "POST", ":scheme": "http", ":authority": address, ":path": path}
        self.connection.send_headers(1, (target | {"content-type": "application/grpc", "te": "trailers"} | metadata).items())

    def _flush(self):
        self.socket.sendall(self.connection.data_to_send())

    def _read(self):
        self._flush()
        if not (data := self.file.read1(1 << 16)):
            raise ConnectionResetError
        self.events += self.connection.receive_data(data)

    def send(self, request):
        data = request if isinstance(request, bytes) else wire.encode(self.request, request)
        data = memoryview(len(data).to_bytes(5) + data)
        while data and not any(isinstance(it, h2.events.StreamEnded) for it in self.events):
            if count := min(self.connection.local_flow_control_window(1), self.connection.max_outbound_frame_size):
                part, data = data[:count], data[count:]
                self.connection.send_data(1, part, end_stream=not data and self.method not in BIDIRECTIONAL)
            else:
                self._read()
        self._flush()

    def _receive(self):
        data = bytearray()
        while "end" not in self.envelope:
            while not self.events:
                self._read()
            match event := self.events.popleft():
                case h2.events.ResponseReceived() | h2.events.TrailersReceived():
                    fields = {name: urllib.parse.unquote(value) for name, value in event.headers}
                    self.envelope["trailers" if event.stream_ended else "headers"] = fields
                case h2.events.DataReceived():
                    data += event.data
                    self.connection.acknowledge_received_data(event.flow_controlled_length, 1)
                case h2.events.StreamEnded():
                    self.envelope["end"] = "within a message" if data else "complete"
                case h2.events.StreamReset():
                    self.envelope["end"] = f"reset {event.error_code}"
            while len(data) >= (end := 5 + int.from_bytes(data[1:5])):
                yield wire.decode(self.response, bytes(data[5:end])), end - 5
                del data[:end]


class Json(Call):
    """It sends one request, because neither server responds before the body has ended."""

    def __init__(self, address, method, metadata):
        super().__init__(address, method)
        self.headers = {"Authorization" if name == "token" else f"Grpc-Metadata-{name}": it for name, it in metadata.items()}

    def _send_head(self, verb, headers):
        fields = "".join(f"{name}: {value}\r\n" for name, value in (self.headers | headers).items())
        self.socket.sendall(f"{verb} /v3/{PATHS[self.method]} HTTP/1.1\r\nHost: {self.address}\r\n{fields}\r\n".encode())

    def send(self, request):
        body = to_json(request)
        self._send_head("POST", {"Content-Length": len(body)})
        self.socket.sendall(body)

    def _read_fields(self):
        return {name.lower(): value for name, value in http.client.parse_headers(self.file).items()}

    def _read_head(self):
        self.envelope |= {"status": int(self.file.readline().split()[1]), "headers": self._read_fields()}

    def _chunks(self):
        if length := self.envelope["headers"].get("content-length"):
            yield self.file.read(int(length))
        else:
            while length := int(self.file.readline(), 16):
                yield self.file.read(length + 2)[:-2]
            self.envelope["trailers"] = self._read_fields()
        self.envelope["end"] = "complete"

    def _read_body(self):
        """Like etcd3gw, it fails unless each chunk of a stream is one message or blank."""
        for chunk in self._chunks() if self.method in STREAMS else [b"".join(self._chunks())]:
            if chunk.strip():
                yield json.loads(chunk), len(chunk)
            self.envelope["ends with a newline"] = chunk.endswith(b"\n")

    def _receive(self):
        self._read_head()
        yield from self._read_body()


class WebSocket(Json):
    FINAL, MASKED, OPCODE = 0x80, 0x80, 0x0F
    TEXT, CLOSE = 1, 8

    def __init__(self, address, method, metadata):
        super().__init__(address, method, metadata)
        if token := self.headers.pop("Authorization", None):
            self.headers["Sec-WebSocket-Protocol"] = f"Bearer, {token}"
        upgrade = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": 13}
        self._send_head("GET", upgrade | {"Sec-WebSocket-Key": b64(bytes(16))})
        self._read_head()

    def send(self, request):
        """A mask of zeros leaves the payload as it is."""
        text = to_json(request)
        code, width = (len(text), 0) if len(text) < 126 else (126, 2) if len(text) < 1 << 16 else (127, 8)
        head = bytes([self.FINAL | self.TEXT, self.MASKED | code]) + len(text).to_bytes(8)[8 - width:]
        if self.envelope["status"] == http.client.SWITCHING_PROTOCOLS:
            self.socket.sendall(head + bytes(4) + text)

    def _receive(self):
        if self.envelope["status"] != http.client.SWITCHING_PROTOCOLS:
            yield from self._read_body()
            return
        parts = []
        with contextlib.suppress(ConnectionResetError):
            while head := self.file.read(2):
                flags, length = head
                parts.append(self.file.read(length if length < 126 else int.from_bytes(self.file.read(2 if length == 126 else 8))))
                if flags & self.OPCODE == self.CLOSE:
                    self.envelope["end"] = f"close {int.from_bytes(parts[-1][:2])}"
                    return
                if len(parts) == 1:
                    self.envelope["opcode"] = flags & self.OPCODE
                if flags & self.FINAL:
                    text = b"".join(parts)
                    self.envelope |= {"is fragmented": len(parts) > 1, "ends with a newline": text.endswith(b"\n")}
                    yield json.loads(text), len(text)
                    parts.clear()
        self.envelope["end"] = "disconnected"


TRANSPORTS = {"grpc": Grpc, "json": Json, "websocket": WebSocket}
