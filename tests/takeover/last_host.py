"""After the changeover there is one store, whatever the operator does on the host that is left."""

import os
import shutil
import signal
from pathlib import Path

from tests.harness.checks import expect, expect_equal, refused
from tests.harness.process import run
from tests.harness.waiting import TIMEOUT_S
from tests.takeover.members import WayBack, digests

REMOVED = "permanently removed"


def expect_etcd_exits(member, saying):
    member.server.process.wait(TIMEOUT_S)
    expect(saying in member.server.log.read_text(), member.server.log_tail())


def change_over(cluster):
    """Replace a bare majority, and write what the remaining members lack."""
    cluster.start()
    cluster.check()
    majority = len(cluster.members) // 2 + 1
    for member in cluster.members[:majority]:
        cluster.replace(member, stop=signal.SIGKILL).wait_logged()
    cluster.check(*cluster.members[:majority])
    for member in cluster.members[majority:]:
        expect_etcd_exits(member, REMOVED)


def obvious_cures(cluster):
    a, b, c = cluster.add("abc")
    change_over(cluster)
    before = digests(c.data)
    cluster.replace(c, force_new_cluster="true").expect_exit(1, "the cluster has changed over")
    expect_equal(digests(c.data), before, "the directory after a refusal")
    # An empty etcd on the first host would be a quorum with the last.
    cluster.replace(a, program=cluster.program, data_dir="emptied")
    expect_etcd_exits(cluster.replace(c, program=cluster.program), REMOVED)
    a.server.process.wait(TIMEOUT_S)
    cluster.replace(a).wait_logged()
    cluster.check(a, b)
    # This is what etcd's last log lines advise.
    shutil.rmtree(c.data)
    cluster.replace(c).wait_logged()
    cluster.check()
    cluster.replace_all()
    cluster.check()


def lost_files(cluster):
    *_, d, e = cluster.add_with_tls("abcde")
    change_over(cluster)
    os.truncate(d.data / "member/snap/db", 100)
    shutil.rmtree(e.data / "member")
    cluster.plan(d)
    cluster.plan(e)
    cluster.replace(d).wait_logged()
    cluster.replace(e, initial_cluster_state="existing").wait_logged()
    cluster.check()


def emptied_early(cluster):
    """A member without files starts before the changeover."""
    a, b, c = cluster.add("abc")
    cluster.start()
    cluster.check()
    c.server.stop()
    shutil.rmtree(c.data)
    cluster.replace(c).wait_logged("waits for the changeover")
    for member in (a, b):
        cluster.replace(member, stop=signal.SIGKILL)
    c.wait_logged()
    cluster.check()


def forced(cluster):
    a, b, c = cluster.add("abc")
    cluster.start()
    cluster.check()
    cluster.replace(c, force_new_cluster="true").expect_exit(1, "the other members still run")
    a.server.stop()
    cluster.replace(c, force_new_cluster="true").wait_logged()
    expect_etcd_exits(b, REMOVED)
    cluster.check(c)


def back_from_halfway(cluster):
    """With the printed commands, while a service manager keeps starting the last etcd on its old files."""
    a, b, c = cluster.add("abc")
    a.flags["wal_dir"], b.flags["wal_dir"], c.flags["wal_dir"] = "a's wal", "b.etcd/wal", "c.wal"
    cluster.start()
    cluster.kill()
    volumes = (a.data, Path(a.flags["wal_dir"]))
    for volume in volumes:
        run("mount", "--bind", volume, volume)
        (volume / "lost+found").mkdir()
    change_over(cluster)
    way_back = WayBack(cluster, a)
    # The operator restores by hand, and forgets the old WAL.
    run("etcdutl", "snapshot", "restore", "for etcd.db", "--data-dir=by-hand")
    expect_etcd_exits(cluster.replace(a, program=cluster.program, data_dir="by-hand"), "ffffffffffffffff")
    # A failure leaves the member as it was.
    aside = Path("for etcd.db").rename("not copied")
    refused(way_back.restore, a, saying="for etcd.db")
    cluster.replace(a).wait_logged()
    aside.rename("for etcd.db")
    for member in (a, b):
        cluster.replace(c, stop=signal.SIGKILL, program=cluster.program)
        way_back.restore(member)
    cluster.check(a, b)
    way_back.restore(c)
    cluster.check()
    refused(way_back.restore, a, saying="already restored")
    expect(all((it / "lost+found").is_dir() for it in volumes), "a file of the operator was moved")
    cluster.replace_all()
    cluster.check()
