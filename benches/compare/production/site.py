"""A cluster of one system, with the disks and the memory limit of its members."""

import argparse
import contextlib
import mmap
import os
import signal
import time
from pathlib import Path
from typing import Self

from benches.compare.disks import LocalDisk
from benches.compare.kubeadm import QUOTA_BYTES, KubeadmCluster
from benches.compare.production.memory import MemoryGroup
from benches.compare.servers import Node
from benches.faults.disk import CloudVolume
from tests.harness.waiting import wait_for
from tests.takeover.client import Client

# For one step on a large or cold store.
STEP_TIMEOUT_S = 1_800
MB = 1_000_000
MAP_LOCKED = 0x2000


class Site(KubeadmCluster):
    """`options` are the command line's, with the defaults of the part. Cloud volumes begin without limits."""

    def __init__(self, system: str, parent: str, options: argparse.Namespace, tools: dict[str, str]) -> None:
        super().__init__(system, parent, options, tools)
        self.tuning["quota_backend_bytes"] = max(QUOTA_BYTES, 2 * options.megabytes * MB)
        self.options = options
        self.tools = tools
        self.disks: list[CloudVolume | LocalDisk] = []
        self.clients: list[Client] = []
        self.memory_group: MemoryGroup | None = None
        self.resources = contextlib.ExitStack()

    def __enter__(self) -> Self:
        try:
            for node in self.nodes:
                self.disks.append(self.attach_disk(node))
            self.start()
        except BaseException:
            self.remove()
            raise
        return self

    def attach_disk(self, node: Node) -> CloudVolume | LocalDisk:
        if not self.options.is_on_cloud_volume:
            return LocalDisk(Path(node.data))
        volume = self.resources.enter_context(CloudVolume(Path(node.data)).mounted())
        node.data = str(volume.path / "data")
        return volume

    def remove(self) -> None:
        self.stop(signal.SIGKILL)
        self.disconnect()
        self.resources.close()
        super().remove()

    def command(self, node: Node) -> list[str]:
        command = super().command(node)
        if self.memory_group:
            return self.memory_group.command(command)
        return command

    def wait_until_ready(self, until: float) -> None:
        super().wait_until_ready(until + STEP_TIMEOUT_S)
        if self.memory_group and self.system == "etcd":
            self.memory_group.limit(self.options.memory_limit * MB)

    def connect(self, node: Node, timeout_s: float = STEP_TIMEOUT_S) -> Client:
        """Open a connection, which lasts until `disconnect`."""
        host, port = node.client.split(":")
        tls = [f"{self.directory}/{file}" for file in ("ca.crt", "client.key", "client.crt")]
        self.clients.append(Client(host, tls, timeout_s, port))
        return self.clients[-1]

    def disconnect(self) -> None:
        while self.clients:
            self.clients.pop().channel.close()

    def leader(self) -> Node:
        clients = {node: self.connect(node) for node in self.nodes}

        def leads(node: Node) -> bool:
            status = clients[node].call("Status")
            return bool(status.get("leader") == status["header"]["member_id"])

        leader: Node = wait_for("a leader", lambda: next(filter(leads, self.nodes), None))
        return leader

    def limit_disks(self) -> None:
        for disk in self.disks:
            if isinstance(disk, CloudVolume):
                disk.limit()

    def keep_databases_in_memory(self) -> None:
        """A machine that reclaims idle pages would otherwise stall etcd for seconds."""
        for node in self.nodes:
            data = Path(node.data)
            for path in filter(Path.is_file, [data / "member/snap/db", *data.glob("state/*/data.mdb")]):
                with path.open("rb") as file:
                    locked = mmap.mmap(file.fileno(), 0, mmap.MAP_SHARED | MAP_LOCKED, mmap.PROT_READ)
                self.resources.enter_context(locked)

    def power_off(self) -> None:
        """Stop the members as a reboot does. They start again with no file in the page cache, and with all limits."""
        leader = self.leader()
        self.disconnect()
        # The leader is last, because it would wait for a successor.
        for node in [*(node for node in self.nodes if node is not leader), leader]:
            node.send_signal(signal.SIGTERM)
            node.reap(STEP_TIMEOUT_S)
        for disk in self.disks:
            disk.evict()
        # The images of the volumes would otherwise be written back during the measurement.
        os.sync()
        self.limit_disks()
        if self.options.memory_limit:
            self.memory_group = MemoryGroup()
            self.resources.callback(self.memory_group.remove)
            # With the limit, etcd would need minutes to start: it reads its whole database page by page.
            if self.system != "etcd":
                self.memory_group.limit(self.options.memory_limit * MB)


def seconds_since(begun: float) -> float:
    return time.monotonic() - begun
