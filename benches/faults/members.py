"""The clusters of benches/compare, with a network namespace and a disk for each member.

The caller must have network and mount namespaces of its own. It routes between the members, and
talks to both systems through etcd's JSON gateway.
"""

import base64
import contextlib
import http.client
import json
import os
import signal
import time
import tomllib
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import servers
from disk import Disk, run

CALL_TIMEOUT_S = 10
START_TIMEOUT_S = 30
CALL_ERRORS = (OSError, http.client.HTTPException)


class Member(servers.Node):
    def __init__(self, name: str, directory: str) -> None:
        super().__init__(name, directory)
        self.subnet = f"10.213.{servers.NODE_NAMES.index(name)}"
        self.host = f"{self.subnet}.2"
        self.link = f"to-{name}"
        self.client, self.peer, self.http, self.etcd = (
            f"{self.host}:{port}" for port in (4601, 4602, 4603, 2379)
        )
        self.disk = Disk(Path(directory, name))
        self.data = str(self.disk.path / "data")

    def start(self, command: Sequence[str]) -> None:
        name, router = self.name, f"{self.subnet}.1"
        run("sh", "-ec", f"""
            ip netns add {name}
            ip link add {self.link} up type veth peer name eth0 netns {name}
            ip address add {router}/24 dev {self.link}
            ip -n {name} address add {self.host}/24 dev eth0
            ip -n {name} link set lo up
            ip -n {name} link set eth0 up
            ip -n {name} route add default via {router}""")  # fmt: skip
        super().start(["nsenter", f"--net=/run/netns/{name}", *command])

    def drop_packets_to(self, other: "Member") -> None:
        run("ip", "rule", "add", "from", self.host, "to", other.host, "blackhole")

    def limit_link(self, bytes_per_second: int) -> None:
        shape = ["root", "tbf", "rate", f"{bytes_per_second}bps", "burst", "16k", "latency", "200ms"]
        run("tc", "qdisc", "add", "dev", self.link, *shape)
        run("tc", "-n", self.name, "qdisc", "add", "dev", "eth0", *shape)


class Chainfire(servers.Chainfire):
    node_type = Member


class Etcd(servers.Etcd):
    node_type = Member


class Store:
    """Three members of one system, and a client of them."""

    def __init__(self, system: str, binary: str, directory: str) -> None:
        kind = Chainfire if system == "chainfire" else Etcd
        self.cluster = kind(directory, 3, {system: binary, "etcd_load": None})
        self.members: list[Member] = self.cluster.nodes
        self.headers: dict[str, str] = {}

    @contextlib.contextmanager
    def running(self) -> Iterator["Store"]:
        # `ip netns` keeps its names in /run.
        run("mount", "-t", "tmpfs", "none", "/run")
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        with contextlib.ExitStack() as stack:
            for member in self.members:
                stack.enter_context(member.disk.mounted())
            stack.callback(self.stop)
            for member in self.members:
                member.start(self.cluster.command(member))
            self.wait_until_ready()
            yield self

    def stop(self) -> None:
        # A process that waits for its disk cannot be killed.
        for member in self.members:
            member.disk.delay_syncs(0)
        self.cluster.stop(signal.SIGKILL)

    def wait_until_ready(self) -> None:
        until = time.monotonic() + START_TIMEOUT_S
        if isinstance(self.cluster, Chainfire):
            self.cluster.wait_until_ready(until)
            key = tomllib.loads(Path(self.cluster.credentials).read_text())
            login = {"name": key["access_key_id"], "password": key["secret_access_key"]}
            token = self.call(self.members[0], "auth/authenticate", login)["token"]
            self.headers = {"Authorization": token}
        for member in self.members:
            while not self.put(member, "ready", 1):
                member.check_alive()
                if time.monotonic() > until:
                    raise member.failure("is not ready in time")
                time.sleep(0.05)

    def leader(self) -> Member:
        until = time.monotonic() + START_TIMEOUT_S
        while time.monotonic() < until:
            for member in self.members:
                with contextlib.suppress(*CALL_ERRORS):
                    status = self.call(member, "maintenance/status", {})
                    if status.get("leader") == status["header"]["member_id"]:
                        return member
            time.sleep(0.05)
        raise servers.CompareError("no leader before the fault")

    def put(self, member: Member, key: str, size: int) -> bool:
        """Puts random bytes. Returns whether the put was acknowledged."""
        pair = {"key": key.encode(), "value": os.urandom(size)}
        try:
            self.call(member, "kv/put", {k: base64.b64encode(v).decode() for k, v in pair.items()})
        except CALL_ERRORS:
            return False
        return True

    def call(self, member: Member, method: str, request: dict[str, str]) -> Any:
        address = member.etcd if isinstance(self.cluster, Chainfire) else member.client
        connection = http.client.HTTPConnection(address, timeout=CALL_TIMEOUT_S)
        with contextlib.closing(connection):
            connection.request("POST", f"/v3/{method}", json.dumps(request), self.headers)
            response = connection.getresponse()
            if response.status != http.client.OK:
                raise http.client.HTTPException(response.read())
            return json.load(response)
