"""An operator who checks, replaces, stops, rolls back, wipes, forces, restores and goes back in a random order."""

import contextlib
import itertools
import random
import shutil
import signal
import time
import traceback
from collections import Counter
from functools import partial
from pathlib import Path

import grpc

from tests.aged.past import Past, prefix
from tests.harness.checks import expect, expect_equal, refused
from tests.harness.history import History
from tests.harness.threads import repeating
from tests.harness.waiting import TIMEOUT_S, wait_for
from tests.takeover.client import ALL
from tests.takeover.copies import DIFFERS, change_value, database_of, restore_backup
from tests.takeover.members import (
    METRICS,
    WayBack,
    client_of,
    etcd_programs,
    is_ready,
    seeds,
)

STEPS = 24
NEW, SLOTS = prefix(b"new/"), prefix(b"slot/")
LEASE, MARKER = 1, b"a value that the operator damages"


def slots_of(key):
    """The key that is updated along with a new key, and the one that is deleted."""
    number = int(key.removeprefix(NEW["key"]))
    return b"slot/%d" % (number % 7), b"slot/%d" % ((number + 3) % 7)


class Recorder:
    """Writes new keys through every member, and watches each. Every revision after the aged ones has one."""

    def __init__(self, members):
        self.clients = {it: client_of(it, timeout_s=2) for it in members}
        self.numbers, client = itertools.count(), client_of(members[0])
        client.call("LeaseGrant", ID=LEASE, TTL=100_000)
        self.start = client.call("Put", key=b"marker", value=MARKER)["header"]["revision"]
        self.aged = [client_of(it).call("Range", **ALL)["kvs"] for it in members][-1]
        self.forget()

    def forget(self):
        self.writes, self.events = History(), {it: {} for it in self.clients}

    def running(self):
        return repeating(*(partial(act, it) for it in self.clients for act in (self.write, self.follow)), interval_s=0.15)

    def write(self, member):
        key = b"new/%d" % next(self.numbers)
        updated, deleted = slots_of(key)
        changes = [{"put": {"key": key}}, {"put": {"key": updated, "value": key, "lease": LEASE}}, {"del": {"key": deleted}}]
        return self.writes.record(lambda: (self.clients[member].call("Txn", success=changes)["header"]["revision"], key))

    def follow(self, member):
        seen = self.events[member]
        with contextlib.suppress(grpc.RpcError):
            for response in self.clients[member].watch(**NEW, start_revision=max(seen, default=self.start) + 1):
                if compacted := response.get("compact_revision"):
                    seen[compacted] = None
                for pair in (it["kv"] for it in response.get("events", [])):
                    expect_equal(pair["mod_revision"], max(seen, default=self.start) + 1, f"the next event of {member.name}")
                    seen[pair["mod_revision"]] = pair["key"]

    def verify(self, member):
        """A second store would have given one revision to two keys."""
        wait_for(f"a write through {member.name}", partial(self.write, member))
        known = self.writes.results() + [it for seen in self.events.values() for it in seen.copy().items() if it[1]]
        pairs = wait_for("a read", lambda: self.clients[member].call("Range", **NEW))["kvs"]
        lost = set(known) - {(it["mod_revision"], it["key"]) for it in pairs}
        expect(not lost, f"{member.name} lacks {sorted(lost)}")
        wait_for("the watch", lambda: max(self.events[member].copy(), default=0) >= max(known)[0])

    def verify_all(self, member, **options):
        """The aged pairs are unchanged, and the new keys determine the slots."""
        pairs, slots = wait_for("a read", lambda: client_of(member).call("Range", **ALL, **options))["kvs"], {}
        expect([it for it in pairs if it["mod_revision"] <= self.start] == self.aged, f"the aged pairs of {member.name} differ")
        for _, key in sorted((it["mod_revision"], it["key"]) for it in pairs if it["key"].startswith(NEW["key"])):
            updated, deleted = slots_of(key)
            slots[updated] = (key, LEASE)
            slots.pop(deleted, None)
        found = {it["key"]: (it["value"], it["lease"]) for it in pairs if it["key"].startswith(SLOTS["key"])}
        expect_equal(found, slots, f"the slots of {member.name}")


