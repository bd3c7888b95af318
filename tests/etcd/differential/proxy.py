"""A TCP proxy on loopback for one connection, which it cuts after a number of bytes or on request. It can be slow."""

import contextlib
import math
import socket
import time

from tests.harness.waiting import TIMEOUT_S


class Proxy:
    """`client` is a client that is connected through the proxy."""

    def __init__(self, client, request_bytes=math.inf, response_bytes=math.inf, bytes_per_second=math.inf):
        self.sockets, self.bytes_per_second = [], bytes_per_second
        listener = socket.create_server(("127.0.0.1", 0))
        listener.settimeout(TIMEOUT_S)
        self.port = listener.getsockname()[1]
        self.client = client.through(self.port)
        client.resources.callback(self.cut)
        client.background(self._serve, listener, request_bytes, response_bytes)

    def _serve(self, listener, request_bytes, response_bytes):
        with listener:
            near, _ = listener.accept()
        with near, socket.create_connection(self.client.server.etcd.split(":")) as far:
            self.sockets = [near, far]
            requests = self.client.background(self._copy, near, far, request_bytes)
            self._copy(far, near, response_bytes)
            requests.result()

    def _copy(self, source, target, bytes_left):
        part_bytes = int(min(1 << 18, self.bytes_per_second / 20))
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while bytes_left and (data := source.recv(min(bytes_left, part_bytes))):
                target.sendall(data)
                bytes_left -= len(data)
                time.sleep(len(data) / self.bytes_per_second)
        self.cut()

    def cut(self):
        for end in self.sockets:
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
