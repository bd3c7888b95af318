"""What the archive claims is true: under copies of a member, lost objects and wrong clocks."""

import json
import os
import re
import shutil
import signal
import struct
import threading
import time
from pathlib import Path

from tests.archive import s3
from tests.archive.archived import KEY, pairs_of, revision_of
from tests.archive.scenarios import now
from tests.harness import ROOT
from tests.harness.checks import expect, expect_equal, refused
from tests.harness.cluster import Member
from tests.harness.process import run
from tests.harness.threads import in_parallel
from tests.harness.waiting import wait_for
from tests.takeover.faults import overwrite
from tests.takeover.members import client_of, copy


def put(member, key):
    return wait_for("a write", lambda: client_of(member).call("Put", key=key, value=os.urandom(8)))["header"]["revision"]


def add_clocks(cluster):
    run("cc", "-shared", "-fPIC", "-o", "clock.so", ROOT / "tests/torture/shim/clock.c", "-ldl")
    for member in cluster.members:
        (clock := Path(f"{member.name}.clock")).write_bytes(struct.pack("4qd", 0, 0, 0, 0, 1))
        member.environment = [f"LD_PRELOAD={Path('clock.so').absolute()}", f"TORTURE_CLOCK={clock.absolute()}"]
        member.restart()


def set_clock(member, ahead_s):
    overwrite(Path(f"{member.name}.clock"), 24, struct.pack("q", ahead_s * 10**9))


def copy_of(cluster, member):
    """Return a stopped member in another network, with a copy of this one's disk."""
    twin = Member(cluster, "copy")
    cluster.proxy.serve_on(twin.host)
    for other in cluster.members:
        twin.host.drop_packets_to(other.host)
    member.server.send_signal(signal.SIGSTOP)
    copy(member.data, twin.data)
    member.server.send_signal(signal.SIGCONT)
    twin.flags |= {"name": member.name, "data_dir": twin.data, "chainfire_config": "node.toml", "force_new_cluster": "true"}
    cluster.name_key([twin])
    return twin


def directory_of(member):
    lines = [it for it in member.server.log.read_text().splitlines() if re.search("archiving(; a restore| without encryption)", it)]
    expect(lines, f"{member.name} has not opened its archive")
    return re.search(r"(s3|file)://\S+/[0-9a-f]{32}", lines[-1])[0]


def wait_ok(cluster, member):
    """Wait until `doctor` calls this member's last revision restorable."""

    def is_ok():
        claim = f"the last restorable point is revision {revision_of(client_of(member))} "
        printed = cluster.doctor(member).stdout
        lines = [it for it in printed.splitlines() if re.match(r"\S+ +archive\b", it)]
        expect(any(claim in it for it in lines) and not any("FAILED" in it for it in lines), printed)
        return True

    wait_for("a good status", is_ok, interval_s=1)


def expect_own_directory(cluster, member):
    wait_ok(cluster, member)
    parent, cluster.url = cluster.url, directory_of(member)
    with cluster.restored() as restored:
        expect(pairs_of(restored) == pairs_of(client_of(member)), f"{cluster.url} does not restore {member.data}")
    cluster.url = parent


def expect_copy_separated(cluster, writes, *, until_expiry=False):
    """The original makes `writes` writes while its copy starts."""
    original = cluster.members[0]
    twin = copy_of(cluster, original)
    try:
        twin.start()
        in_parallel(lambda it: [put(it, b"%s/%d" % (it.name.encode(), n)) for n in range(3 if it is twin else writes)], (original, twin))
        wait_for("two directories", lambda: directory_of(original) != directory_of(twin))
        for member in (original, twin):
            expect_own_directory(cluster, member)
        expect(any(cluster.metric(it, "archive_forks_total") for it in (*cluster.members, twin)), "no alert")
        expect(any("this cluster never made" in cluster.doctor(it).stdout for it in (original, twin)), "doctor is silent")
        if until_expiry:
            put(twin, b"copy")
            wait_for("the copy's expiry", lambda: "deleted the expired part" in twin.server.log.read_text(), 300, interval_s=2)
    finally:
        twin.server.stop()


def cloned(cluster):
    cluster.begin("a")
    expect_copy_separated(cluster, writes=0)
    prune = ("snapshot", "prune", cluster.url)
    expect("deleted: 0" in cluster.command(*prune, "--yes"), "a recent directory is deleted")
    refused(cluster.command, *prune, "--older-than=0s", saying="--yes")
    refused(cluster.command, "snapshot", "prune", f"{cluster.url}-other", "--yes", saying="does not hold")
    expect_equal(len(cluster.archives()), 2, "directories")
    cluster.command(*prune, "--older-than=0s", "--yes")
    expect_equal([it["url"] for it in cluster.archives()], [directory_of(cluster.members[0])], "directories")


