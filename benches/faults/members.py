"""The clusters of benches/compare, with a network namespace and a disk for each member.

The caller must be in a sandbox. It talks to both systems through etcd's JSON gateway.
"""

import contextlib
import os
import signal
import time
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Self, cast

from benches.compare import servers
from benches.faults.disk import Disk
from tests.harness.checks import CheckError
from tests.harness.network import Host
from tests.harness.node import access_key
from tests.harness.waiting import TIMEOUT_S, wait_for
from tests.harness.web import Gateway, Json, b64

CALL_TIMEOUT_S = 10


class Member(servers.Node):
    def __init__(self, name: str, directory: str) -> None:
        super().__init__(name, directory)
        self.host = Host(1 + servers.NODE_NAMES.index(name))
        self.client, self.peer, self.http, self.etcd = (
            f"{self.host.address}:{port}" for port in (4601, 4602, 4603, 2379)
        )
        self.disk = Disk(Path(directory, name))
        self.data = str(self.disk.path / "data")

    def launch(self, command: Sequence[object]) -> Self:
        return super().launch(self.host.command(*command))


class Chainfire(servers.Chainfire):
    node_type: type[servers.Node] = Member


class Etcd(servers.Etcd):
    node_type: type[servers.Node] = Member


class Store:
    """Three members of one system, and a client of them."""

    def __init__(self, system: str, binary: str, directory: str) -> None:
        kind = Chainfire if system == "chainfire" else Etcd
        self.cluster = kind(directory, 3, {system: binary, "etcd_load": None})
        self.members = cast(list[Member], self.cluster.nodes)
        self.gateways: dict[Member, Gateway] = {}

    @contextlib.contextmanager
    def running(self) -> Iterator["Store"]:
        with contextlib.ExitStack() as stack:
            for member in self.members:
                stack.enter_context(member.disk.mounted())
            stack.callback(self.stop)
            for member in self.members:
                member.launch(self.cluster.command(member))
            self.wait_until_ready()
            yield self

    def stop(self) -> None:
        # A process that waits for its disk cannot be killed.
        for member in self.members:
            member.disk.delay_syncs(0)
        self.cluster.stop(signal.SIGKILL)

    def wait_until_ready(self) -> None:
        login = None
        if isinstance(self.cluster, Chainfire):
            self.cluster.wait_until_ready(time.monotonic() + TIMEOUT_S)
            login = access_key(self.cluster.credentials)
        for member in self.members:
            address = member.etcd if login else member.client
            self.gateways[member] = wait_for("a login", partial(Gateway, address, login, CALL_TIMEOUT_S))
            member.wait_ready(partial(self.put, member, "ready", 1))

    def leader(self) -> Member:
        def leads(member: Member) -> bool:
            with contextlib.suppress(CheckError):
                status = self.gateways[member]("maintenance/status")
                return bool(status.get("leader") == status["header"]["member_id"])
            return False

        return wait_for("a leader before the fault", lambda: next(filter(leads, self.members), None))

    def put(self, member: Member, key: str, size: int) -> Json:
        """Puts random bytes."""
        return self.gateways[member]("kv/put", key=b64(key.encode()), value=b64(os.urandom(size)))
