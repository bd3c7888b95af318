"""A seeded sequence of faults and operator's steps, on aged data. Every moment of it is then restored."""

import os
import random
import shutil
import signal
import time
from pathlib import Path

from tests.archive import s3
from tests.archive.archived import KEY, pairs_of, revision_of
from tests.archive.evidence import (
    add_clocks,
    directory_of,
    expect_copy_separated,
    expect_own_directory,
    make_leader,
    put,
    set_clock,
    set_seal,
    wait_ok,
)
from tests.archive.scenarios import now, write_randomly
from tests.harness.checks import CheckError, expect
from tests.harness.waiting import wait_for
from tests.takeover.members import client_of


def values_of(pairs):
    return {it["key"]: it.get("value") for it in pairs if it["key"].startswith(b"m/")}


def expect_refusal(error):
    expect(any(it in str(error) for it in ("restorable point", "can be restored", "/log/", "is ambiguous")), error)


class Search:
    """Each public method is a fault, with writes around it."""

    def __init__(self, cluster, seed):
        self.cluster, self.chance, self.moments = cluster, random.Random(seed), []

    def _write(self):
        for _ in range(self.chance.randint(1, 2)):
            member = self.chance.choice(self.cluster.members)
            put(member, b"m/%d" % self.chance.randrange(8))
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

    def quiet_step(self):
        """A quiet spell hides the step from the names of the objects."""
        time.sleep(9)
        set_clock(leader := self.cluster.leader(), -8)
        for _ in range(3):
            self._write()
        set_clock(leader, 0)

    def changed_seal(self):
        for seal in ("false", "true"):
            for member in self.chance.sample(self.cluster.members, 3):
                put(member, b"seal")
                set_seal(self.cluster, member, seal)
                wait_for("its archive", lambda it=member: directory_of(it))
            self._write()

    def new_member(self):
        first, _, member = self.cluster.members
        make_leader(self.cluster, first)
        first.ctl("member", "remove", f"{first.listed()[member.name]['ID']:x}")
        member.server.stop()
        shutil.rmtree(member.data)
        self.cluster.join(member).wait_logged()
        make_leader(self.cluster, member)

    def leases_and_compaction(self):
        client = client_of(self.cluster.leader())
        write_randomly(client, self.chance.random())
        client.call("Put", key=b"leased", value=self.chance.randbytes(100_000), lease=client.call("LeaseGrant", TTL=5)["ID"])
        wait_for("the lease to expire", lambda: not client.call("Range", key=b"leased", count_only=True).get("count"))
        client.call("Compact", revision=revision_of(client))

    def rollback(self):
        _, moment, expected = self.chance.choice(self.moments)
        try:
            self.cluster.command("rollback", "m/", "--prefix", f"--to-time={moment}", "--yes", KEY)
        except CheckError as error:
            expect_refusal(error)
        else:
            expect(values_of(pairs_of(client_of(self.cluster.leader()))) == values_of(expected), f"other data after a rollback to {moment}")

    def restored_cluster(self):
        wait_ok(self.cluster, leader := self.cluster.leader())
        url = directory_of(leader)
        self.cluster.kill()
        for member in self.cluster.members:
            shutil.rmtree(member.data)
            flags = [f"--data-dir={member.data}", f"--name={member.name}", f"--initial-cluster={self.cluster.initial()}"]
            self.cluster.command("snapshot", "restore", url, KEY, "--new-cluster", *flags)
        self.cluster.start()
        wait_ok(self.cluster, self.cluster.leader())

    def expiry(self):
        Path("node.toml").write_text(Path("node.toml").read_text() + "archive_keep_s = 20")
        for member in self.cluster.members:
            self._restart(member)
        self._write()
        wait_for("expiry", lambda: any("deleted the expired" in it.server.log.read_text() for it in self.cluster.members), 300, interval_s=1)

    def __call__(self, faults):
        for fault in self.chance.sample(faults, len(faults)):
            print(" ", fault.__name__)
            self._write()
            fault()
            self._write()
            expect_own_directory(self.cluster, self.cluster.leader())
        put(self.cluster.members[0], b"last")
        wait_ok(self.cluster, self.cluster.leader())


def refusals(cluster, moments):
    """Restore each moment, which must be exact unless it is refused."""
    errors = []
    for url, moment, expected in moments:
        cluster.url = url
        try:
            with cluster.restored(f"--to-time={moment}") as restored:
                found = pairs_of(restored)
        except CheckError as error:
            expect_refusal(error)
            errors.append(str(error))
        else:
            expect(found == expected, f"{url} has other data at {moment}")
    return errors


def seeded(cluster):
    """A restore by time is exact or an error, and a good status can be restored. SEED sets the faults."""
    print("seed", seed := int(os.environ.get("SEED", "1")))
    client, it = cluster.begin("abc"), Search(cluster, seed)
    for turn in range(6):
        write_randomly(client, seed + turn)
        client.attempt("Compact", revision=revision_of(client) - 10)
    add_clocks(cluster)
    it([
        it.new_leader, it.new_leader, it.outage, it.clock_jump, it.clock_jump, it.clone, it.loss, it.changed_seal,
        it.new_member, it.leases_and_compaction, it.rollback, it.restored_cluster,
    ])  # fmt: skip
    count, errors = len(it.moments), refusals(cluster, it.moments)
    expect(len(errors) < count / 2, errors)
    # These come last, because they can rightly leave most moments ambiguous or expired.
    it([it.quiet_step, it.rollback, it.expiry])
    cluster.kill()
    errors += refusals(cluster, it.moments[count:])
    return f"{len(it.moments) - len(errors)} exact, {len(errors)} refused"