def cloned_elsewhere(cluster):
    """Both write at once, to stores that keep, refuse or ignore conditions."""
    cluster.begin("a")
    for conditions in ("kept", "refused", "ignored"):
        cluster.proxy.conditions = conditions
        expect_copy_separated(cluster, writes=300)


def losses(cluster):
    cluster.begin("a", directory="archive")
    (member,) = cluster.members

    def newest(kind):
        return max(Path("archive").glob(f"*/{kind}/*"))

    def rot():
        """No listing shows this."""
        before = (part := newest("part")).stat()
        overwrite(part, 50, b"nine byte")
        os.utime(part, ns=(before.st_atime_ns, before.st_mtime_ns))

    for lose in (lambda: shutil.rmtree(newest("log").parent.parent), rot, lambda: newest("log").unlink()):
        put(member, b"key")
        wait_ok(cluster, member)
        alerts = cluster.metric(member, "archive_gaps_total")
        lose()
        wait_for("an alert", lambda alerts=alerts: cluster.metric(member, "archive_gaps_total") > alerts, 300, interval_s=1)
        expect("a found that" in cluster.doctor(member).stdout, "doctor is silent")
        expect_own_directory(cluster, member)


def on_request(cluster):
    """With a long interval only the command uploads, and `rollback` needs no archive after restarts."""
    client = cluster.begin("abc", 'archive_interval_ms = "1h"')
    first = cluster.members[0]
    revision, moment, expected = put(first, b"k/good"), now(), pairs_of(client)
    expect_equal(json.loads(cluster.command("snapshot", "archive", "--output=json"))["revision"], revision, "the snapshot")
    expect(f"reached revision {revision} " in cluster.restore(KEY), "the snapshot is not restored")
    put(first, b"k/mistake")
    first.server.stop(signal.SIGTERM)
    first.environment = ["AWS_ENDPOINT_URL=127.0.0.1:1"]
    first.start().expect_exit(1, saying="AWS_ENDPOINT_URL is invalid")
    cluster.kill()
    cluster.start(chainfire_config=None)
    refused(cluster.command, "snapshot", "archive", saying="has no archive")
    rollback = ("rollback", "k/", "--prefix", "--yes")
    refused(cluster.command, *rollback, "--to-time=1h ago", saying="the cluster knows is revision 1 at")
    for _ in range(3):
        cluster.members.append(cluster.members.pop(0))
        expect(f"that time is revision {revision} at" in cluster.command(*rollback, f"--to-time={moment}"), "another revision")
    expect_equal(pairs_of(client_of(first)), expected, "the pairs after the rollback")


def retention_by_no_clock(cluster):
    """A clock that is 40 days ahead expires nothing, and its snapshot does not stop later expiry."""
    cluster.begin("a", directory="archive")
    add_clocks(cluster)
    (member,) = cluster.members
    put(member, b"key")
    cluster.command("snapshot", "archive")
    set_clock(member, 40 * 86_400)
    Path("node.toml").write_text((settings := Path("node.toml").read_text()) + "archive_seal = false\n")
    member.restart()
    member.wait_logged("archived a snapshot")
    put(member, b"key")
    cluster.wait_archived()
    set_clock(member, 0)
    cluster.command("snapshot", "archive")
    expect_equal(cluster.archives()[0]["snapshots"], 4, "snapshots")
    Path("node.toml").write_text(settings + "archive_keep_s = 3\n")
    member.restart()
    wait_for("expiry", lambda: cluster.archives()[0]["snapshots"] == 1, interval_s=1)
    expect_equal(cluster.metric(member, "archive_gaps_total"), 0, "alerts")
    cluster.expect_restorable()


def hidden_step(cluster):
    """After a quiet spell, the clock steps back by less than its length. No object's name shows that."""
    cluster.begin("a", 'archive_interval_ms = "100ms"', directory="archive")
    add_clocks(cluster)
    (member,), moments = cluster.members, []
    put(member, b"k/quiet")
    older = list(Path("archive").glob("*/snapshot/*"))
    cluster.command("snapshot", "archive")
    older += Path("archive").glob("*/log/*")
    time.sleep(8)
    set_clock(member, -7)
    for _ in range(50):
        revision = put(member, b"k/busy")
        time.sleep(0.2)
        moments.append(f"--to-time={now()}")
    cluster.wait_archived()
    for moment in moments[::16]:
        refused(cluster.restore, KEY, moment, saying="clock jumped after revision")
    rollback = (cluster.command, "rollback", "k/", "--prefix", "--yes", KEY, moments[3])
    expect("archive" not in refused(*rollback, saying="clock jumped after revision"), "the archive may overrule the cluster")
    # The cluster forgets the jump with its history, but the archive does not.
    client_of(member).call("Compact", revision=revision)
    refused(*rollback, saying="clock jumped after revision")
    # After expiry, only the snapshot has a time from before the jump.
    cluster.kill()
    for path in older:
        path.unlink()
    refused(cluster.restore, KEY, moments[0], saying="clock jumped after revision")


