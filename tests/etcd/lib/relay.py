"""A relay for gRPC in front of etcd. It puts events between a client's calls without relying on a clock."""

import contextlib
import socket
import socketserver
import threading

from tests.etcd.lib import wire

PREFACE_BYTES, FRAME_HEADER_BYTES = 24, 9
DATA, HEADERS = 0, 1


class Relay(socketserver.ThreadingTCPServer):
    """`before_call` runs before etcd sees a call.

    etcd appears to report a TTL of 0 for `lease_in_last_second`, and `shortened` counts those responses.
    """

    daemon_threads = True

    def __init__(self, target):
        super().__init__(("127.0.0.1", 0), Connection)
        host, _, port = target.rpartition(":")
        self.target, self.address = (host, int(port)), f"127.0.0.1:{self.server_address[1]}"
        self.before_call, self.lease_in_last_second, self.shortened = lambda: None, None, 0
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def on_request(self, kind, payload):
        if kind == HEADERS:
            self.before_call()
        return payload

    def on_response(self, kind, payload):
        if kind != DATA or not self.lease_in_last_second:
            return payload
        # In the response of LeaseTimeToLive, the TTL follows the ID.
        before, lease, after = payload.partition(wire.encode("TtlRes", {"ID": self.lease_in_last_second}) + b"\x18")
        if not lease:
            return payload
        self.shortened += 1
        # A varint may be padded, so the lengths of the message and the frame stay valid.
        padding = next(place for place, byte in enumerate(after) if byte < 0x80)
        return before + lease + b"\x80" * padding + b"\0" + after[padding + 1 :]


class Connection(socketserver.BaseRequestHandler):
    def handle(self):
        with contextlib.suppress(OSError), socket.create_connection(self.server.target) as etcd:
            etcd.sendall(self.request.recv(PREFACE_BYTES, socket.MSG_WAITALL))
            responses = threading.Thread(target=copy_frames, args=(etcd, self.request, self.server.on_response), daemon=True)
            responses.start()
            copy_frames(self.request, etcd, self.server.on_request)
            responses.join()


def copy_frames(source, target, change):
    """Copy frames of HTTP/2 until the source closes, and then close the target."""
    with contextlib.suppress(OSError), source.makefile("rb") as frames:
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while len(header := frames.read(FRAME_HEADER_BYTES)) == FRAME_HEADER_BYTES:
            target.sendall(header + change(header[3], frames.read(int.from_bytes(header[:3], "big"))))
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)
