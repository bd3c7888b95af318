"""Tools that replace the hosts one by one. Each finishes with no help but what `--check` prints."""

import collections
import re
import shutil
import signal
from pathlib import Path

from tests.harness import tools
from tests.harness.checks import expect, expect_equal, refused
from tests.harness.cluster import Cluster
from tests.harness.network import BRIDGE_ADDRESS
from tests.harness.process import run, stop_all
from tests.harness.waiting import expect_throughout, wait_for
from tests.kubernetes.control_plane.apiserver import ApiServer
from tests.kubernetes.control_plane.kubeadm import Kubeadm
from tests.takeover.members import METRICS, client_of

# Longer than every timeout of a member.
BETWEEN_HOSTS_S = 120


def serial_loop(cluster, between_hosts_s):
    """As an Ansible play with `serial: 1`."""
    plan = cluster.plan(cluster.members[0])
    ungated, has_gate = re.search(r"health --cluster' after (\w+),", plan)[1], True
    members = {it.name: it for it in cluster.members}
    for name, rest in re.findall(r"^step \d+ +replace (\w+)(.*)", plan, re.MULTILINE):
        member = cluster.replace(members[name])
        has_gate &= name != ungated
        if has_gate:
            wait_for("the gate", lambda member=member: member.ctl("endpoint", "health", "--cluster") is not None)
        if "without waiting" in rest:
            continue
        member.wait_logged()
        watch = client_of(member, timeout_s=600).watch(key=b"k/", range_end=b"k0")
        next(watch)
        if name == ungated:
            refused(member.ctl, "endpoint", "health", "--cluster", "--command-timeout=2s")
        if "snapshot" not in rest:
            expect_throughout(between_hosts_s, member.server.is_running, "the member has exited")
        cluster.check(member)
        expect(next(watch)["events"], "an idle watch has no event")
        watch.close()
    member.ctl("endpoint", "health", "--cluster")
    cluster.check()


def slow_loop(cluster):
    cluster.add_with_tls("abc")
    cluster.start()
    serial_loop(cluster, BETWEEN_HOSTS_S)


def loop_with_host_down(cluster):
    cluster.add_with_tls("abc")
    cluster.start()
    cluster.check()
    cluster.members[-1].server.stop()
    serial_loop(cluster, 0)


class Kubelet:
    """Runs the pods of one StatefulSet as the members, and reports their readiness."""

    def __init__(self, cluster, api, namespace):
        self.cluster, self.api, self.pods = cluster, api, f"{api.create_namespace(namespace)}/pods"
        self.containers, self.down = {}, None

    def sync(self):
        """Return the images of the pods that are ready."""
        images = []
        for pod in self.api.get(self.pods)["items"]:
            name, image = pod["metadata"]["name"], pod["spec"]["containers"][0]["image"]
            (member,) = (it for it in self.cluster.members if it.name == name)
            if member is self.down:
                self.containers.pop(name, None)
                member.server.stop()
            elif "deletionTimestamp" in pod["metadata"]:
                self.containers.pop(name, None)
                member.server.stop(signal.SIGTERM)
                self.api.call("DELETE", f"{self.pods}/{name}?gracePeriodSeconds=0")
                continue
            elif self.containers.get(name) != image:
                self.containers[name] = image
                self.cluster.replace(member, program=self.cluster.program if image == "etcd" else None)
            is_ready = "ready to serve" in member.server.log.read_text() and member.host.get_local(2381, "/health")[0] == 200
            conditions = [{"type": "Ready", "status": str(is_ready)}]
            if [it["status"] for it in pod["status"].get("conditions", [])] != [str(is_ready)]:
                self.api.call("PATCH", f"{self.pods}/{name}/status", {"status": {"phase": "Running", "conditions": conditions}})
            images += [image] * is_ready
        return images

    def wait_until_stalled(self):
        """That is when the pods have not changed in many rounds."""
        rounds = collections.deque(maxlen=40)

        def is_stalled():
            rounds.append((self.sync(), dict(self.containers)))
            return rounds.count(rounds[0]) == rounds.maxlen

        wait_for("the rollout to stall", is_stalled, interval_s=0.2)
        print(f"       it stops at {self.containers}")


def update_stateful_set(cluster, api, policy, has_host_down):
    namespace = f"{policy}-{has_host_down}".lower()
    kubelet, sets = Kubelet(cluster, api, namespace), f"/apis/apps/v1/namespaces/{namespace}/statefulsets"
    kubectl = ["kubectl", f"--kubeconfig={api.directory}/kubeconfig", "--cache-dir=cache", f"--namespace={namespace}"]
    cluster.start()
    kubelet.containers = {it.name: "etcd" for it in cluster.members}
    template = {"metadata": {"labels": {"app": "etcd"}}, "spec": {"nodeName": "node", "containers": [{"name": "store", "image": "etcd"}]}}
    api.create(sets, "etcd", spec={"replicas": 3, "podManagementPolicy": policy, "selector": {"matchLabels": {"app": "etcd"}}, "template": template})
    wait_for("the pods", lambda: kubelet.sync() == ["etcd"] * 3)
    cluster.check()
    kubelet.down = cluster.members[0] if has_host_down else None
    kubelet.sync()
    step = re.search(r"run: kubectl (.*) CONTAINER=IMAGE", cluster.plan(cluster.members[2]))[1]
    run(*kubectl, "set", "image", "statefulset/etcd", "store=chainfire")
    if has_host_down or policy == "OrderedReady":
        if not has_host_down:
            wait_for("the first pod", lambda: "chainfire" in kubelet.sync())
        kubelet.wait_until_stalled()
        # kubectl reports a pod that the controller has not created again, and changes the others.
        run("sh", "-c", '"$@" || true', "sh", *kubectl, *step.split(), "store=chainfire")
    if has_host_down:
        wait_for("a majority", lambda: kubelet.sync() == ["chainfire"] * 2)
        cluster.check(*cluster.members[1:])
        kubelet.down = None
    wait_for("the rollout", lambda: kubelet.sync() == ["chainfire"] * 3 and is_updated(api.get(f"{sets}/etcd")["status"]))
    expect_equal(kubelet.sync(), ["chainfire"] * 3, "the pods")
    cluster.check()


def is_updated(status):
    return status["observedGeneration"] == 2 and status["currentRevision"] == status["updateRevision"]


def stateful_sets(cluster):
    """With Kubernetes' own controller, whose API server has a separate etcd."""
    tools.need("kubernetes", "kubectl")
    kubeadm, store = Kubeadm(Path("control-plane").absolute(), BRIDGE_ADDRESS), Cluster(cluster.program)
    kubeadm.create_cluster_certificates()
    store.add("s")
    store.start()
    api = ApiServer(kubeadm.directory, kubeadm.pki, 6443)
    api.start([store.members[0].url])
    servers = [*api.start_controllers(), api.server, store.members[0].server]
    try:
        api.create("/api/v1/nodes", "node")
        cluster.add(["etcd-0", "etcd-1", "etcd-2"])
        for policy in ("OrderedReady", "Parallel"):
            for has_host_down in (False, True):
                print(f"       {policy}{', last host down' * has_host_down}")
                cluster.kill()
                cluster.pairs = {}
                for member in cluster.members:
                    shutil.rmtree(member.data, ignore_errors=True)
                    member.program, member.flags = cluster.program, member.flags | METRICS
                update_stateful_set(cluster, api, policy, has_host_down)
    finally:
        stop_all(servers)
