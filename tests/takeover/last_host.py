"""After the changeover there is one store, whatever the operator does on the host that is left."""

import os
import shutil
import signal
from pathlib import Path

import grpc

from tests.harness.checks import expect, expect_equal, refused
from tests.harness.process import run
from tests.harness.waiting import TIMEOUT_S, wait_for
from tests.takeover.members import WayBack, client_of, commands_for, digests

REMOVED, FORWARDING = "permanently removed", "forwarding clients until"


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
    cluster.tool(a, "snapshot", "save", "earlier.db", "--format=etcd", "--no-auth")
    cluster.check(a, b)
    way_back = WayBack(cluster, a)
    # The operator restores by hand, and forgets the old WAL.
    run("etcdutl", "snapshot", "restore", "for etcd.db", "--data-dir=by-hand")
    expect_etcd_exits(cluster.replace(a, program=cluster.program, data_dir="by-hand"), "ffffffffffffffff")
    # A failure leaves the member as it was.
    aside = Path("for etcd.db").rename("not copied")
    refused(way_back.restore, a, saying="for etcd.db")
    Path("earlier.db").rename("for etcd.db")
    refused(way_back.restore, a, saying="is not the file that was saved")
    cluster.replace(a).wait_logged()
    aside.rename("for etcd.db")
    refused(lambda: run("sh", input=commands_for("a", way_back.printed)), saying="still runs")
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


def last_watch(cluster):
    """On the way back, the last Chainfire member ends a watch that would otherwise wait for a quorum."""
    a, b, c = cluster.add("abc")
    cluster.start()
    cluster.replace_all()
    responses = client_of(c, timeout_s=TIMEOUT_S).watch(key=b"k")
    next(responses)
    way_back = WayBack(cluster, a)
    cluster.check(way_back.restore(a), way_back.restore(b))
    try:
        end = next(responses)
    except grpc.RpcError as error:
        end = error.code()
    expect_equal(end, grpc.StatusCode.UNAVAILABLE, "the end of the watch")


def back_without_quorum(cluster):
    """One of the two Chainfire members has lost its disk, and the third host still has etcd's old files."""
    a, b, _ = cluster.add("abc")
    b.flags["wal_dir"] = "b.wal"
    change_over(cluster)
    cluster.kill()
    shutil.rmtree(a.data)
    a.data.mkdir(mode=0o700)
    way_back = WayBack(cluster, b)
    cluster.check(*map(way_back.restore, cluster.members))
    revision = b.query("get", "k")["header"]["revision"]
    expect(10**15 < revision < 2**53, f"the lost member may have used revision {revision}")


def hold_snapshot(member):
    """From its next start, until the returned file is removed."""
    (hold := Path("hold/snapshot.piece")).parent.mkdir()
    hold.touch()
    member.environment = ["CHAINFIRE_HOLD_DIR=hold"]
    return hold


def while_receiving(cluster):
    """Needs a debug build. The last host forwards its clients until it has the data, also after a restart."""
    *_, c = cluster.members or cluster.add("abc")
    change_over(cluster)
    hold = hold_snapshot(c)
    for _ in range(2):
        cluster.check(cluster.replace(c, stop=signal.SIGKILL))
        expect("ready node=" not in c.server.log.read_text(), "the snapshot was not held")
    if c.client_flags:
        refused(c.curl, "--cacert", "ca.crt", f"{c.url}/version")
    hold.unlink()
    c.wait_logged()
    expect_equal(client_of(c).call("Status")["header"]["member_id"], c.listed()["c"]["ID"], "the member that serves")
    cluster.check()


def serving_later(cluster):
    """Needs a debug build. The others lose their quorum while the last host forwards, and lack it when it starts."""
    a, b, c = cluster.add("abc")
    change_over(cluster)
    hold_snapshot(c)
    cluster.check(cluster.replace(c))
    for restarted, relays in (((a, b), 2), ((c, a, b), 1)):
        for member in restarted:
            member.server.stop()
        if c in restarted:
            c.start()
        wait_for("the last host's own listener", lambda: c.curl(f"{c.url}/version"))
        for member in (a, b):
            member.start()
        wait_for("forwarding", lambda relays=relays: c.server.log.read_text().count(FORWARDING) >= relays)
        cluster.check(c)
        expect("ready node=" not in c.server.log.read_text(), "the snapshot was not held")


def strangers_while_receiving(cluster):
    """Needs a debug build. Without a trusted network, a forwarded client neither gains nor loses rights."""
    a, _, c = cluster.add_with_tls("abc")
    for member in cluster.members:
        plain = f"http://{member.address}:2382"
        member.flags["advertise_client_urls"] = f"{plain},{member.url}"
        member.flags["listen_client_urls"] = f"{plain},http://0.0.0.0:2383,https://0.0.0.0:2379"
    change_over(cluster)
    hold_snapshot(c)
    cluster.check(cluster.replace(c))
    forwarded = [it for it in c.server.log.read_text().splitlines() if FORWARDING in it]
    expect_equal([any(f":{port}" in it for it in forwarded) for port in (2379, 2382, 2383)], [True, True, False], "the forwarded ports")
    expect('"true"' in run("curl", "-sS", f"http://{c.address}:2382/health"), "the member does not forward")
    theirs, ours = (run("curl", "-sS", "--data", '{"key": "aw=="}', f"http://{it.address}:2382/v3/kv/range") for it in (a, c))
    expect(ours == theirs and "revision" not in ours, f"a stranger's read: {ours}")


def while_receiving_tls(cluster):
    cluster.add_with_tls("abc")
    while_receiving(cluster)
