"""A seeded sequence of faults and operator's steps, on aged data. Every moment of it is then restored.

A restore or a rollback to a moment must be exact. It may be refused only for a cause that the seed has
provided: a clock that jumped, an object that was destroyed, or the retention.
"""

import contextlib
import dataclasses
import random
import shutil
import signal
import time
from pathlib import Path

from tests.aged.past import Past, prefix
from tests.archive import s3
from tests.archive.archived import UNSEALED, pairs_of, revision_of
from tests.archive.evidence import (
    add_clocks,
    directory_of,
    expect_copy_separated,
    expect_own_directory,
    make_leader,
    put,
    set_clock,
    wait_ok,
)
from tests.archive.restores import status
from tests.archive.scenarios import now
from tests.harness.checks import CheckError, expect, expect_equal
from tests.harness.waiting import wait_for
from tests.takeover.members import client_of, seeds

AGED_KEYS, AGED_VALUE_BYTES = 150, 200
SHORT_RETENTION_S = 20
# A replay verifies the state's hash, so only some moments need a running node to show their pairs.
MOMENTS_PER_START = 8


@dataclasses.dataclass
class Moment:
    flag: str
    at_s: float
    revision: int
    pairs: list
    # The last directory of its cluster, once that has ended. It must have the past before any fork too.
    url: str = ""
    may_be_lost: bool = False


def read_marked(client):
    """Return the revision, and the pairs that the moments write."""
    response = client.call("Range", **prefix(b"m/"))
    return response["header"]["revision"], response.get("kvs", [])


def values_of(pairs):
    return {it["key"]: it.get("value") for it in pairs}


