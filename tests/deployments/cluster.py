"""Members that are started with etcd's flags, each on its own host, and their certificates."""

import itertools
import json
import os
import secrets
import signal
import subprocess
import time
import traceback
from pathlib import Path

from harness.checks import TIMEOUT_S, CheckError, expect, expect_equal, wait_for
from harness.network import Host
from harness.process import Server, run

HOST_NUMBERS = itertools.count(1)


def run_scenarios(scenarios, new_cluster, directory):
    """Each scenario gets a cluster and a directory of its own. ONLY=NAME,... selects some."""
    scenarios, failed = {it.__name__: it for it in scenarios}, []
    for name in os.environ.get("ONLY", ",".join(scenarios)).split(","):
        (directory / name).mkdir()
        os.chdir(directory / name)
        cluster, start = new_cluster(), time.monotonic()
        try:
            result = scenarios[name](cluster) or ""
            print(f"ok     {name:20}{time.monotonic() - start:4.0f} s  {result}")
        except Exception:  # noqa: BLE001 (the remaining scenarios still run)
            failed.append(name)
            print(f"FAILED {name}\n{traceback.format_exc()}")
        cluster.kill()
    expect(not failed, ", ".join(failed))


def refused(action, *arguments, saying=""):
    try:
        action(*arguments)
    except CheckError as error:
        expect(saying in str(error), f"refused for another reason: {error}")
        return str(error)
    raise CheckError(f"not refused: {arguments}")


def certificate(name, *hosts, ca=None, version_1=False):
    """Write NAME.crt and NAME.key, with the mode of a Kubernetes Secret."""
    request = ["openssl", "req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    request += ["-subj", f"/CN={name}", "-keyout", f"{name}.key"]
    output = ["-out", f"{name}.crt"] + (["-CA", f"{ca}.crt", "-CAkey", f"{ca}.key"] if ca else [])
    if version_1:
        run("openssl", "x509", "-req", *output, input=run(*request))
    else:
        request += ["-addext", "basicConstraints=CA:FALSE"] if ca else []
        request += ["-addext", f"subjectAltName={','.join(hosts)}"] if hosts else []
        run(*request, "-x509", *output)
    Path(f"{name}.key").chmod(0o644)


def identity(name, ca="ca"):
    return [f"--cacert={ca}.crt", f"--cert={name}.crt", f"--key={name}.key"]


class Member:
    """`flags` has etcd's flags with underscores. Clients connect from another namespace."""

    def __init__(self, cluster, name):
        self.program, self.name, self.host = cluster.program, name, Host(next(HOST_NUMBERS))
        self.address, self.data = self.host.address, Path(f"{name}.etcd")
        self.flags, self.client_flags, self.server = {"name": name}, [], None
        self.trusts_network, self.environment = cluster.trusts_network, []
        self.listen_for_clients("http")
        self.listen_for_peers("http")

    def listen_for_clients(self, scheme):
        self.url = self.flags["advertise_client_urls"] = f"{scheme}://{self.address}:2379"
        self.flags["listen_client_urls"] = f"{scheme}://0.0.0.0:2379"

    def listen_for_peers(self, scheme, port=2380):
        self.peer_url = self.flags["initial_advertise_peer_urls"] = f"{scheme}://{self.address}:{port}"
        self.flags["listen_peer_urls"] = f"{scheme}://0.0.0.0:{port}"

    def use_files(self, prefix, name, ca="ca"):
        files = {"cert": f"{name}.crt", "key": f"{name}.key", "trusted_ca": f"{ca}.crt"}
        self.flags |= {f"{prefix}{flag}_file": file for flag, file in files.items()}

    def use_tls(self, name=None, ca="ca"):
        if not name:
            certificate(name := self.name, f"IP:{self.address}", ca=ca)
        for prefix in ("", "peer_"):
            self.use_files(prefix, name, ca)
        self.flags["peer_client_cert_auth"], self.client_flags = "true", identity(name, ca)
        self.listen_for_clients("https")
        self.listen_for_peers("https")

    def start(self, **changes):
        """A flag that is changed to None is left out."""
        flags = [f"--{k.replace('_', '-')}={v}" for k, v in (self.flags | changes).items() if v]
        trust = ["ETCD_TRUST_NETWORK=true"] if self.trusts_network else []
        log = Path(f"{self.name}.log").absolute()
        log.unlink(missing_ok=True)
        self.server = Server(self.host.command("env", *trust, *self.environment, self.program, *flags), log)
        return self

    def wait_logged(self, text="ready to serve client requests"):
        self.server.wait_ready(lambda: text in self.server.log.read_text())

    def expect_exit(self, code, saying=""):
        expect_equal(self.server.process.wait(TIMEOUT_S), code, self.server.log_tail())
        expect(saying in self.server.log.read_text(), self.server.log_tail())

    def restart(self, **changes):
        self.server.stop(signal.SIGTERM)
        self.start(**changes).wait_logged()

    def ctl(self, *arguments):
        timeouts = ["--dial-timeout=20s", "--command-timeout=20s"]
        return run("etcdctl", f"--endpoints={self.url}", *timeouts, *self.client_flags, *arguments)

    def query(self, *arguments):
        return json.loads(self.ctl(*arguments, "--write-out=json"))

    def listed(self):
        return {it.get("name"): it for it in self.query("member", "list")["members"]}

    def curl(self, *arguments):
        """Run curl on the member's own host."""
        return run(*self.host.command("curl", "-sS", "--max-time", TIMEOUT_S, *arguments))


class Cluster:
    def __init__(self, program):
        self.program, self.members, self.pairs, self.trusts_network = program, [], {}, True
        self.chainfire = program.resolve()
        self.is_chainfire = "Chainfire" in run(program, "--version")

    def add(self, names):
        self.members += [Member(self, name) for name in names]
        return self.members[-len(names):]

    def initial(self):
        return ",".join(f"{member.name}={member.peer_url}" for member in self.members)

    def start(self, **changes):
        for member in reversed(self.members):
            member.flags["initial_cluster"] = self.initial()
            member.start(**changes)
        for member in self.members:
            member.wait_logged()

    def join(self, member):
        add = ("member", "add", member.name, f"--peer-urls={member.peer_url}")
        # etcd refuses it for five seconds after a member has connected.
        added = wait_for("member add", lambda: self.members[0].query(*add))["member"]
        expect(not added.get("isLearner"), f"added as a learner: {added}")
        member.flags |= {"initial_cluster": self.initial(), "initial_cluster_state": "existing"}
        return member.start()

    def check(self, *members):
        """Each member takes a write, and has all that were acknowledged."""
        for member in members or self.members:
            key, value = f"k/{len(self.pairs):03}", secrets.token_hex(512)
            wait_for("a write", lambda put=member.ctl, key=key, value=value: put("put", key, value))
            self.pairs[key] = value
            values = member.ctl("get", "k/", "--prefix", "--print-value-only").split()
            expect_equal(values, list(self.pairs.values()), f"the values of {member.name}")

    def kill(self):
        for member in self.members:
            if member.server:
                member.server.stop()

    def doctor(self, member, *flags):
        command = [self.chainfire, "--endpoints", f"{member.address}:2380", *flags]
        command += ["--credentials", member.data / "root-credentials.toml", "doctor"]
        return subprocess.run(command, capture_output=True, text=True, check=False)