def set_seal(cluster, member, seal):
    Path(f"{seal}.toml").write_text(Path("node.toml").read_text().replace("archive_seal = false", "") + f"\narchive_seal = {seal}")
    cluster.replace(member, chainfire_config=f"{seal}.toml").wait_logged()


def changed_seal(cluster):
    """The setting changes by a rolling restart. Each member uploads the last write as it stops."""
    cluster.begin("abc", 'archive_interval_ms = "1h"\narchive_seal = false', directory="archive")
    revisions = []
    for seal in ("true", "false"):
        set_seal(cluster, first := cluster.members[0], seal)
        make_leader(cluster, first)
        revisions.append(put(first, b"key"))
        first.wait_logged("archived a snapshot")
        for member in cluster.members[1:]:
            revisions += [put(member, b"key"), put(member, b"key")]
            client_of(member).call("Range", key=b"key")
            set_seal(cluster, member, seal)
    cluster.command("snapshot", "archive")
    for revision in revisions:
        cluster.restore(*cluster.key_flags, f"--to-revision={revision}")
    expect(f"reached revision {revisions[-1]} " in cluster.restore(), "an unsealed archive needs a key")


def seal_during_snapshot(cluster):
    """A member that does not seal stops and uploads its writes, while the leader uploads the first sealed snapshot."""
    cluster.begin("abc", 'archive_interval_ms = "1h"\narchive_seal = false')
    (first, second, _), reached, released = cluster.members, threading.Event(), threading.Event()

    def hold_parts(request):
        if request.command == "PUT" and "/part/" in request.path:
            reached.set()
            released.wait()

    cluster.proxy.observe = hold_parts
    set_seal(cluster, first, "true")
    make_leader(cluster, first)
    wait_for("a part of the snapshot", reached.is_set)
    revisions = [put(second, b"key") for _ in range(4)]
    client_of(second).call("Range", key=b"key")
    set_seal(cluster, second, "false")
    released.set()
    first.wait_logged("archived a snapshot")
    for revision in revisions:
        cluster.restore(*cluster.key_flags, f"--to-revision={revision}")


def unsealed_object(cluster):
    """An archive of release 0.5 can have an unsealed object after a sealed snapshot."""
    cluster.begin("a", "archive_seal = false", directory="archive")
    (member,) = cluster.members
    set_seal(cluster, member, "true")
    member.wait_logged("archived a snapshot")
    member.server.stop()
    sealed = max(Path("archive").glob("*/snapshot/*"))
    sealed.rename("hidden")
    set_seal(cluster, member, "false")
    put(member, b"key")
    cluster.wait_archived()
    member.server.stop()
    for later in [it for it in sealed.parent.iterdir() if it > sealed]:
        later.unlink()
    Path("hidden").rename(sealed)
    refused(cluster.restore, KEY, saying="it is not sealed")
    set_seal(cluster, member, "true")
    wait_for("a report", lambda: "it is not sealed" in cluster.doctor(member).stdout, interval_s=1)
    expect_own_directory(cluster, member)
    expect("nothing can be restored between" in cluster.command("snapshot", "rehearse", cluster.url, KEY), "the rehearsal is silent")


