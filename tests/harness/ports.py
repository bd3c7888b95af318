"""Ports on loopback that no other suite can take."""

import socket
import weakref


class Port:
    """A bound socket that does not listen. It reserves the port for as long as this object lives.

    The kernel gives the port to no other socket, also while its server is stopped. A server that asks
    for it by number gets it, because servers set SO_REUSEADDR.
    """

    def __init__(self) -> None:
        holder = socket.socket()
        weakref.finalize(self, holder.close)
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        self.number: int = holder.getsockname()[1]
        self.address = f"127.0.0.1:{self.number}"
