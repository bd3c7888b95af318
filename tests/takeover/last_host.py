"""After the changeover there is one store, whatever the operator does on the host that is left."""

import os
import shutil
import signal
from pathlib import Path

from tests.harness.checks import expect, expect_equal
from tests.harness.process import run
from tests.harness.waiting import TIMEOUT_S
from tests.takeover.members import digests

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
    cluster.replace(d).wait_logged()
    cluster.replace(e, initial_cluster_state="existing").wait_logged()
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
    """With the printed command, while a service manager keeps starting the last etcd on its old files."""
    a, b, c = cluster.add("abc")
    for member in cluster.members:
        member.flags["wal_dir"] = f"{member.name}.wal"
    change_over(cluster)
    command = [cluster.chainfire, "--endpoints", f"{a.address}:2380", "--credentials", a.data / "root-credentials.toml"]
    saved = run(*command, "snapshot", "save", "for-etcd.db", "--format=etcd", "--no-auth", "--read-only")
    printed = saved.split("restore it with: ")[1].splitlines()[0].split()

    def restore(member, *flags):
        member.server.stop()
        shutil.rmtree(member.data)
        own = [f"--name={member.name}", f"--data-dir={member.data}", f"--initial-advertise-peer-urls={member.peer_url}"]
        run(*printed, *own, f"--initial-cluster={cluster.initial()}", *flags)
        return cluster.replace(member, program=cluster.program)

    # The operator forgets the old WAL.
    expect_etcd_exits(restore(a), "ffffffffffffffff")
    for member in cluster.members:
        member.server.stop()
        if member is not c:
            cluster.replace(c, program=cluster.program)
        wal_dir = Path(member.flags["wal_dir"])
        wal_dir.rename(f"{wal_dir}.old")
        restore(member, f"--wal-dir={wal_dir}")
        if member is b:
            cluster.check(a, b)
    cluster.check()
