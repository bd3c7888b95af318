"""From etcd to Chainfire in place, and back. See docs/operations/takeover.md."""

import itertools
import shutil
import signal

from tests.aged.cluster import KEY, ROOT, root_of, wait_serving
from tests.aged.observation import expect_same, observe
from tests.harness.checks import expect, expect_equal
from tests.takeover.members import WAITING, WayBack, digests


def identity(member):
    """The cluster ID and the members, which a takeover keeps."""
    listed = root_of(member).call("MemberList")
    return listed["header"]["cluster_id"], sorted((it["ID"], it["name"], it["peerURLs"]) for it in listed["members"])


def take_over(cluster, earlier):
    """etcd is written and compacted while the first member waits. Return the observation."""
    a, b, c = cluster.members
    before = identity(b)
    wait_serving(cluster.replace(a, stop=signal.SIGKILL), WAITING)
    expected = cluster.go_on(b, earlier)
    wait_serving(cluster.replace(b, stop=signal.SIGKILL), "ready node=")
    wait_serving(cluster.replace(c, stop=signal.SIGKILL), "ready node=")
    expect_equal(identity(c), before, "the cluster's identity")
    for member in cluster.members:
        cluster.expect_store(member, expected, "a takeover")
    cluster.keep_key()
    return expected


def there_and_back(cluster):
    """A takeover, going back, and a second takeover. Each store is written to in between."""
    aged = cluster.start_aged(cluster.etcd)
    a, _, c = cluster.members
    latest = cluster.go_on(a, take_over(cluster, aged))
    way_back = WayBack(cluster, a, KEY)
    for member in cluster.members:
        way_back.restore(member)
    for member in cluster.members:
        wait_serving(member)
    cluster.expect_store(c, latest.without_history(), "going back")
    take_over(cluster, latest)
    return aged.summary()


def check(cluster):
    """`--check` accepts a running and a killed member, and changes nothing."""
    aged = cluster.start_aged(cluster.etcd)
    member = cluster.members[0]
    member.environment = [f"ETCDCTL_USER={ROOT}"]
    for is_running in (True, False):
        if not is_running:
            member.server.stop()
        before = is_running or digests(member.data / "member")
        report = cluster.plan(member)
        expect("this member can be taken over" in report and str(aged.revision) in report, report)
        expect(is_running or digests(member.data / "member") == before, "the check changed etcd's files")
    member.environment = []
    wait_serving(member.start())
    cluster.expect_store(member, aged, "the check")


def all_at_once(cluster):
    """Every etcd is killed, so each member converts its whole store."""
    aged = cluster.start_aged(cluster.etcd)
    cluster.kill()
    for member in cluster.members:
        cluster.replace(member)
    for member in cluster.members:
        wait_serving(member, "ready node=")
        cluster.expect_store(member, aged, "a takeover")
    for member in cluster.members:
        shutil.rmtree(member.data / "member.etcd")
    cluster.kill()
    cluster.start()
    cluster.expect_store(cluster.members[1], aged, "a restart")


def etcd_snapshot(cluster):
    """etcdutl restores a snapshot of etcd, and Chainfire starts on the result."""
    aged = cluster.start_aged(cluster.etcd)
    cluster.etcdctl(cluster.members[0], "snapshot", "save", "etcd.db")
    cluster.kill()
    cluster.expect_store(cluster.restore("etcd.db", etcdutl=True), aged, "a restore")
    bumped = cluster.restore("etcd.db", "--bump-revision=1000000", "--mark-compacted", etcdutl=True)
    cluster.expect_store(bumped, aged.bumped(1_000_000), "a restore with a bump")
    cluster.go_on(bumped, aged.bumped(1_000_000))


def same_past(cluster):
    """The same requests leave the same store in etcd and in Chainfire."""
    aged = cluster.start_aged(cluster.etcd)
    cluster.etcdctl(cluster.members[0], "snapshot", "save", "etcd.db")
    spare = cluster.restore("etcd.db", etcdutl=True)
    for seed in itertools.islice(cluster.seeds, 3):
        for member in (cluster.members[0], spare):
            cluster.write_more(member, seed)
        found = observe(root_of(spare)).with_large_deletes_sorted()
        expect_same(found, observe(root_of(cluster.members[0])), f"Chainfire and etcd after seed {seed}")
    return aged.summary()