def shared_past(cluster):
    """A copy with a short retention keeps the directory of a quiet cluster."""
    client = cluster.begin("a")
    (original,) = cluster.members
    put(original, b"k/good")
    time.sleep(0.01)
    moment, expected = f"--to-time={now()}", pairs_of(client)
    put(original, b"k/mistake")
    client.call("Compact", revision=put(original, b"k/mistake"))
    put(original, b"k/mistake")
    url, old, twin = cluster.url, cluster.wait_archived()["url"], copy_of(cluster, original)
    Path("short.toml").write_text(Path("node.toml").read_text() + "archive_keep_s = 3")
    try:
        put(twin.start(chainfire_config="short.toml"), b"copy")
        wait_for("a new directory", lambda: directory_of(original) != old)
        put(twin, b"copy")
        twin.wait_logged("deleted the expired part")
        for member in (twin, original):
            expect_own_directory(cluster, member)
            expect("gaps" not in cluster.doctor(member).stdout, "the kept past passes for a gap")
            cluster.url = directory_of(member)
            with cluster.restored(moment) as restored:
                expect_equal(pairs_of(restored), expected, f"the past of {member.name}")
        expect_equal(cluster.archives()[0]["gaps"], [], "gaps at the fork")
        cluster.command("snapshot", "rehearse", cluster.url, KEY)
        cluster.command("rollback", "k/", "--prefix", moment, "--yes", KEY)
        expect_equal(pairs_of(client), expected, "the pairs after the rollback")
        s3.request("PUT", next(it for it in cluster.proxy.uploads if "/parent/" in it)[1:], "not a link")
        refused(cluster.restore, KEY, moment, saying="/parent/")
        cluster.kill()
        cluster.members, cluster.url = [twin], url
        cluster.command("snapshot", "prune", url, "--older-than=0s", "--yes")
        wait_for("the past to expire", lambda: put(twin, b"copy") and cluster.archives()[0]["ranges"][0]["from"]["revision"] > 2, interval_s=2)
    finally:
        twin.server.stop()


def previous_release(cluster):
    """The release at PREVIOUS_BIN and this one continue and restore each other's archive, also after a fork."""
    ours, previous = cluster.program, Path("previous/etcd").absolute()
    previous.parent.mkdir()
    previous.symlink_to(os.environ["PREVIOUS_BIN"])
    cluster.program = previous
    cluster.begin("a", generates_key=True)
    (member,), revisions = cluster.members, []
    for turn, program in enumerate((ours, previous, ours, previous)):
        revisions.append(put(member, b"k/%d" % turn))
        cluster.replace(member, program=program).wait_logged()
        wait_ok(cluster, member)
        if turn == 2:
            old, cluster.program = directory_of(member), ours
            expect_copy_separated(cluster, writes=0)
            expect(directory_of(member) != old, "the original has not moved")
    revisions.append(put(member, b"k/last"))
    wait_ok(cluster, member)
    expect_equal(cluster.metric(member, "archive_gaps_total") + cluster.metric(member, "archive_forks_total"), 0, "alerts")
    cluster.url = directory_of(member)
    for revision in revisions:
        expect(f"reached revision {revision} " in cluster.restore(KEY, f"--to-revision={revision}"), f"revision {revision}")
    cluster.chainfire, cluster.spare.program = previous.resolve(), previous
    cluster.command("snapshot", "rehearse", cluster.url, KEY)
    expect_own_directory(cluster, member)


def quiet_lease(cluster):
    """The entries of a lease's clock cause no upload, but a snapshot must not skip them."""
    client = cluster.begin("a", directory="archive")
    client.call("LeaseGrant", ID=1, TTL=3600)
    client.call("Put", key=b"key", lease=1)
    cluster.wait_archived()
    for _ in range(2):
        cluster.members[0].ctl("lease", "keep-alive", "--once", "1")
        cluster.command("snapshot", "archive")
        expect("nothing can be" not in (printed := cluster.command("snapshot", "rehearse", cluster.url, KEY)), printed)
        expect_equal(cluster.archives()[0]["gaps"], [], "gaps")


def make_leader(cluster, member):
    own = client_of(member).call("Status")["header"]["member_id"]
    wait_for("the transfer", lambda: (leader := cluster.leader()) is member or not leader.ctl("move-leader", f"{own:x}"))


def leader_without_log(cluster):
    """A member joins by a snapshot during an outage, and leads when the bucket returns."""
    cluster.begin("ab")
    cluster.proxy.fault = lambda: "away"
    revisions = [put(cluster.members[0], b"key") for _ in range(3)]
    (new,) = cluster.add("c")
    new.flags["chainfire_config"] = "node.toml"
    cluster.proxy.serve_on(new.host)
    cluster.join(new).wait_logged()
    make_leader(cluster, new)
    # An upload that the old leader has begun must not outlast the outage.
    cluster.replace(cluster.members[0], stop=signal.SIGKILL).wait_logged()
    cluster.replace(cluster.members[1], stop=signal.SIGKILL).wait_logged()
    make_leader(cluster, new)
    cluster.proxy.fault = lambda: None
    new.wait_logged("archived a snapshot")
    wait_for("the gap to close", lambda: not cluster.wait_archived()["gaps"], interval_s=1)
    for revision in revisions:
        cluster.restore(KEY, f"--to-revision={revision}")
    wait_for("the status", lambda: "gaps" not in cluster.doctor(new).stdout, interval_s=2)
    expect_equal(cluster.metric(new, "archive_gaps_total"), 0, "alerts")
