"""An operator who replaces, stops, rolls back, wipes, forces and goes back in a random order."""

import contextlib
import itertools
import random
import shutil
import signal
from functools import partial
from pathlib import Path

import grpc

from tests.harness.checks import expect, expect_equal
from tests.harness.history import History
from tests.harness.threads import repeating
from tests.harness.waiting import TIMEOUT_S, wait_for
from tests.takeover.client import ALL
from tests.takeover.members import METRICS, WayBack, client_of, is_ready, seeds

STEPS = 18


class Recorder:
    """Writes new keys through every member, and watches each. Every revision is one such write."""

    def __init__(self, members):
        self.clients = {it: client_of(it, timeout_s=2) for it in members}
        self.numbers = itertools.count()
        self.forget()

    def forget(self):
        self.writes, self.events = History(), {it: {} for it in self.clients}

    def running(self):
        return repeating(*(partial(act, it) for it in self.clients for act in (self.write, self.follow)), interval_s=0.15)

    def write(self, member):
        key = b"%d" % next(self.numbers)
        return self.writes.record(lambda: (self.clients[member].call("Put", key=key)["header"]["revision"], key))

    def follow(self, member):
        seen = self.events[member]
        with contextlib.suppress(grpc.RpcError):
            for response in self.clients[member].watch(**ALL, start_revision=max(seen, default=1) + 1):
                if compacted := response.get("compact_revision"):
                    seen[compacted] = None
                for pair in (it["kv"] for it in response.get("events", [])):
                    expect_equal(pair["mod_revision"], max(seen, default=1) + 1, f"the next event of {member.name}")
                    seen[pair["mod_revision"]] = pair["key"]

    def verify(self, member):
        """A second store would have given one revision to two keys."""
        wait_for(f"a write through {member.name}", partial(self.write, member))
        known = self.writes.results() + [it for seen in self.events.values() for it in seen.copy().items() if it[1]]
        pairs = wait_for("a read", lambda: self.clients[member].call("Range", **ALL))["kvs"]
        lost = set(known) - {(it["mod_revision"], it["key"]) for it in pairs}
        expect(not lost, f"{member.name} lacks {sorted(lost)}")
        wait_for("the watch", lambda: max(self.events[member].copy(), default=0) >= max(known)[0])


class Operator:
    """Each action returns whether it was possible."""

    def __init__(self, cluster, seed):
        self.cluster, self.random, self.recorder = cluster, random.Random(seed), Recorder(cluster.members)
        self.actions, self.has_new_token = [], False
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
        self.cluster.replace(member, program=self.cluster.program)
        self.programs[member] = "etcd"
        if member in self.wiped and self.has_new_token:
            # Its flags now give another cluster ID, and Chainfire must never stop another cluster's member.
            member.wait_logged("failed to publish local member")
            client = self.recorder.clients[member]
            expect(not client.attempt("Range", **ALL, serializable=True), "the emptied etcd serves reads")
            self.stop(member)
        return True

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
        self.recorder.forget()
        self.cluster.replace(member, force_new_cluster="true").wait_logged()
        member.wait_logged("writes that this member lacks are lost")
        for other in others:
            other.server.process.wait(TIMEOUT_S)
        self.recorder.forget()
        self.cluster.members, self.programs, self.wiped = [member], {member: "chainfire"}, set()
        return True

    def go_back(self, member):
        if not self.has_changed_over or member not in self.serving():
            return False
        way_back, left = WayBack(self.cluster, member), list(self.cluster.members)
        self.random.shuffle(left)
        while left:
            left[-1].data.mkdir(exist_ok=True)
            way_back.restore(left.pop())
            for other in set(left) - self.entered - self.wiped:
                self.cluster.replace(other, stop=signal.SIGKILL, program=self.cluster.program)
        self.has_new_token = True
        self.begin_on_etcd()
        return True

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
        for it in self.running("chainfire"):
            it.server.wait_ready(lambda it=it: is_ready(it) == (it in self.serving()))

    def play(self):
        weights = {self.replace: 10, self.stop: 1, self.roll_back: 2, self.wipe: 3, self.force: 1, self.go_back: 2}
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


def operators(cluster):
    """The seed decides the number of members too."""
    hosts, writes = cluster.add("abcde"), 0
    for seed in seeds():
        cluster.members = hosts[: 1 + (seed - 1) % 5]
        for member in cluster.members:
            member.program, member.data = cluster.program, Path(f"{member.name}-{seed}.etcd")
            member.flags |= METRICS | {"data_dir": member.data, "snapshot_count": 50}
        cluster.start()
        operator = Operator(cluster, seed)
        try:
            operator.play()
        finally:
            print(f"       seed {seed}: {', '.join(operator.actions)}")
        writes += len(operator.recorder.writes.acknowledged)
        cluster.kill()
        for member in hosts:
            shutil.rmtree(member.data, ignore_errors=True)
    return f"{writes} acknowledged writes"
