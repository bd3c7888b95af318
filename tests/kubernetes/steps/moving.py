"""A running control plane moves to etcd and back."""

import contextlib
import signal

from tests.harness.checks import NotApplicableError, expect, expect_equal
from tests.harness.process import spawn
from tests.harness.threads import in_parallel
from tests.harness.waiting import wait_for
from tests.kubernetes.control_plane import workload
from tests.kubernetes.control_plane.scenario import Scenario
from tests.kubernetes.control_plane.store import Store

OBJECTS = 200


def move(scenario: Scenario) -> str:
    """Resource versions and leases survive both ways, and the controllers are not restarted."""
    chainfire = scenario.store.chainfire
    if not chainfire:
        raise NotApplicableError("requires --store chainfire")
    replace_controllers(scenario)
    maps = scenario.api.create_namespace("move") + "/configmaps"
    in_parallel(lambda n: scenario.api.create(maps, f"before-{n}"), range(OBJECTS))
    with workload.Informer(scenario.api, maps) as informer:
        with switching(scenario, informer, "etcd", None, 20) as etcd:
            leave(scenario, etcd)
        with switching(scenario, informer, "chainfire", chainfire, 30) as target:
            arrive(scenario, target)
    return f"to etcd and back; {OBJECTS} resource versions kept, and the controllers went on"


def replace_controllers(scenario: Scenario) -> None:
    """After the earlier restarts of the API server, they would take up to a minute to reconnect."""
    api, leases = scenario.api, "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"
    for controller in scenario.controllers:
        controller.check_alive()
        controller.stop()
    for name in ("kube-controller-manager", "kube-scheduler"):
        api.status_of("DELETE", f"{leases}/{name}")
    scenario.controllers = api.start_controllers()
    # A controller manager that is still starting exits when its API server stops.
    workload.deploy(api, "before-move", 1)


@contextlib.contextmanager
def switching(
    scenario: Scenario, informer: workload.Informer, name: str, binary: str | None, host: int
):
    """The block stops the API server and fills a new store, which then replaces the old one."""
    api, old, maps = scenario.api, scenario.store, informer.collection
    directory = scenario.directory / f"moved-to-{name}"
    directory.mkdir()
    new = Store(directory, scenario.pki, binary)
    new.members = [new.create_member(host)]
    new.configure(new.members[0], {})
    # The controller manager adds this to a new namespace, late when it is busy.
    wait_for("the root CA", lambda: "kube-root-ca.crt" in api.versions(maps))
    before = api.versions(maps)
    yield new
    for member in old.members:
        member.server.stop()
    scenario.store = new
    scenario.start_api()
    expected, found = before.items(), api.versions(maps).items()
    expect_equal(dict(found - expected), dict(expected - found), f"resource versions on {name}")
    api.create(maps, f"on-{name}")
    workload.deploy(api, f"on-{name}", 3)
    informer.wait_current()
    expect(all(it.is_running() for it in scenario.controllers), "a controller has exited")


def leave(scenario: Scenario, etcd: Store) -> None:
    backup = scenario.directory / "for-etcd.db"
    lease = scenario.store.query("lease", "grant", "3600")["ID"]
    scenario.api.server.stop()
    scenario.store.etcdctl("snapshot", "save", backup)
    etcd.fill(backup)
    etcd.start_stopped()
    expect(f"{lease:016x}" in etcd.etcdctl("lease", "list"), "a lease is missing in etcd")


def arrive(scenario: Scenario, target: Store) -> None:
    target.start_stopped()
    member, pki = target.members[0], scenario.pki
    own = member.kubeadm.pki / "etcd"
    command = [
        target.chainfire, "--endpoints", member.peer_url,
        "--credentials", member.kubeadm.data / "root-credentials.toml",
        "--tls-ca", own / "ca.crt", "--tls-cert", own / "peer.crt", "--tls-key", own / "peer.key",
        "import", "--exact", "--follow", "--from-etcd", scenario.store.members[0].url,
        "--etcd-ca", pki / "etcd/ca.crt", "--etcd-cert", pki / "apiserver-etcd-client.crt",
        "--etcd-key", pki / "apiserver-etcd-client.key",
    ]  # fmt: skip
    importer = spawn(command, target.directory / "import.log")
    importer.wait_logged("copying changes")
    workload.deploy(scenario.api, "during-import", 3)
    scenario.api.server.stop()
    importer.send_signal(signal.SIGINT)
    wait_for("the import to finish", lambda: not importer.is_running())
    expect(importer.process.returncode == 0, importer.log_tail())
    revisions = [it.status(it.members[0])["header"]["revision"] for it in (scenario.store, target)]
    # An event may expire in either store.
    expect(abs(revisions[0] - revisions[1]) < OBJECTS, f"the revisions differ: {revisions}")