class Operator:
    """Each action returns whether it was possible."""

    def __init__(self, cluster, seed, learner):
        self.cluster, self.random, self.recorder = cluster, random.Random(seed), Recorder(cluster.members)
        self.actions, self.has_new_token, self.users = [], False, set()
        # `leases` says of each lease whether it must exist.
        self.learner, self.leases = learner, {}
        self.etcds = {it: it.program for it in cluster.members}
        self.begin_on_etcd()

    def begin_on_etcd(self):
        self.has_changed_over = False
        # The members that have served under Chainfire, and those whose directory was removed.
        self.entered, self.wiped = set(), set()
        self.programs = dict.fromkeys(self.cluster.members, "etcd")

    def running(self, program):
        return [it for it, runs in self.programs.items() if runs == program]

    def is_majority(self, members):
        return 2 * len(members) > len(self.cluster.members)

    def serving(self, without=None):
        ours, etcds = ([it for it in self.running(name) if it is not without] for name in ("chainfire", "etcd"))
        if self.is_majority(ours):
            return ours
        return etcds + ours if self.is_majority(etcds) and not self.has_changed_over else []

    def stop(self, member):
        # With open watches, etcd takes seconds to stop in order.
        is_orderly = self.random.random() < (0.5 if self.programs[member] == "chainfire" else 0.1)
        member.server.stop(signal.SIGTERM if is_orderly and member in self.serving() else signal.SIGKILL)
        self.programs[member] = None
        return True

    def replace(self, member):
        if member in self.wiped and not (self.has_changed_over and self.serving()):
            return False
        self.stop(member)
        member.program = self.cluster.ours
        if member in self.wiped & self.entered:
            if len(self.serving()) < len(self.cluster.members) - 1:
                return False
            other = self.serving()[0]
            wait_for("the removal", lambda: other.ctl("member", "remove", f"{other.listed()[member.name]['ID']:x}"))
            wait_for("the addition", lambda: other.ctl("member", "add", member.name, f"--peer-urls={member.peer_url}"))
            shutil.rmtree(member.data, ignore_errors=True)
            member.start(initial_cluster_state="existing").wait_logged()
        else:
            member.start()
        self.wiped.discard(member)
        self.programs[member] = "chainfire"
        member.server.wait_ready(lambda: member.host.get_local(2381, "/livez")[0])
        return True

    def roll_back(self, member):
        # An emptied member endangers etcd's own cluster.
        if member in self.wiped and not (self.has_changed_over and self.serving()):
            return False
        self.stop(member)
        self.cluster.replace(member, program=self.etcds[member])
        self.programs[member] = "etcd"
        if member in self.wiped and self.has_new_token:
            # Its flags now give another cluster ID, and Chainfire must never stop another cluster's member.
            member.wait_logged("failed to publish local member")
            client = self.recorder.clients[member]
            expect(not client.attempt("Range", **ALL, serializable=True), "the emptied etcd serves reads")
            self.stop(member)
            # Its new directory belongs to that other cluster, so Chainfire would wait there for ever.
            shutil.rmtree(member.data)
        return True

    def replace_learner(self, _):
        return self.learner and not self.has_replaced_learner() and self.cluster.replace(self.learner, stop=signal.SIGKILL)

    def has_replaced_learner(self):
        return self.learner and self.learner.program == self.cluster.ours

    def drop_learner(self):
        """A restored or forced cluster has only voters."""
        if self.learner:
            self.learner.server.stop()
        self.learner = None

    def wipe(self, member):
        if self.wiped or not self.serving(without=member):
            return False
        self.stop(member)
        self.recorder.verify(self.serving()[0])
        shutil.rmtree(member.data)
        self.wiped.add(member)
        return True

    def force(self, member):
        if member in self.entered | self.wiped or self.has_changed_over and not self.serving():
            return False
        if (member.data / "member.etcd").exists():
            return False
        self.stop(member)
        others = self.running("etcd") + self.running("chainfire")
        for other in [] if self.has_changed_over else self.running("etcd"):
            other.wait_logged("serving peer traffic")
        if self.is_majority(others):
            self.cluster.replace(member, force_new_cluster="true").expect_exit(1, "without --force-new-cluster")
            return True
        self.drop_learner()
        self.recorder.forget()
        self.cluster.replace(member, force_new_cluster="true").wait_logged()
        member.wait_logged("writes that this member lacks are lost")
        for other in others:
            other.server.process.wait(TIMEOUT_S)
        self.recorder.forget()
        self.users.clear()
        self.leases.clear()
        self.cluster.members, self.programs, self.wiped = [member], {member: "chainfire"}, set()
        return True

    def go_back(self, member):
        if not self.has_changed_over or member not in self.serving():
            return False
        self.drop_learner()
        self.cluster.tool(member, "snapshot", "save", "earlier.db", "--format=etcd", "--no-auth", "--force")
        self.recorder.verify(member)
        way_back, left = WayBack(self.cluster, member), list(self.cluster.members)
        self.random.shuffle(left)
        saved = Path("for etcd.db").rename("saved.db")
        Path("earlier.db").rename("for etcd.db")
        refused(way_back.restore, left[-1], saying="is not the file")
        saved.rename("for etcd.db")
        while left:
            left[-1].data.mkdir(exist_ok=True)
            way_back.restore(left.pop())
            for other in set(left) - self.entered - self.wiped:
                self.cluster.replace(other, stop=signal.SIGKILL, program=self.cluster.program)
        self.has_new_token = True
        self.begin_on_etcd()
        return True

    def interrupt(self, member):
        """Kills and restarts a member of the changeover that this replacement begins."""
        ours = [*self.running("chainfire"), member]
        if self.has_changed_over or self.programs[member] == "chainfire" or not self.is_majority(ours) or not self.replace(member):
            return False
        time.sleep(self.random.random())
        victim = self.random.choice(ours)
        victim.server.stop()
        return self.replace(victim)

    def check(self, member):
        return member in self.running("etcd") and member in self.serving() and self.cluster.plan(member)

    def administer(self, member):
        """Compacts, adds a user, replaces a lease, and raises an alarm for a moment."""
        if member not in self.serving():
            return False
        client, user, lease = client_of(member), f"user{len(self.actions)}", LEASE + len(self.actions)
        client.attempt("Compact", revision=max(self.recorder.writes.results(), default=[1])[0] - 1)
        if client.attempt("UserAdd", name=user, options={"no_password": True}):
            self.users.add(user)
        if self.leases and client.attempt("LeaseRevoke", ID=(last := self.leases.popitem()[0])):
            self.leases[last] = False
        if client.attempt("LeaseGrant", ID=lease, TTL=100_000):
            self.leases[lease] = True
        for action in (1, 2):
            wait_for("the alarm", partial(client.call, "Alarm", action=action, memberID=7, alarm=1))
        return True

    def has_whole_etcd(self):
        return len(self.running("etcd")) == len(self.cluster.members) >= 3 and not self.has_replaced_learner()

    def raise_alarm(self, member):
        """Tries to replace a member while etcd has a CORRUPT alarm."""
        if not self.has_whole_etcd():
            return False
        alarm = partial(self.recorder.clients[member].call, "Alarm", memberID=7, alarm=2)
        wait_for("the alarm", partial(alarm, action=1))
        self.stop(member)
        self.cluster.replace(member).expect_exit(1, "CORRUPT alarm")
        self.roll_back(member)
        return wait_for("the end of the alarm", partial(alarm, action=2))

    def damage(self, member):
        """Tries to replace a member in whose database one byte differs."""
        if not self.has_whole_etcd():
            return False
        member.ctl("defrag")
        self.stop(member)
        intact = database_of(member).read_bytes()
        change_value(member, MARKER)
        self.cluster.replace(member).expect_exit(1, f"Replace member {member.name}:")
        database_of(member).write_bytes(intact)
        return self.roll_back(member)

    def restore(self, member):
        """Restores a backup on all other hosts, while this member waits. It follows once it has refused."""
        if not self.has_whole_etcd() or self.has_new_token:
            return False
        others = [it for it in self.cluster.members if it is not member]
        self.drop_learner()
        member.ctl("snapshot", "save", "backup.db")
        self.replace(member)
        for other in others:
            other.server.stop()
        for other in others:
            restore_backup(self.cluster, other)
        self.recorder.forget()
        for other in others:
            other.start()
        member.expect_exit(1, DIFFERS)
        restore_backup(self.cluster, member)
        return self.roll_back(member)

    def act(self, action, member):
        self.actions.append(f"{action.__name__} {member.name}")
        if not action(member):
            self.actions.pop()
            return
        if self.is_majority(self.running("chainfire")):
            self.has_changed_over = True
            self.entered.update(self.serving())
            for it in self.serving():
                it.wait_logged("ready node=")
            for it in self.running("etcd"):
                it.server.process.wait(TIMEOUT_S)
                self.programs[it] = None
        for it in self.serving():
            self.recorder.verify(it)
        if self.has_replaced_learner() and self.has_changed_over and self.serving():
            self.learner.wait_logged("ready node=")
            self.recorder.verify_all(self.learner, serializable=True)
        for it in self.running("chainfire"):
            it.server.wait_ready(lambda it=it: is_ready(it) == (it in self.serving()))

    def play(self):
        weights = {self.replace: 10, self.stop: 1, self.roll_back: 2, self.wipe: 3, self.force: 1, self.go_back: 2}
        weights |= {self.interrupt: 10, self.check: 3, self.administer: 3, self.damage: 5, self.restore: 5}
        weights |= {self.raise_alarm: 3, self.replace_learner: 5}
        with self.recorder.running():
            while len(self.actions) < STEPS:
                (action,) = self.random.choices(list(weights), list(weights.values()))
                member = self.random.choice(self.cluster.members)
                is_restart = (action, self.programs[member]) in ((self.replace, "chainfire"), (self.roll_back, "etcd"))
                if not is_restart or self.random.random() < 0.1:
                    self.act(action, member)
            for member in sorted(self.cluster.members, key=lambda it: it in self.wiped):
                if self.programs[member] != "chainfire":
                    self.act(self.replace, member)
            expect_equal(len(self.serving()), len(self.cluster.members), "the members that serve at the end")
        for member in self.cluster.members:
            self.recorder.verify_all(member)
            expect(self.users <= set(client_of(member).call("UserList").get("names", [])), f"{member.name} lacks a user")
            leases = {it["ID"] for it in client_of(member).call("LeaseLeases")["leases"]}
            expect_equal({it: it in leases for it in self.leases}, self.leases, f"the leases of {member.name}")


