"""A store that a real kube-apiserver and its controllers write."""

import base64
import random
from pathlib import Path

from tests.aged.records import current_revision
from tests.harness.checks import expect
from tests.harness.network import BRIDGE_ADDRESS
from tests.harness.process import stop_all
from tests.harness.threads import in_parallel
from tests.harness.waiting import wait_for
from tests.kubernetes.control_plane import workload
from tests.kubernetes.control_plane.apiserver import ApiServer
from tests.kubernetes.control_plane.kubeadm import Kubeadm
from tests.takeover.members import client_of

# From a token to a Helm release. Large objects fill the store with few requests.
OBJECT_BYTES = (500, 500, 2_000, 2_000, 8_000, 8_000, 40_000, 250_000)
EVENT_TTL_S = 200_000
ERAS, NODES, REPLICAS, THREADS = 3, 3, 8, 4


class ControlPlane:
    """An API server and the controllers, on the members of a cluster."""

    def __init__(self, cluster, compaction_interval="60s"):
        self.cluster, self.compaction_interval, self.controllers = cluster, compaction_interval, []
        kubeadm = Kubeadm(Path("control-plane").absolute(), BRIDGE_ADDRESS)
        kubeadm.create_cluster_certificates()
        self.api = ApiServer(Path.cwd(), kubeadm.pki, 6443)

    def __enter__(self):
        first = self.cluster.members[0]
        flags = {"event_ttl": f"{EVENT_TTL_S}s", "etcd_compaction_interval": self.compaction_interval}
        if first.url.startswith("https"):
            flags |= {"etcd_cafile": "ca.crt", "etcd_certfile": f"{first.name}.crt", "etcd_keyfile": f"{first.name}.key"}
        try:
            self.api.start([it.url for it in self.cluster.members], **flags)
            self.controllers = self.api.start_controllers()
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(self, *_):
        self.stop()

    def stop(self):
        stop_all([*self.controllers, self.api.server])

    def check_alive(self):
        for server in (self.api.server, *self.controllers):
            server.check_alive()

    def age(self, megabytes, seed):
        """Leave that much live data of every age. The store is compacted after each era, and defragmented once."""
        draw, api = random.Random(seed), self.api
        clients = [client_of(it, timeout_s=600) for it in self.cluster.members]
        for number in range(NODES):
            workload.create_node(api, f"node-{number}")
        widgets, objects = workload.create_crd(api, "Widget"), {}
        for era in range(ERAS):
            namespace = api.create_namespace(f"era-{era}")
            workload.deploy(api, f"shop-{era}", REPLICAS)
            new = {}
            while sum(new.values()) < megabytes * 1_000_000 / ERAS:
                new[f"{namespace}/{draw.choice(('configmaps', 'secrets'))}/object-{len(new)}"] = draw.choice(OBJECT_BYTES)
            self.write_objects("POST", new, draw)
            objects |= new
            api.create(widgets, f"widget-{era}", apiVersion=f"{workload.CUSTOM_GROUP}/v1", kind="Widget", spec={"era": era})
            self.change(objects, era, draw)
            wait_for("a compaction", lambda: clients[0].call("Compact", revision=current_revision(clients[0]), physical=True))
        for client in clients:
            client.call("Defragment")
        self.change(objects, ERAS - 1, draw)

    def change(self, objects, era, draw):
        """Update objects, delete and create others again, and let the controllers replace pods and remove a namespace."""
        api, count = self.api, max(1, len(objects) // 12)
        self.write_objects("PUT", {it: objects[it] for it in draw.sample(sorted(objects), count)}, draw)
        again = {it: objects[it] for it in draw.sample(sorted(objects), count // 2)}
        in_parallel(lambda path: api.call("DELETE", path), again, THREADS)
        self.write_objects("POST", again, draw)
        api.call("DELETE", f"/api/v1/namespaces/default/pods?labelSelector=app%3Dshop-{era}")
        doomed = api.create_namespace(f"doomed-{draw.randrange(1 << 32)}")
        self.write_objects("POST", {f"{doomed}/configmaps/object-{it}": 1_000 for it in range(10)}, draw)
        api.call("DELETE", doomed)

    def write_objects(self, method, sizes, draw):
        def write(item):
            path, seed = item
            collection, _, name = path.rpartition("/")
            field = "data" if collection.endswith("secrets") else "binaryData"
            body = {"metadata": {"name": name}, field: {"file": base64.b64encode(random.Random(seed).randbytes(sizes[path])).decode()}}
            status, text = self.api.request(method, collection if method == "POST" else path, body)
            expect(200 <= status < 300, f"{method} {path}: status {status}: {text:.300}")

        in_parallel(write, [(path, draw.random()) for path in sizes], THREADS)


def revoke_short_leases(client):
    """After the API server has stopped, the store would change by itself when these expire."""
    for lease in client.call("LeaseLeases").get("leases", []):
        if client.call("LeaseTimeToLive", **lease).get("grantedTTL", 0) < EVENT_TTL_S:
            client.attempt("LeaseRevoke", **lease)


def write_store(cluster, megabytes, seed):
    # Only `age` compacts, so that history is left at the end.
    with ControlPlane(cluster, compaction_interval="0") as control_plane:
        control_plane.age(megabytes, seed)
        control_plane.check_alive()
    revoke_short_leases(client_of(cluster.members[0]))
