"""A control plane that kubeadm builds, with a member of the store on each node."""

import secrets

from tests.harness.checks import expect, expect_equal
from tests.kubernetes.control_plane.node import (
    API_NAME,
    API_PORT,
    CRI_SOCKET,
    MIRROR_PODS,
    Node,
)

CONFIG_MAPS = "/api/v1/namespaces/kube-system/configmaps"


class Cluster:
    """Stacked control plane nodes. Private keys reach a new node only through kubeadm."""

    def __init__(self, etcd_tag: str) -> None:
        self.nodes: list[Node] = []
        self.written: set[str] = set()
        self.token = f"{secrets.token_hex(3)}.{secrets.token_hex(8)}"
        self.certificate_key = secrets.token_hex(32)
        self.configuration = {
            "kind": "ClusterConfiguration",
            "kubernetesVersion": "v1.34.0",
            "controlPlaneEndpoint": f"{API_NAME}:{API_PORT}",
            "etcd": {"local": {"imageTag": etcd_tag}},
        }

    def init_configuration(self, node: Node) -> dict:
        return {
            "kind": "InitConfiguration",
            "nodeRegistration": {"name": node.name, "criSocket": CRI_SOCKET},
            "localAPIEndpoint": {"advertiseAddress": node.host.address},
            "certificateKey": self.certificate_key,
            "bootstrapTokens": [{"token": self.token}],
            # Without the phase wait-control-plane, the first call waits for the API server.
            "timeouts": {"kubernetesAPICall": "4m"},
        }

    def init(self, node: Node) -> None:
        node.route_api_to(node)
        skipped = "preflight,kubelet-start,wait-control-plane,kubelet-finalize,addon"
        command = f"init --upload-certs --skip-phases={skipped}"
        node.kubeadm(command, self.init_configuration(node), self.configuration)
        self.nodes.append(node)
        self.verify(f"kubeadm init on {node.name}")

    def join(self, node: Node) -> None:
        node.route_api_to(self.nodes[0])
        # Discovery by token would need a controller manager to sign this file.
        info = self.nodes[0].api().get("/api/v1/namespaces/kube-public/configmaps/cluster-info")
        (node.root / "cluster-info").write_text(info["data"]["kubeconfig"])
        own = self.init_configuration(node)
        configuration = {
            "kind": "JoinConfiguration",
            "nodeRegistration": own["nodeRegistration"],
            "timeouts": own["timeouts"],
            "controlPlane": {key: own[key] for key in ("localAPIEndpoint", "certificateKey")},
            "discovery": {
                "file": {"kubeConfigPath": "/cluster-info"},
                "tlsBootstrapToken": self.token,
            },
        }
        skipped = "preflight,kubelet-start,kubelet-wait-bootstrap,wait-control-plane"
        node.kubeadm(f"join --skip-phases={skipped}", configuration)
        self.nodes.append(node)
        self.verify(f"kubeadm join on {node.name}")

    def reset(self, node: Node) -> None:
        self.nodes.remove(node)
        configuration = {"kind": "ResetConfiguration", "force": True, "criSocket": CRI_SOCKET}
        node.kubeadm("reset", configuration)
        etcd = node.pods["etcd"]
        code = etcd.wait_exit()
        expect(code == 0, f"the removed member exited with {code}; {etcd.server.log_tail()}")
        expect_equal(list((node.root / "var/lib/etcd").glob("*")), [], "data after the reset")
        self.verify(f"kubeadm reset on {node.name}")
        while node.pods:
            name, pod = node.pods.popitem()
            pod.server.stop()
            path = f"{MIRROR_PODS}/{name}-{node.name}?gracePeriodSeconds=0"
            self.nodes[0].api().call("DELETE", path)

    def verify(self, event: str) -> None:
        """Every node is a voter, passes its probes, accepts a write and has all earlier ones."""
        voters = sorted((node.name, False) for node in self.nodes)
        for node in self.nodes:
            node.wait_ready()
            members = [(it.get("name", ""), it.get("isLearner", False)) for it in node.members()]
            expect_equal(sorted(members), voters, f"members after {event}")
            name = f"written-{len(self.written)}"
            node.api().create(CONFIG_MAPS, name)
            self.written.add(name)
            missing = self.written - set(node.api().versions(CONFIG_MAPS))
            expect(not missing, f"{node.name} lacks {missing} after {event}")
        print(f"ok     {event}; voters: {len(voters)}")
