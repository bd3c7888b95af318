"""Members that join, and a member that loses its peers."""

from tests.harness.checks import CheckError, NotApplicableError, expect, expect_equal
from tests.harness.waiting import wait_for
from tests.kubernetes.control_plane import workload
from tests.kubernetes.control_plane.scenario import Scenario
from tests.kubernetes.control_plane.store import Member, Store


def read(store: Store, member: Member, key: str, *flags: str) -> str | None:
    """Return the value, or None if the member does not answer."""
    try:
        output = store.etcdctl("get", key, "--print-value-only", *flags, member=member, timeout_s=3)
    except CheckError:
        return None
    return output.strip()


def grow(scenario: Scenario) -> str:
    """One member becomes three under load, as with `kubeadm join --control-plane`."""
    store = scenario.store
    if len(store.members) > 1:
        raise NotApplicableError("requires --members 1")
    with workload.under_load(scenario.api, "grow") as writes:
        store.join()
        store.join()
    listed = store.query("member", "list")["members"]
    expect_equal(
        sorted((m["name"], m["peerURLs"], m["clientURLs"], m.get("isLearner")) for m in listed),
        [(member.name, [member.peer_url], [member.url], None) for member in store.members],
        "member list",
    )
    for member in store.members:
        pairs = store.query("get", "--prefix", "/registry/configmaps/grow/", member=member)
        expect(pairs["count"] >= len(writes.acknowledged), f"{member.name} lacks writes")
    scenario.start_api()
    return f"3 voters; {writes.summary()}"


def partition(scenario: Scenario) -> str:
    """The leader loses its peers but not its clients. It serves nothing stale, and catches up."""
    scenario.need_three_members()
    store, key = scenario.store, "/test/partition"
    store.etcdctl("put", key, "old")
    with workload.under_load(scenario.api, "partition") as writes:
        isolated = store.leader()
        majority = store.others(isolated)
        with isolated.host.cut_off_from([member.host for member in majority]):
            store.etcdctl("put", key, "new", member=store.leader(among=majority))
            expect_equal(read(store, isolated, key), None, "linearizable read without peers")
            wait_for("the readiness probe to fail", lambda: not isolated.is_ready())
            expect_equal(isolated.probe("/livez")[0], 200, "liveness probe without peers")
            writes.wait_progress(5)
        isolated.wait_ready()
        wait_for("it to catch up", lambda: read(store, isolated, key, "--consistency=s") == "new")
    return writes.summary()
