"""etcd and `chainfire etcd` with the same flags: kubeadm's tuning, and mutual TLS for clients and peers."""

import argparse
import contextlib
import subprocess

from benches.compare.servers import Cluster, Node, ask_until_ready
from tests.harness import etcd
from tests.harness.certificates import certificate, identity
from tests.harness.ports import Port
from tests.harness.relay import Relay

LOOPBACK = "127.0.0.1"
SNAPSHOT_COUNT = 10_000
QUOTA_BYTES = 8 << 30


def tuning_flags(binary: str) -> etcd.Flags:
    usage = subprocess.run([binary, "--help"], capture_output=True, text=True, check=False)
    flags: etcd.Flags = {"snapshot_count": SNAPSHOT_COUNT, "quota_backend_bytes": QUOTA_BYTES}
    # etcd 3.7 has no experimental flags.
    if "--feature-gates" in usage.stdout + usage.stderr:
        return flags | {"feature_gates": "InitialCorruptCheck=true", "watch_progress_notify_interval": "5s"}
    return flags | {"experimental_initial_corrupt_check": "true", "experimental_watch_progress_notify_interval": "5s"}


def metrics_address(node: Node) -> str:
    """The listener for metrics and probes, which has no TLS."""
    return node.etcd


class KubeadmCluster(Cluster):
    """The system is `etcd`, or `chainfire` or `baseline`, which are two binaries of Chainfire.

    With `--round-trip`, each member advertises a proxy that delays the connections of its peers.
    """

    def __init__(self, system: str, parent: str, arguments: argparse.Namespace, tools: dict[str, str]) -> None:
        self.system = system
        super().__init__(parent, arguments.nodes)
        self.program = [tools["etcd"]] if system == "etcd" else [tools[system], "etcd"]
        self.load, self.tuning = tools["etcd_load"], tuning_flags(tools["etcd"])
        self.proxy_ports: list[Port] = []
        self.peer_urls = {node.name: f"https://{self.advertised(node, arguments.round_trip)}" for node in self.nodes}
        with contextlib.chdir(self.directory):
            certificate("ca")
            for name in ("server", "peer", "client"):
                certificate(name, f"IP:{LOOPBACK}", "DNS:localhost", ca="ca")

    def advertised(self, node: Node, round_trip_ms: int | None) -> str:
        if not round_trip_ms:
            return node.peer
        self.proxy_ports.append(port := Port())
        proxy = Relay(node.peer, port.address)
        proxy.round_trip_s = round_trip_ms / 1_000
        return port.address

    def tls_flags(self, prefix: str, name: str) -> etcd.Flags:
        files = {"cert": f"{name}.crt", "key": f"{name}.key", "trusted_ca": "ca.crt"}
        flags: etcd.Flags = {f"{prefix}{flag}_file": f"{self.directory}/{file}" for flag, file in files.items()}
        return flags | {f"{prefix}client_cert_auth": "true"}

    def command(self, node: Node) -> list[str]:
        flags = {
            "name": node.name,
            "data_dir": node.data,
            "initial_cluster": etcd.initial_cluster(self.peer_urls),
            **etcd.client_flags(f"https://{node.client}"),
            # Without it, etcd serves gRPC with TLS through Go's HTTP server, which is much slower.
            "listen_client_http_urls": f"https://{node.http}",
            "listen_metrics_urls": f"http://{metrics_address(node)}",
            **etcd.peer_flags(self.peer_urls[node.name], f"https://{node.peer}"),
            **self.tls_flags("", "server"),
            **self.tls_flags("peer_", "peer"),
            **self.tuning,
        }
        return [*self.program, *etcd.arguments(flags)]

    def wait_until_ready(self, until: float) -> None:
        ask_until_ready(self, self.load_command("ready", []), until)

    def load_command(self, workload: str, options: list[str]) -> list[str]:
        return [self.load, workload, "--endpoints", self.endpoints, "--certificates", self.directory, *options]

    def client_flags(self) -> list[str]:
        """For etcdctl and etcd's `benchmark`."""
        endpoints = ",".join(f"https://{node.client}" for node in self.nodes)
        return [f"--endpoints={endpoints}", *identity(f"{self.directory}/client", f"{self.directory}/ca")]
