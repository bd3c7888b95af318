"""A cluster that starts on etcd, and whose members are replaced."""

import hashlib
import shutil
import signal
import subprocess
from pathlib import Path

from tests.harness import etcd
from tests.harness.certificates import certificate
from tests.harness.cluster import Cluster
from tests.harness.waiting import wait_for
from tests.takeover.client import Client

WAITING = "waiting for a majority"


def digests(directory):
    files = (it for it in directory.rglob("*") if it.is_file())
    return {str(it.relative_to(directory)): hashlib.sha1(it.read_bytes()).hexdigest() for it in files}


def copy(source, target):
    shutil.rmtree(target, ignore_errors=True)
    subprocess.run(["cp", "--archive", "--sparse=always", source, target], check=True)


def client_of(member, timeout_s=30):
    return Client(member.address, ("ca.crt", f"{member.name}.key", f"{member.name}.crt") if member.client_flags else (), timeout_s)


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
            member.flags |= {"client_cert_auth": "true", "listen_metrics_urls": "http://127.0.0.1:2381"}
        return self.members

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

    def dry_run(self, member, **changes):
        flags = etcd.arguments(member.flags | changes)
        flags += ["--trust-network"] if member.trusts_network else []
        return subprocess.run(member.host.command(self.ours, "--check", *flags), capture_output=True, text=True, check=False)
