"""Many HTTP/2 connections that send no request, as a gRPC client holds them while it is idle."""

import collections
import selectors
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor

from tests.harness.checks import expect
from tests.harness.waiting import TIMEOUT_S

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
HEADER_BYTES = 9
SETTINGS, PING, GOAWAY = 4, 6, 7
ACK = 1
CONCURRENT_HANDSHAKES = 128


def frame(kind: int, flags: int = 0, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3, "big") + bytes([kind, flags, 0, 0, 0, 0]) + payload


class IdleConnections:
    """Opens `count` connections, and records why any fails."""

    def __init__(self, address: tuple[str, int], tls: ssl.SSLContext, count: int) -> None:
        self.address = address
        self.tls = tls
        self.tls.set_alpn_protocols(["h2"])
        self.count = count
        self.failures: list[str] = []
        self.selector = selectors.DefaultSelector()

    def __len__(self) -> int:
        return len(self.selector.get_map())

    def close(self) -> None:
        for key in list(self.selector.get_map().values()):
            key.fileobj.close()
        self.selector.close()

    def open_all(self) -> None:
        """Make exactly one attempt for each connection."""
        self.failures.clear()
        pool = ThreadPoolExecutor(CONCURRENT_HANDSHAKES)
        try:
            for connection in pool.map(self.connect, range(self.count)):
                if connection:
                    self.selector.register(connection, selectors.EVENT_READ, bytearray())
                # The server closes a connection that leaves a ping unanswered for 20 seconds.
                self.expect_none_lost()
        finally:
            pool.shutdown(cancel_futures=True)

    def expect_none_lost(self) -> bool:
        self.answer()
        causes = dict(collections.Counter(self.failures))
        expect(not causes, f"{len(self)} of {self.count} connections are open; lost: {causes}")
        return True

    def connect(self, _: int) -> ssl.SSLSocket | None:
        try:
            plain = socket.create_connection(self.address, TIMEOUT_S)
            connection = self.tls.wrap_socket(plain, server_hostname=self.address[0])
            connection.sendall(PREFACE + frame(SETTINGS))
        except OSError as error:
            self.failures.append(repr(error))
            return None
        connection.setblocking(False)
        return connection

    def answer(self) -> None:
        while events := self.selector.select(0):
            for key, _ in events:
                if not answer_frames(key.fileobj, key.data):
                    self.failures.append("closed by the server")
                    self.selector.unregister(key.fileobj)
                    key.fileobj.close()


def answer_frames(connection: ssl.SSLSocket, buffer: bytearray) -> bool:
    """Acknowledge settings and pings. Return whether the connection is still usable."""
    try:
        received = connection.recv(1 << 16)
        buffer += received
        while len(buffer) >= (end := HEADER_BYTES + int.from_bytes(buffer[:3], "big")):
            kind, flags, payload = buffer[3], buffer[4], bytes(buffer[HEADER_BYTES:end])
            del buffer[:end]
            if kind == GOAWAY:
                return False
            if kind in (SETTINGS, PING) and not flags & ACK:
                connection.sendall(frame(kind, ACK, payload if kind == PING else b""))
    except ssl.SSLWantReadError:
        return True
    except OSError:
        return False
    return bool(received)