def prepare(cluster, seed, hosts):
    """The seed decides the number of voters. The last host may become a learner, which does not always start."""
    cluster.members, learner = hosts[: 1 + (seed - 1) % 5], hosts[-1]
    for member, program in zip(hosts, itertools.cycle(etcd_programs())):
        member.program, member.data = program, Path(f"{member.name}-{seed}.etcd")
        member.flags |= METRICS | {"data_dir": member.data, "snapshot_count": 50}
    cluster.start()
    Past(client_of(hosts[0]), seed, keys=300, value_bytes=200).write()
    if seed % 3 == 0:
        wait_for("a learner", partial(hosts[0].ctl, "member", "add", learner.name, "--learner", f"--peer-urls={learner.peer_url}"))
    if seed % 3 != 0 or seed % 9 == 0:
        return Operator(cluster, seed, None)
    learner.flags |= {"initial_cluster": f"{cluster.initial()},{learner.name}={learner.peer_url}", "initial_cluster_state": "existing"}
    learner.start().wait_logged()
    return Operator(cluster, seed, learner)


def operators(cluster):
    """Even seeds use TLS. A seed that fails leaves its logs in a directory, and the later seeds still run."""
    plain, with_tls = cluster.add("abcdel"), cluster.add_with_tls("fghijm")[6:]
    writes, steps, failed = 0, Counter(), []
    for seed in seeds():
        hosts, operator = plain if seed % 2 else with_tls, None
        try:
            operator = prepare(cluster, seed, hosts)
            operator.play()
            writes += len(operator.recorder.writes.acknowledged)
        except Exception:  # noqa: BLE001 (reported at the end)
            failed.append(seed)
            print(f"FAILED seed {seed}\n{traceback.format_exc()}")
            Path(f"seed-{seed}").mkdir()
            for log in Path().glob("*.log"):
                shutil.copy(log, f"seed-{seed}")
        actions = operator.actions if operator else []
        print(f"       seed {seed}: {', '.join(actions)}")
        steps.update(it.split()[0] for it in actions)
        for member in hosts:
            member.server.stop()
            member.server.log.unlink(missing_ok=True)
            shutil.rmtree(member.data, ignore_errors=True)
    expect(not failed, f"the seeds {failed} failed")
    return f"{writes} acknowledged writes; {', '.join(f'{count} {step}' for step, count in steps.most_common())}"
