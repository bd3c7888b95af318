"""A TCP proxy that adds latency. The kernels of build machines often lack netem."""

import contextlib
import queue
import socket
import threading
import time

Address = tuple[str, int]


class DelayingProxy:
    def __init__(self, address: Address, target: Address) -> None:
        self.round_trip_s = 0.0
        threading.Thread(target=self.accept, args=(socket.create_server(address), target), daemon=True).start()

    def accept(self, listener: socket.socket, target: Address) -> None:
        while True:
            client, _ = listener.accept()
            try:
                server = socket.create_connection(target)
            except OSError:
                client.close()
                continue
            for source, sink in ((client, server), (server, client)):
                sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                chunks: queue.Queue[tuple[float, bytes]] = queue.Queue(1_024)
                threading.Thread(target=self.receive, args=(source, chunks), daemon=True).start()
                threading.Thread(target=self.send, args=(chunks, sink), daemon=True).start()

    def receive(self, source: socket.socket, chunks: queue.Queue[tuple[float, bytes]]) -> None:
        with contextlib.suppress(OSError):
            while chunk := source.recv(65_536):
                chunks.put((time.monotonic() + self.round_trip_s / 2, chunk))
        chunks.put((0, b""))

    def send(self, chunks: queue.Queue[tuple[float, bytes]], sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            for due, chunk in iter(chunks.get, (0, b"")):
                time.sleep(max(0, due - time.monotonic()))
                sink.sendall(chunk)
            sink.shutdown(socket.SHUT_WR)
