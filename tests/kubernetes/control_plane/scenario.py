"""The state that the steps share."""

import argparse
import signal
from functools import cached_property
from pathlib import Path

from tests.harness.metrics import Prometheus
from tests.harness.network import BRIDGE_ADDRESS
from tests.harness.process import Server
from tests.kubernetes.control_plane.apiserver import ApiServer
from tests.kubernetes.control_plane.kubeadm import Kubeadm
from tests.kubernetes.control_plane.store import Store


class Scenario:
    """One store and one control plane. A step asks for what it needs, so that it can run alone."""

    def __init__(self, options: argparse.Namespace, directory: Path) -> None:
        self.options = options
        self.directory = directory
        kubeadm = Kubeadm(directory / "control-plane", BRIDGE_ADDRESS)
        kubeadm.create_cluster_certificates()
        self.pki = kubeadm.pki
        chainfire = options.binary if options.store == "chainfire" else None
        self.store = Store(directory, self.pki, chainfire)
        self.api = ApiServer(directory, self.pki, 6443)
        self.controllers: list[Server] = []
        # Left by one step for a later one.
        self.continued_list: str | None = None
        self.has_pods = False

    def start_api(self) -> None:
        self.api.start([member.url for member in self.store.members])

    def need_three_members(self) -> None:
        if len(self.store.members) < 3:
            while len(self.store.members) < 3:
                self.store.join()
            self.start_api()

    @cached_property
    def prometheus(self) -> Prometheus:
        """Scrapes the client ports with kubeadm's health check certificate."""
        self.need_three_members()
        job = {
            "job_name": "etcd",
            "scheme": "https",
            "tls_config": {
                "ca_file": f"{self.pki}/etcd/ca.crt",
                "cert_file": f"{self.pki}/etcd/healthcheck-client.crt",
                "key_file": f"{self.pki}/etcd/healthcheck-client.key",
            },
            "static_configs": [
                {"targets": [member.url.removeprefix("https://")], "labels": {"url": member.url}}
                for member in self.store.members
            ],
        }
        return Prometheus(self.directory, job)

    def recover(self) -> None:
        """Start whatever a failed step left stopped, so that later steps fail only on their own."""
        for member in self.store.members:
            member.server.send_signal(signal.SIGCONT)
        self.store.start_stopped()
        if self.api.status_of("GET", "/livez/ping") != 200:
            self.start_api()
