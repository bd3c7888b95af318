"""Three members with etcd's command line, TLS and authentication, and what an operator does to them.

The caller must be in a sandbox. All files are in the working directory.
"""

import contextlib
import json
import secrets
import signal
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from benches.faults.bad_days.names import start_name_servers
from benches.faults.disk import Disk
from tests.harness import cluster as harness
from tests.harness.certificates import certificate, identity
from tests.harness.process import run, stop_all
from tests.harness.waiting import wait_for
from tests.harness.web import Json

QUOTA_MIB = 128
PLAIN_PORT = 2378
METRICS_PORT = 2381
BULK_PREFIX = "/bulk"
# The fleet has the same names.
FLEET_PREFIX = "/fleet/"
FLEET_PASSWORD = "fleet"
FLEET_USERS = ("password-client", "certificate-client")
# A member that has not exited this long after SIGTERM is killed.
STOP_TIMEOUT_S = 10
# An operator's time between two hosts. A Go client needs over a second to connect again.
BETWEEN_HOSTS_S = 2


class Member(harness.Member):
    def __init__(self, cluster: harness.Cluster, name: str) -> None:
        super().__init__(cluster, name)
        self.disk = Disk(Path(name).absolute())
        self.data = self.disk.path / "data"
        self.use_tls()
        Path(f"{name}.key").chmod(0o600)
        self.host_name = f"{name}.fleet.test"
        self.peer_identity = f"{name}-peer"
        self.issue_peer_certificate("ca")
        self.use_files("peer_", self.peer_identity)
        self.peer_url = f"https://{self.host_name}:2380"
        self.client_flags = identity("root")
        # With a trusted CA, etcd requires a certificate over TLS. Clients without one need this listener.
        self.plain_url = f"http://{self.address}:{PLAIN_PORT}"
        self.flags |= {
            "data_dir": self.data,
            "initial_advertise_peer_urls": self.peer_url,
            "listen_client_urls": f"{self.url},{self.plain_url}",
            "advertise_client_urls": f"{self.url},{self.plain_url}",
            "listen_metrics_urls": f"http://127.0.0.1:{METRICS_PORT}",
            "client_cert_auth": "true",
            "quota_backend_bytes": QUOTA_MIB << 20,
            # Go's client logs in for every stream. At the default cost, that would occupy the processors.
            "bcrypt_cost": 4,
        }

    def issue_peer_certificate(self, ca: str) -> None:
        certificate(self.peer_identity, f"DNS:{self.host_name}", f"IP:{self.address}", ca=ca)
        Path(f"{self.peer_identity}.key").chmod(0o600)

    def reap(self, timeout_s: float) -> int | None:
        return self.server.reap(timeout_s)

    def is_ready(self) -> bool:
        return self.host.get_local(METRICS_PORT, "/readyz")[0] == 200

    def replace(self, program: Path) -> None:
        """Stop the member in order, start the program on its files, and wait until it is ready."""
        self.server.send_signal(signal.SIGTERM)
        self.reap(STOP_TIMEOUT_S)
        self.program = program
        self.start().server.wait_ready(lambda: self.is_ready() or self.cannot_forward())

    def cannot_forward(self) -> bool:
        """The first member of a takeover then stays unready, and the manual says to go on."""
        return "clients cannot be forwarded to etcd" in self.server.log.read_text()

    def is_leader(self) -> bool:
        status = self.status()
        return bool(status.get("leader") == status["header"]["member_id"])

    def status(self) -> Json:
        (line,) = json.loads(self.ctl("endpoint", "status", "--write-out=json"))
        return dict(line["Status"])

    def put_mebibyte(self) -> None:
        value = secrets.token_urlsafe(3 << 18)
        # Each has its own key, or the API server's compactions could keep the store from filling.
        key = BULK_PREFIX + secrets.token_hex(8)
        run("etcdctl", f"--endpoints={self.url}", *self.client_flags, "put", key, input=value)


class Cluster:
    """`program` is etcd, or a link named etcd to Chainfire."""

    def __init__(self, program: Path) -> None:
        certificate("ca")
        certificate("root", ca="ca")
        self.base = harness.Cluster(program)
        self.base.trusts_network = False
        self.members = [Member(self.base, name) for name in "abc"]
        self.base.members += self.members
        self.name_servers = start_name_servers({member.host_name: member.address for member in self.members})

    @contextlib.contextmanager
    def running(self) -> Iterator["Cluster"]:
        with contextlib.ExitStack() as stack:
            for member in self.members:
                stack.enter_context(member.disk.mounted())
            stack.callback(self.stop)
            self.base.start()
            self.enable_authentication()
            yield self

    def stop(self) -> None:
        # A process that waits for its disk cannot be killed.
        for member in self.members:
            member.disk.delay_syncs(0)
        stop_all([member.server for member in self.members])

    def enable_authentication(self) -> None:
        ctl = self.leader().ctl
        ctl("role", "add", "root")
        ctl("user", "add", "root", "--no-password")
        ctl("user", "grant-role", "root", "root")
        ctl("role", "add", "fleet")
        ctl("role", "grant-permission", "fleet", "readwrite", FLEET_PREFIX, "--prefix")
        for user in FLEET_USERS:
            ctl("user", "add", f"{user}:{FLEET_PASSWORD}")
            ctl("user", "grant-role", user, "fleet")
        ctl("auth", "enable")

    def leader(self) -> Member:
        return wait_for("a leader", lambda: next(filter(Member.is_leader, self.members), None))

    def follower(self) -> Member:
        return self.others(self.leader())[0]

    def others(self, member: Member) -> Sequence[Member]:
        return [other for other in self.members if other is not member]

    def replace_each(self, program: Path) -> None:
        """Host by host, with the leader last."""
        leader = self.leader()
        for member in [*self.others(leader), leader]:
            # At the changeover of a takeover, the last etcd exits, and must be replaced at once.
            if member.server.is_running():
                time.sleep(BETWEEN_HOSTS_S)
            member.replace(program)

    def repair(self) -> None:
        """End every fault, start the members that have exited, and wait until all are ready."""
        for member in self.members:
            member.disk.repair()
            member.host.repair_link()
        # One member may need the restart of another to become ready.
        wait_for("every member", lambda: sum(map(is_ready_or_restart, self.members)) == len(self.members))

    def compact(self) -> None:
        """Delete the bulk data, and the history."""
        leader = self.leader()
        leader.ctl("del", "--prefix", BULK_PREFIX)
        leader.ctl("compact", "--physical", leader.status()["header"]["revision"])

    def reclaim_space(self) -> None:
        """etcd's procedure for a full store."""
        self.compact()
        for member in self.members:
            member.ctl("defrag")
        self.leader().ctl("alarm", "disarm")


def is_ready_or_restart(member: Member) -> bool:
    """As a service manager does. A member may exit after its fault has ended."""
    if not member.server.is_running():
        member.start()
    return member.is_ready()
