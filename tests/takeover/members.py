"""A cluster that starts on etcd, and whose members are replaced."""

import hashlib
import os
import shutil
import signal
import subprocess
from pathlib import Path

from tests.harness import etcd
from tests.harness.certificates import certificate
from tests.harness.checks import expect
from tests.harness.cluster import Cluster
from tests.harness.process import run
from tests.harness.waiting import wait_for
from tests.takeover.client import Client

WAITING = "waiting for a majority"
METRICS = {"listen_metrics_urls": "http://127.0.0.1:2381"}


def seeds():
    """Those of SEEDS=FIRST-LAST,..."""
    spans = (map(int, span.split("-")) for span in os.environ.get("SEEDS", "3-4").split(","))
    return [it for first, last in spans for it in range(first, last + 1)]


def etcd_programs():
    """Those of ETCDS=PATH:..., for a cluster of mixed versions."""
    return [Path(it) for it in os.environ.get("ETCDS", shutil.which("etcd")).split(":")]


def digests(directory):
    files = (it for it in directory.rglob("*") if it.is_file())
    return {str(it.relative_to(directory)): hashlib.sha1(it.read_bytes()).hexdigest() for it in files}


def copy(source, target):
    shutil.rmtree(target, ignore_errors=True)
    subprocess.run(["cp", "--archive", "--sparse=always", source, target], check=True)


def client_of(member, timeout_s=30, certificate=None):
    name = certificate or member.name
    return Client(member.address, ("ca.crt", f"{name}.key", f"{name}.crt") if member.client_flags else (), timeout_s)


def is_ready(member):
    return member.host.get_local(2381, "/readyz")[0] == 200


def commands_for(name, printed):
    """The commands that `snapshot save` has printed for one host."""
    lines = printed.split("\n\n", 1)[1].splitlines()
    return "\n".join(it for it in lines if not it.startswith("go_back ") or it.split()[1] == name)


class WayBack:
    """Saves the snapshot for etcd, and runs the printed commands."""

    def __init__(self, cluster, member, authentication="--no-auth"):
        self.cluster = cluster
        source = "--read-only" if member.server.is_running() else f"--from-data-dir={member.data}"
        self.printed = cluster.tool(member, "snapshot", "save", "for etcd.db", "--format=etcd", authentication, source, "--force")
        self.absent = [it for it in cluster.members if it.program != cluster.ours or not it.server.is_running()]

    def restore(self, member):
        member.server.stop()
        directories = {"DATA_DIR": str(member.data), "WAL_DIR": member.flags.get("wal_dir", "")}
        run("sh", input=commands_for(member.name, self.printed), variables=directories if member in self.absent else {})
        return self.cluster.replace(member, program=self.cluster.program)


class EtcdCluster(Cluster):
    def __init__(self, ours):
        super().__init__(Path(shutil.which("etcd")))
        self.ours, self.chainfire = ours, ours.resolve()

    def add_with_tls(self, names):
        self.trusts_network = False
        certificate("ca")
        for member in self.add(names):
            certificate(member.name, f"IP:{member.address}", "DNS:localhost", ca="ca")
            Path(f"{member.name}.key").chmod(0o600)
            member.use_tls(member.name)
            member.flags |= METRICS | {"client_cert_auth": "true"}
        return self.members

    def tool(self, member, *arguments):
        """Run the `chainfire` command as root against a member."""
        flags = ["--endpoints", f"{member.address}:2380", "--credentials", member.data / "root-credentials.toml"]
        if member.peer_url.startswith("https"):
            flags += ["--tls-ca=ca.crt", f"--tls-cert={member.name}.crt", f"--tls-key={member.name}.key"]
        return run(self.chainfire, *flags, *arguments)

    def replace(self, member, stop=signal.SIGTERM, program=None, **changes):
        member.server.stop(stop)
        member.program = program or self.ours
        return member.start(**changes)

    def replace_all(self, program=None):
        self.kill()
        for member in self.members:
            self.replace(member, program=program)
        for member in self.members:
            member.wait_logged("ready to serve client requests" if program else "ready node=")

    def leader(self):
        def leads(member):
            status = client_of(member).call("Status")
            return status.get("leader") == status["header"]["member_id"]

        return wait_for("a leader", lambda: next(filter(leads, self.members), None))

    def plan(self, member, **changes):
        report = self.dry_run(member, **changes)
        expect(report.returncode == 0, report.stdout + report.stderr)
        return report.stdout

    def expect_problem(self, member, saying, **changes):
        report = self.dry_run(member, **changes)
        expect(report.returncode == 1 and saying in report.stdout + report.stderr, report.stdout + report.stderr)

    def dry_run(self, member, **changes):
        flags = etcd.arguments(member.flags | changes)
        flags += ["--trust-network"] if member.trusts_network else []
        return subprocess.run(member.host.command("env", *member.environment, self.ours, "--check", *flags), capture_output=True, text=True, check=False)
