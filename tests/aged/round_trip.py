"""A Kubernetes control plane with aged data is taken over under load, goes back, and is taken over again.

Three watches follow every key from the start. They resume on the next member whenever their stream ends,
and never list again. Their events are the record against which everything else is checked.
"""

import bisect
import collections
import contextlib
import itertools
import os
from functools import partial

from tests.aged.cluster import MEGABYTES, QUOTA_BYTES, SEED, TIMEOUT_S, wait_serving
from tests.aged.kubernetes import ControlPlane, revoke_short_leases
from tests.aged.observation import expect_same, expect_same_part, observe
from tests.aged.records import (
    CompactedError,
    current_revision,
    digest,
    read_pairs,
    replay,
    watch,
)
from tests.harness.checks import CheckError, expect, expect_equal
from tests.harness.history import History, pauses_s, wait_progress
from tests.harness.threads import repeating
from tests.harness.waiting import wait_for
from tests.kubernetes.control_plane import workload
from tests.takeover.members import WayBack, client_of

WORKERS = 8
NAMESPACE = "load"
BATCH_KEYS = 100
# A watch moves to the next member this often.
STREAM_S = 5
STOP_S = 2


class Follower:
    """A watch of every key that resumes after its last event or progress notification."""

    def __init__(self, members, revision):
        self.clients = itertools.cycle([client_of(it, timeout_s=STREAM_S) for it in members])
        self.events, self.revision, self.failure = [], revision, None

    def follow(self):
        try:
            for events, progress in watch(next(self.clients), self.revision + 1):
                self.events += events
                self.revision = events[-1].revision if events else max(self.revision, progress)
        except CompactedError as error:
            self.failure = f"a watch cannot resume after revision {self.revision}: {error}"
        except CheckError:
            pass

    def events_until(self, revision):
        wait_for(f"a watch to reach revision {revision}", lambda: self.failure or self.revision >= revision, TIMEOUT_S)
        expect(not self.failure, self.failure)
        return [it for it in list(self.events) if it.revision <= revision]


class RecordingInformer(workload.Informer):
    """Keeps the resource version of each list, and those of the events after it."""

    def __init__(self, api, collection):
        super().__init__(api, collection)
        self.lists = []

    def relist(self):
        version = super().relist()
        self.lists.append((int(version), []))
        return version

    def apply(self, kind, item):
        if kind not in ("ERROR", "BOOKMARK"):
            self.lists[-1][1].append(int(item["metadata"]["resourceVersion"]))
        super().apply(kind, item)


class Load:
    """Writes ConfigMaps through the API server, and transactions of many keys to each member."""

    def __init__(self, api, members):
        self.api, self.members, self.numbers = api, members, itertools.count()
        self.collection = api.create_namespace(NAMESPACE) + "/configmaps"
        # The result of a write is its revision, and its keys or values.
        self.objects, self.batches = History(), History()
        client = client_of(members[0], TIMEOUT_S)
        self.start = current_revision(client)
        self.first_pairs = read_pairs(client, self.start)
        self.followers = [Follower(members[turn:] + members[:turn], self.start) for turn in range(len(members))]
        self.informer = RecordingInformer(api, self.collection)

    def following(self):
        return repeating(*(it.follow for it in self.followers), interval_s=0.05)

    def writing(self):
        batches = (partial(self.batches.record, partial(self.write_batch, client_of(it, STREAM_S))) for it in self.members)
        return repeating(self.write_object, self.write_object, *batches, interval_s=0.2)

    def write_object(self):
        """Create a ConfigMap, update it, and delete every other one."""
        number = next(self.numbers)
        name = f"write-{number}"

        def write(method, path, body=None):
            answer = self.api.call(method, path, body)
            return method, name, answer["metadata"].get("resourceVersion")

        path = f"{self.collection}/{name}"
        steps = [("POST", self.collection, {"metadata": {"name": name}}), ("PATCH", path, {"data": {"state": "updated"}})]
        for step in steps + [("DELETE", path)] * (number % 2):
            if not self.objects.record(partial(write, *step)):
                return

    def write_batch(self, client):
        value = os.urandom(16)
        puts = [{"put": {"key": b"batch/%03d" % it, "value": value}} for it in range(BATCH_KEYS)]
        return client.call("Txn", success=puts)["header"]["revision"], digest(value)

    def wait_progress(self):
        wait_progress([self.objects, self.batches], 10)

    def verify_members(self, subject):
        """Each member has the pairs that follow from the events."""

        def read(client):
            return (revision := current_revision(client)), read_pairs(client, revision)

        for member in self.members:
            revision, pairs = wait_for("a read of all keys", partial(read, client_of(member, TIMEOUT_S)), TIMEOUT_S)
            expect_same_part(f"{member.name} after {subject}", pairs, replay(self.first_pairs, self.followers[0].events_until(revision)))

    def verify_events(self, revision):
        events = self.followers[0].events_until(revision)
        for follower in self.followers[1:]:
            expect_same_part("the events of two watches", follower.events_until(revision), events)
        revisions = [number for number, _ in itertools.groupby(it.revision for it in events)]
        expect_same_part("the revisions of the events", revisions, list(range(self.start + 1, revision + 1)))
        self.verify_batches([it for it in events if it.pair.key.startswith(b"batch/")])
        objects = [it for it in events if it.pair.key.startswith(f"/registry/configmaps/{NAMESPACE}/".encode())]
        self.verify_objects(objects)
        self.verify_informer([it.revision for it in objects])
        return events

    def verify_batches(self, events):
        """A transaction was applied whole and at most once, and an acknowledged one at the revision that it returned."""
        applied = collections.Counter((it.revision, it.pair.value) for it in events)
        expect_equal(set(applied.values()), {BATCH_KEYS}, "the numbers of events of the transactions")
        expect_equal(len({value for _, value in applied}), len(applied), "the number of different transactions")
        expect_equal([it for it in self.batches.results() if it not in applied], [], "lost transactions")

    def verify_objects(self, events):
        revisions = collections.defaultdict(list)
        for event in events:
            method = "DELETE" if event.is_delete else "PATCH" if event.previous else "POST"
            revisions[method, event.pair.key.rpartition(b"/")[2].decode()].append(str(event.revision))
        expect_equal([it for it in revisions.items() if len(it[1]) > 1], [], "repeated writes")
        for method, name, version in self.objects.results():
            # The response to a delete has no resource version.
            found = revisions[method, name]
            expect(found and version in (None, found[0]), f"{method} of {name} returned version {version}, but is at {found}")

    def verify_informer(self, revisions):
        """After each list, the API server's watch delivered the store's next events, and after the last one all of them."""
        for place, (listed, watched) in enumerate(self.informer.lists, start=1):
            expected = revisions[bisect.bisect_right(revisions, listed) :]
            expected = expected if place == len(self.informer.lists) else expected[: len(watched)]
            expect_same_part(f"the API server's events after its list at {listed}", watched, expected)

    def pause_s(self):
        return max(pauses_s(self.batches.times()))


