"""Certificates and etcd command lines, as kubeadm generates them."""

import json
import re
import shutil
from pathlib import Path

from tests.harness.network import BRIDGE_ADDRESS
from tests.harness.process import run


class Kubeadm:
    """kubeadm on one control plane node, with all of its files in one directory."""

    def __init__(self, directory: Path, address: str) -> None:
        self.directory = directory
        self.address = address
        self.pki = directory / "pki"
        self.data = directory / "data"
        (self.pki / "etcd").mkdir(parents=True)

    def create_cluster_certificates(self) -> None:
        self.run_phase("certs", "all")

    def create_member_certificates(self, cluster_pki: Path) -> None:
        for name in ("ca.crt", "ca.key"):
            shutil.copy(cluster_pki / "etcd" / name, self.pki / "etcd")
        for certificate in ("etcd-server", "etcd-peer"):
            self.run_phase("certs", certificate)

    def etcd_command(self, extra_args: dict[str, str], image_tag: str | None) -> list[str]:
        """The command of the static pod. The tag selects the flags of that version of etcd."""
        flags = [{"name": name, "value": value} for name, value in extra_args.items()]
        local = {"extraArgs": flags}
        if image_tag:
            local["imageTag"] = image_tag
        # A dry run writes the same manifest, but not into /etc/kubernetes.
        self.run_phase("etcd", "local", "--dry-run", **local)
        manifest = (self.directory / "manifests/etcd.yaml").read_text()
        command = re.search(r"^  - command:\n((?:    - .*\n)+)", manifest, re.MULTILINE)[1]
        return [line.removeprefix("    - ") for line in command.splitlines()]

    def run_phase(self, *phase: str, **local_etcd: object) -> None:
        # With the version and the socket given, kubeadm looks for neither.
        node = {
            "kind": "InitConfiguration",
            "localAPIEndpoint": {"advertiseAddress": self.address},
            "nodeRegistration": {
                "name": self.directory.name,
                "criSocket": f"unix://{self.directory}/unused.sock",
            },
        }
        cluster = {
            "kind": "ClusterConfiguration",
            "kubernetesVersion": "v1.34.0",
            "certificatesDir": str(self.pki),
            "apiServer": {"certSANs": [BRIDGE_ADDRESS]},
            "etcd": {"local": {"dataDir": str(self.data), **local_etcd}},
        }
        version = {"apiVersion": "kubeadm.k8s.io/v1beta4"}
        config = self.directory / "kubeadm.yaml"
        config.write_text("\n---\n".join(json.dumps(version | part) for part in (node, cluster)))
        variables = {"KUBEADM_INIT_DRYRUN_DIR": str(self.directory / "manifests")}
        run("kubeadm", "init", "phase", *phase, "--config", config, variables=variables)