class Search:
    """Each public method is a step, with writes around it."""

    def __init__(self, cluster, seed):
        self.cluster, self.chance, self.moments = cluster, random.Random(seed), []
        self.has_jump, self.refusals, self.keep_s = False, 0, 86_400
        client = cluster.begin("abc")
        cluster.key_flags.append(UNSEALED)
        Past(client, seed, AGED_KEYS, AGED_VALUE_BYTES).write()
        # Otherwise each restore replays the whole past.
        if self.chance.randrange(4):
            cluster.command("snapshot", "archive")
        for member in cluster.members:
            self._configure(member)
        add_clocks(cluster)

    def _settings(self, keep_s):
        interval, seal = self.chance.choice(("100ms", "2s", "5s")), self.chance.choice(("true", "false"))
        return f'[backup]\narchive = "{self.cluster.url}"\narchive_interval_ms = "{interval}"\narchive_seal = {seal}\narchive_keep_s = {keep_s}'

    def _configure(self, member):
        member.flags["chainfire_config"] = f"{member.name}.toml"
        Path(f"{member.name}.toml").write_text(self._settings(self.keep_s + self.chance.choice((0, 10))))

    def _write(self):
        for _ in range(self.chance.randint(1, 2)):
            member = self.chance.choice(self.cluster.members)
            put(member, b"m/%d" % self.chance.randrange(8))
            time.sleep(self.chance.choice((0.002, 0.3)))
            flag, at_s = f"--to-time={now()}", time.monotonic()
            self.moments.append(Moment(flag, at_s, *wait_for("a read", lambda it=member: read_marked(client_of(it)))))
            time.sleep(self.chance.choice((0.002, 0.3)))

    def _restart(self, member):
        self.cluster.replace(member, stop=self.chance.choice((signal.SIGKILL, signal.SIGTERM))).wait_logged()
        wait_for("its archive", lambda: directory_of(member))

    def _settle(self):
        """Return the cluster's directory, once that reaches past every moment."""
        put(leader := self.cluster.leader(), b"last")
        wait_ok(self.cluster, leader)
        return directory_of(leader)

    def _end_cluster(self):
        url = self._settle()
        self.cluster.kill()
        for moment in self.moments:
            moment.url = moment.url or url
            moment.may_be_lost |= time.monotonic() - moment.at_s > self.keep_s
        return url

    @contextlib.contextmanager
    def _exact_or_excused(self, moment):
        try:
            yield
        except CheckError as error:
            is_ambiguous = self.has_jump and "clock jumped after revision" in str(error)
            is_lost = moment.may_be_lost and any(it in str(error) for it in ("restorable point", "can be restored", "/log/"))
            expect(is_ambiguous or is_lost, f"{moment.flag}, revision {moment.revision}: {error}")
            self.refusals += 1

    def _restore(self, moments, current=""):
        parent = self.cluster.url
        for number, moment in enumerate(moments):
            self.cluster.url = moment.url or current
            with self._exact_or_excused(moment):
                if number % MOMENTS_PER_START:
                    expect_equal(status(self.cluster, moment.flag)["revision"], moment.revision, "the restored revision")
                else:
                    with self.cluster.restored(moment.flag) as restored:
                        expect_equal(read_marked(restored), (moment.revision, moment.pairs), "the restored pairs")
        self.cluster.url = parent

    def _roll_back(self, moment):
        archive = [f"--archive={moment.url}"] if moment.url else []
        with self._exact_or_excused(moment):
            self.cluster.command("rollback", "m/", "--prefix", moment.flag, *archive, "--yes", *self.cluster.key_flags)
            _, pairs = read_marked(client_of(self.cluster.leader()))
            expect_equal(values_of(pairs), values_of(moment.pairs), "the values after a rollback")

    def new_leader(self):
        self._restart(self.cluster.leader())

    def outage(self):
        self.cluster.proxy.fault = lambda: "away"
        for member in self.chance.sample(self.cluster.members, 3):
            self._write()
            self._restart(member)
        self.cluster.proxy.fault = lambda: None

    def clock_jump(self):
        self.has_jump = True
        set_clock(leader := self.cluster.leader(), self.chance.choice((-200, 200)))
        self._write()
        set_clock(leader, 0)

    def lasting_jump(self):
        """The clock is still wrong when the archive is read. A quiet spell hides a small step from the objects' names."""
        self.has_jump, first = True, len(self.moments) - 1
        time.sleep(9)
        set_clock(leader := self.cluster.leader(), self.chance.choice((-8, -8, -200, 200)))
        for _ in range(2):
            self._write()
            time.sleep(5)
        self._restore(self.moments[first:], self._settle())
        self._roll_back(self.chance.choice(self.moments[first:]))
        set_clock(leader, 0)

    def clone(self):
        """The copy has other settings. With a short retention, it runs until that has taken effect."""
        expires = self.chance.random() < 0.5
        Path("node.toml").write_text(self._settings(10 if expires else 86_400))
        expect_copy_separated(self.cluster, writes=self.chance.choice((0, 50)), until_expiry=expires)

    def loss(self):
        first = len(self.moments) - 1
        self.cluster.command("snapshot", "archive")
        self._write()
        wait_ok(self.cluster, leader := self.cluster.leader())
        method, kind = self.chance.choice(("PUT", "DELETE")), self.chance.choice(("log", "part", "snapshot"))
        print("   ", method, kind)
        directory = f"{directory_of(leader).removeprefix('s3:/')}/{kind}/"
        alerts = self.cluster.metric(leader, "archive_gaps_total")
        s3.request(method, max(it for it in self.cluster.proxy.uploads if it.startswith(directory))[1:])
        # The snapshot before it and the log still reach every point.
        if (method, kind) == ("DELETE", "snapshot"):
            return
        # A request brings the next check forward by up to a minute.
        if self.chance.randrange(4):
            self.cluster.command("snapshot", "archive")
        wait_for("an alert", lambda: self.cluster.metric(leader, "archive_gaps_total") > alerts, 300, interval_s=3)
        wait_ok(self.cluster, leader)
        for moment in self.moments[first:]:
            moment.may_be_lost = True

    def changed_settings(self):
        for member in self.chance.sample(self.cluster.members, 3):
            put(member, b"settings")
            self._configure(member)
            self._restart(member)

    def new_member(self):
        first, _, member = self.cluster.members
        make_leader(self.cluster, first)
        first.ctl("member", "remove", f"{first.listed()[member.name]['ID']:x}")
        member.server.stop()
        shutil.rmtree(member.data)
        self.cluster.join(member).wait_logged()
        make_leader(self.cluster, member)
        # The new leader lacks the last entries before its snapshot. A follower archives them a few seconds later.
        moment, url = self.moments[-1], self._settle()
        moment.may_be_lost |= time.monotonic() - moment.at_s > self.keep_s
        parent = self.cluster.url
        wait_for("a follower to fill the gap", lambda: self._restore([moment], url) or True, interval_s=1)
        self.cluster.url = parent

    def leases_and_compaction(self):
        client = client_of(self.cluster.leader())
        Past(client, self.chance.random(), AGED_KEYS, AGED_VALUE_BYTES).go_on(updates=20)
        client.call("Put", key=b"leased", value=self.chance.randbytes(100_000), lease=client.call("LeaseGrant", TTL=5)["ID"])
        wait_for("the lease to expire", lambda: not client.call("Range", key=b"leased", count_only=True).get("count"), interval_s=1)
        client.call("Compact", revision=revision_of(client))

    def rollback(self):
        self._settle()
        self._roll_back(self.chance.choice(self.moments))

    def restored_cluster(self):
        expected = values_of(pairs_of(client_of(self.cluster.leader())))
        url = self._end_cluster()
        for member in self.cluster.members:
            shutil.rmtree(member.data)
            flags = [f"--data-dir={member.data}", f"--name={member.name}", f"--initial-cluster={self.cluster.initial()}"]
            self.cluster.command("snapshot", "restore", url, *self.cluster.key_flags, "--new-cluster", *flags)
        self.cluster.start()
        wait_ok(self.cluster, leader := self.cluster.leader())
        expect(values_of(pairs_of(client_of(leader))) | {b"last": None} == expected | {b"last": None}, "the restored cluster has other values")

    def expiry(self):
        """The short retention stays for the later steps."""
        self.keep_s = SHORT_RETENTION_S
        self.changed_settings()
        # The past before a fork never expires, so the directory needs a snapshot of its own to delete.
        self.cluster.command("snapshot", "archive")
        self._write()
        wait_for("expiry", lambda: any("deleted the expired" in it.server.log.read_text() for it in self.cluster.members), 300, interval_s=2)

    def _take(self, steps):
        for step in steps:
            print(" ", step.__name__)
            self._write()
            step()
            self._write()
            expect_own_directory(self.cluster, self.cluster.leader())

    def __call__(self):
        changes = [self.new_leader, self.outage, self.clone, self.changed_settings, self.new_member]
        steps = [*changes, self.clock_jump, self.loss, self.leases_and_compaction, self.rollback, self.restored_cluster]
        self._take(self.chance.sample(steps, len(steps)))
        self._restore(self.moments, self._settle())
        count = len(self.moments)
        expect(self.refusals < count / 2, f"{self.refusals} of {count} moments are refused")
        # These come last, because they can rightly leave most moments ambiguous or expired.
        self._take([self.lasting_jump, self.expiry, self.chance.choice(changes)])
        self._end_cluster()
        self._restore(self.moments[count:])
        return f"{len(self.moments)} moments, {self.refusals} refusals"


def scenario_of(seed):
    def scenario(cluster):
        print("seed", seed)
        result = Search(cluster, seed)()
        for data in Path().glob("*.etcd"):
            shutil.rmtree(data)
        return result

    scenario.__name__ = f"seed_{seed}"
    return scenario


SEEDED = tuple(map(scenario_of, seeds()))
