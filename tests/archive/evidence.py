"""What the archive claims is true: under copies of a member, lost objects and wrong clocks."""

import json
import os
import random
import re
import shutil
import signal
import struct
import time
from pathlib import Path

from tests.archive import s3
from tests.archive.archived import KEY, pairs_of, revision_of
from tests.archive.scenarios import now
from tests.harness import ROOT
from tests.harness.checks import CheckError, expect, expect_equal, refused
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
    return twin


def directory_of(member):
    lines = [it for it in member.server.log.read_text().splitlines() if "archiving; a restore" in it]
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


def expect_copy_separated(cluster, writes):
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


class Search:
    """Each public method is a fault, with writes around it."""

    def __init__(self, cluster, seed):
        self.cluster, self.chance, self.moments = cluster, random.Random(seed), []

    def _write(self):
        for _ in range(self.chance.randint(1, 2)):
            member = self.chance.choice(self.cluster.members)
            put(member, b"k/%d" % self.chance.randrange(8))
            time.sleep(self.chance.choice((0.002, 0.3)))
            self.moments.append((directory_of(member), now(), wait_for("a read", lambda it=member: pairs_of(client_of(it)))))
            time.sleep(self.chance.choice((0, 0.3)))

    def _restart(self, member):
        self.cluster.replace(member, stop=self.chance.choice((signal.SIGKILL, signal.SIGTERM))).wait_logged()
        wait_for("its archive", lambda: directory_of(member))

    def new_leader(self):
        self._restart(self.cluster.leader())

    def outage(self):
        self.cluster.proxy.fault = lambda: "away"
        for member in self.chance.sample(self.cluster.members, 3):
            self._write()
            self._restart(member)
        self.cluster.proxy.fault = lambda: None

    def clock_jump(self):
        set_clock(leader := self.cluster.leader(), self.chance.choice((-200, 200)))
        self._write()
        set_clock(leader, 0)

    def clone(self):
        expect_copy_separated(self.cluster, writes=self.chance.choice((0, 50)))

    def loss(self):
        self.cluster.command("snapshot", "archive")
        self._write()
        wait_ok(self.cluster, leader := self.cluster.leader())
        prefix = f"{directory_of(leader).removeprefix('s3:/')}/{self.chance.choice(('log', 'part', 'snapshot'))}/"
        alerts = self.cluster.metric(leader, "archive_gaps_total")
        s3.request(self.chance.choice(("PUT", "DELETE")), max(it for it in self.cluster.proxy.uploads if it.startswith(prefix))[1:])
        wait_for("an alert", lambda: self.cluster.metric(leader, "archive_gaps_total") > alerts, 300, interval_s=1)

    def __call__(self):
        faults = [self.new_leader, self.new_leader, self.outage, self.clock_jump, self.clock_jump, self.clone, self.loss]
        for fault in self.chance.sample(faults, len(faults)):
            self._write()
            fault()
            self._write()
            expect_own_directory(self.cluster, self.cluster.leader())
        put(self.cluster.members[0], b"last")
        wait_ok(self.cluster, self.cluster.leader())
        return self.moments


def seeded(cluster):
    """A restore by time is exact or an error, and a good status can be restored. SEED sets the faults."""
    print("seed", seed := int(os.environ.get("SEED", "1")))
    cluster.begin("abc")
    add_clocks(cluster)
    moments, errors = Search(cluster, seed)(), []
    cluster.kill()
    for url, moment, expected in moments:
        cluster.url = url
        try:
            with cluster.restored(f"--to-time={moment}") as restored:
                found = pairs_of(restored)
        except CheckError as error:
            expect(any(it in str(error) for it in ("restorable point", "can be restored", "/log/")), error)
            errors.append(str(error))
        else:
            expect(found == expected, f"{url} has other data at {moment}")
    expect(len(errors) < len(moments) / 2, errors)
    return f"{len(moments) - len(errors)} exact, {len(errors)} refused"
