"""The cluster under test. Chainfire and etcd differ only in restoring."""

import json
import re
import shutil
import signal
import ssl
from pathlib import Path

from tests.harness.checks import expect
from tests.harness.etcd import initial_cluster
from tests.harness.network import Host
from tests.harness.process import Server, run
from tests.harness.threads import in_parallel
from tests.harness.waiting import wait_for
from tests.kubernetes.control_plane.kubeadm import Kubeadm

CLIENT_PORT, PEER_PORT, METRICS_PORT = 2379, 2380, 2381


def is_chainfire(binary: str) -> bool:
    return run(Path(binary).resolve(), "--version").startswith("chainfire")


def etcd_version(program: Path) -> str:
    return re.search(r"etcd Version: (\S+)", run(program, "--version"))[1]


class Member:
    """One member on its own host."""

    def __init__(self, number: int, directory: Path, cluster_pki: Path) -> None:
        self.name = f"member{number}"
        self.host = Host(number)
        self.url = f"https://{self.host.address}:{CLIENT_PORT}"
        self.peer_url = f"https://{self.host.address}:{PEER_PORT}"
        self.kubeadm = Kubeadm(directory / self.name, self.host.address)
        self.kubeadm.create_member_certificates(cluster_pki)
        self.command: list[object] = []
        self.server = Server(directory / f"{self.name}.log")

    def start(self) -> None:
        self.server.start(self.host.command(*self.command), directory=self.server.log.parent)

    def probe(self, path: str) -> tuple[int, str]:
        return self.host.get_local(METRICS_PORT, path)

    def is_ready(self) -> bool:
        return self.probe("/readyz")[0] == 200

    def wait_ready(self) -> None:
        self.server.wait_ready(self.is_ready)

    def restart(self, number: int = signal.SIGTERM) -> None:
        self.server.stop(number)
        self.start()
        self.wait_ready()


class Store:
    """The members, and etcdctl with the API server's certificate."""

    def __init__(
        self, directory: Path, pki: Path, chainfire: str | None, etcd: str = "etcd"
    ) -> None:
        """Without the path of a Chainfire binary, the members run etcd."""
        self.directory = directory
        self.pki = pki
        self.chainfire = chainfire
        self.members: list[Member] = []
        target = chainfire or shutil.which(etcd)
        expect(target, f"not found: {etcd}")
        self.program = directory / "etcd"
        self.program.symlink_to(target)

    def bootstrap(self, count: int) -> None:
        self.members = in_parallel(self.create_member, range(1, count + 1))
        extra_args = {"initial-cluster": self.initial_cluster()} if count > 1 else {}
        for member in self.members:
            self.configure(member, extra_args)
        self.start_stopped()

    def create_member(self, number: int) -> Member:
        return Member(number, self.directory, self.pki)

    def configure(self, member: Member, extra_args: dict[str, str]) -> None:
        version = None if self.chainfire else etcd_version(self.program)
        program, *flags = member.kubeadm.etcd_command(extra_args, version)
        member.command = [self.directory / program, *flags]

    def initial_cluster(self) -> str:
        return initial_cluster({member.name: member.peer_url for member in self.members})

    def start_stopped(self) -> None:
        for member in self.members:
            if not member.server.is_running():
                member.start()
        for member in self.members:
            member.wait_ready()

    def join(self) -> None:
        """Add a member with the calls of `kubeadm join --control-plane`."""
        member = self.create_member(len(self.members) + 1)
        # kubeadm retries both calls: etcd refuses them while the cluster settles.
        add = ("member", "add", member.name, "--learner", f"--peer-urls={member.peer_url}")
        added = wait_for("member add", lambda: self.query(*add))["member"]
        expect(added.get("isLearner"), f"not added as a learner: {added}")
        self.members.append(member)
        self.configure(
            member, {"initial-cluster": self.initial_cluster(), "initial-cluster-state": "existing"}
        )
        member.start()
        member.server.wait_ready(lambda: member.probe("/livez")[0] == 200)
        wait_for("promotion", lambda: self.etcdctl("member", "promote", f"{added['ID']:x}"))
        member.wait_ready()

    def restore(self, backup: Path) -> None:
        """Destroy every member and its data, and start the same command lines on the backup."""
        for member in self.members:
            member.server.stop()
        for member in self.members:
            shutil.rmtree(member.kubeadm.data)
        self.fill(backup, "--bump-revision=1000000000", "--mark-compacted")
        self.start_stopped()

    def fill(self, backup: Path, *etcdutl_flags: str) -> None:
        """Create the data directory of every member from the backup."""
        for member in self.members:
            target = ["snapshot", "restore", backup, "--data-dir", member.kubeadm.data]
            target += ["--name", member.name]
            if self.chainfire:
                peers = self.initial_cluster().replace("https://", "")
                run(self.chainfire, *target, "--new-cluster", "--generation=1", "--initial-cluster", peers)
            else:
                run(
                    "etcdutl", *target, "--initial-cluster", self.initial_cluster(),
                    "--initial-advertise-peer-urls", member.peer_url, *etcdutl_flags,
                )  # fmt: skip

    def tls_context(self) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=self.pki / "etcd/ca.crt")
        client = self.pki / "apiserver-etcd-client"
        context.load_cert_chain(f"{client}.crt", f"{client}.key")
        return context

    def etcdctl_command(
        self,
        *arguments: object,
        member: Member | None = None,
        certificate: str = "apiserver-etcd-client",
        timeout_s: int = 120,
    ) -> list[object]:
        return [
            "etcdctl", f"--endpoints={(member or self.members[0]).url}",
            f"--cacert={self.pki}/etcd/ca.crt", f"--cert={self.pki}/{certificate}.crt",
            f"--key={self.pki}/{certificate}.key", "--dial-timeout=30s",
            f"--command-timeout={timeout_s}s", *arguments,
        ]  # fmt: skip

    def etcdctl(self, *arguments: object, **options) -> str:
        return run(*self.etcdctl_command(*arguments, **options))

    def command(self, *arguments: object) -> str:
        """Run Chainfire's own command line on the first member."""
        member = self.members[0]
        pki = member.kubeadm.pki / "etcd"
        return run(
            self.chainfire, f"--endpoints={member.host.address}:{PEER_PORT}",
            f"--credentials={member.kubeadm.data}/root-credentials.toml", f"--tls-ca={pki}/ca.crt",
            f"--tls-cert={pki}/peer.crt", f"--tls-key={pki}/peer.key", "--timeout=120s", *arguments,
        )  # fmt: skip

    def query(self, *arguments: object, **options) -> dict:
        return json.loads(self.etcdctl(*arguments, "--write-out=json", **options))

    def status(self, member: Member) -> dict:
        return self.query("endpoint", "status", member=member)[0]["Status"]

    def is_leader(self, member: Member) -> bool:
        status = self.status(member)
        return status.get("leader") == status["header"]["member_id"]

    def leader(self, among: list[Member] | None = None) -> Member:
        members = among or self.members
        return wait_for("a leader", lambda: next(filter(self.is_leader, members), None))

    def others(self, member: Member) -> list[Member]:
        return [other for other in self.members if other is not member]

    def cpu_seconds(self) -> float:
        return sum(member.server.cpu_seconds() for member in self.members)
