"""The operator gives up on hosts that later return with their data."""

import shutil
from pathlib import Path

from tests.harness.checks import expect, expect_equal
from tests.harness.waiting import expect_throughout
from tests.takeover.faults import undo_fence
from tests.takeover.handover import CONVERTED, SOURCE
from tests.takeover.last_host import REMOVED, change_over, expect_etcd_exits
from tests.takeover.members import digests

FORKED = "writes that the other lacks"


def forced_while_down(cluster):
    a, b, c = cluster.add_with_tls("abc")
    change_over(cluster)
    cluster.kill()
    cluster.replace(c, force_new_cluster="true").wait_logged()
    for member in (a, b):
        cluster.replace(member)
    for member in (a, b):
        member.expect_exit(1, "serves a second store")
    c.ctl("put", "the forced store", "still serves")
    c.server.stop()
    shutil.rmtree(c.data)
    cluster.replace(a)
    cluster.replace(b).wait_logged()
    cluster.replace(c).wait_logged()
    cluster.check()


def elected_returns(cluster):
    """Needs a debug build. The elected member is lost before it has served."""
    lost, b, c = cluster.add("abc")
    cluster.start()
    b.server.stop()
    cluster.check(lost, c)
    lost.environment = ["CHAINFIRE_CRASH_POINT=takeover.created"]
    cluster.replace(lost).environment = []
    # c confirms its data, so it does not wait for b to replay its log, which could make b the source.
    lost.wait_logged(CONVERTED)
    lost.wait_logged("waiting for a majority")
    c.server.stop()
    cluster.replace(b)
    lost.wait_logged("crash point")
    expect(SOURCE in lost.server.log.read_text(), "the lost member was not the source")
    undo_fence(cluster, b)
    cluster.replace(c, program=cluster.program)
    cluster.check(b, c)
    cluster.replace(lost).server.wait_ready(lambda: lost.host.get_local(2380, "/version")[0] == 200)
    expect_throughout(3, lambda: b.server.is_running() and c.server.is_running(), "etcd was stopped")
    cluster.check(b, c)
    cluster.expect_problem(b, FORKED)
    keep_etcds_writes(cluster, lost, b, c)


def served_returns(cluster):
    """The fence is undone in place, although the new cluster had a quorum."""
    lost, b, c = cluster.add("abc")
    cluster.start()
    cluster.check()
    cluster.replace_all()
    cluster.kill()
    for member in (b, c):
        shutil.rmtree(member.data / "member")
        (member.data / "member.etcd").rename(member.data / "member")
        cluster.replace(member, program=cluster.program)
    cluster.check(b, c)
    cluster.replace(lost)
    for member in (b, c):
        expect_etcd_exits(member, REMOVED)
        cluster.replace(member).expect_exit(1, FORKED)
        aside = member.data.rename(f"{member.name}.aside")
        member.data.mkdir(mode=0o700)
        shutil.move(aside / "member", member.data)
    cluster.replace(b).expect_exit(1, "put back the one")
    cluster.replace(b, data_dir="b.aside").expect_exit(1, "put an empty file in its place")
    Path("b.aside/member").touch()
    cluster.replace(b, data_dir="b.aside").wait_logged("ready node=")
    keep_etcds_writes(cluster, lost, b, c)


def keep_etcds_writes(cluster, lost, b, c):
    b.server.stop()
    before = digests(b.data)
    cluster.expect_problem(b, FORKED)
    cluster.replace(b).expect_exit(1, FORKED)
    expect_equal(digests(b.data), before, "the directory after a refusal")
    expect(lost.server.is_running(), "the member that returned has exited")
    undo_fence(cluster, lost)
    for member in (b, c):
        cluster.replace(member, program=cluster.program)
    cluster.check()
    cluster.replace_all()
    cluster.check()