def replace(cluster, member):
    """Like the manual, this gives etcd two seconds to stop."""
    member.server.process.terminate()
    member.server.reap(STOP_S)
    return cluster.replace(member)


def take_over(cluster, load, leaders_turn):
    leader = cluster.leader()
    order = [it for it in cluster.members if it is not leader]
    order.insert(leaders_turn, leader)
    wait_serving(replace(cluster, order[0]))
    load.wait_progress()
    for member in order[1:]:
        wait_serving(replace(cluster, member), "ready node=")
    load.wait_progress()


def go_back(cluster, load):
    first = cluster.members[0]
    way_back = WayBack(cluster, first)
    # etcd gets no history, so only a watch that has reached the snapshot can resume there.
    for follower in load.followers:
        follower.events_until(current_revision(client_of(first)))
    for member in cluster.members:
        way_back.restore(member)
    for member in cluster.members:
        wait_serving(member)
    load.wait_progress()


def kubernetes_round_trip(cluster):
    members = cluster.add_with_tls("xyz")
    for member in members:
        member.environment = [f"TOKIO_WORKER_THREADS={WORKERS}"]
        # As kubeadm sets them.
        member.flags |= {"snapshot_count": 10_000, "experimental_watch_progress_notify_interval": "5s", "quota_backend_bytes": QUOTA_BYTES}
    cluster.start()
    with ControlPlane(cluster) as control_plane, contextlib.ExitStack() as watches:
        control_plane.age(MEGABYTES, SEED)
        load = Load(control_plane.api, members)
        size = sum(it.value[0] for it in load.first_pairs.values())
        expect(size >= MEGABYTES * 1_000_000, f"the store has only {size} bytes")
        watches.enter_context(load.following())
        with load.informer:
            with load.writing():
                load.wait_progress()
                for subject, step in (
                    ("the takeover", partial(take_over, leaders_turn=1)),
                    ("going back", go_back),
                    ("the second takeover", partial(take_over, leaders_turn=2)),
                ):
                    step(cluster, load)
                    load.verify_members(subject)
                    control_plane.check_alive()
                    print(f"       {subject}: {load.objects.summary()} through the API server")
            load.informer.wait_current()
        workload.deploy(control_plane.api, "afterwards", 3)
        control_plane.stop()
        revoke_short_leases(client_of(members[0]))
        found, *others = (observe(client_of(it, TIMEOUT_S)) for it in members)
        events = load.verify_events(found.revision)
    expect_same_part("the pairs at the end", found.pairs, replay(load.first_pairs, events))
    for other in others:
        expect_same(other, found, "two members")
    writes = len(load.objects.acknowledged) + len(load.batches.acknowledged)
    return f"{found.summary()}; {writes} writes, {len(events)} events, {len(load.informer.lists)} lists; longest pause {load.pause_s():.0f} s"
