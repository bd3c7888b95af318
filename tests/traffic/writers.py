"""Clients that write, read and compact. Each method of `Writer` is the work of one client in one round."""

import contextlib
import itertools

from tests.harness.checks import expect
from tests.harness.threads import in_parallel
from tests.traffic import keys
from tests.traffic.history import (
    Compact,
    Delete,
    Get,
    Grant,
    Keys,
    Put,
    Reply,
    Revoke,
    Txn,
    Watch,
    prefix,
)
from tests.traffic.watchers import Watcher

TRANSACTIONS = 30
READS = 20
# The pauses between the requests of a client add up to half of this.
REQUESTS_SPREAD_S = 2.4
COMPACTION_DELAYS_MAX_S = (0.1, 1.0)
OPERATIONS_PER_TXN_MAX = 128
LARGE_VALUE_BYTES = 100_000
LEASE_KEYS = 1152
SHORT_TTLS_S = (2, 4, 8, 16, 32, 64)
LONG_TTL_S = 3600

# Values and lease IDs are never used twice, so each names the request that it came from.
SERIAL_NUMBERS = itertools.count(1)


def put(key, lease=0, *, size=0, prev_kv=False):
    return Put(key, (b"%d" % next(SERIAL_NUMBERS)).ljust(size, b"."), lease, prev_kv)


class Writer:
    """`deleting` is set when the large deletes of the round begin. The other work is arranged around that moment."""

    def __init__(self, recorder, rng, deleting):
        self.recorder, self.rng, self.deleting = recorder, rng, deleting

    def insist(self, new_request):
        return self.recorder.insist(new_request, self.rng)

    def _repeat(self, new_request, count):
        for number in range(count):
            if number == count // 2:
                self.deleting.wait()
            self.recorder.pause(self.rng.uniform(0, REQUESTS_SPREAD_S / count))
            self.insist(new_request)

    def _replay(self, *watches):
        watches = [watch._replace(notify=True) for watch in watches]
        with contextlib.closing(Watcher(self.recorder, self.rng, watches)) as watcher:
            watcher.catch_up(self.recorder.revision)

    def transact(self):
        self._repeat(self._transaction, TRANSACTIONS)

    def _transaction(self):
        rng = self.rng
        if rng.random() < 0.1:
            key = rng.choice(rng.choice((keys.BUSY, keys.BULK)))
            return rng.choice((put(key, prev_kv=True), Delete(Keys(key), prev_kv=True)))
        guard = (rng.choice(keys.BUSY), max(1, self.recorder.revision - rng.randrange(8)))
        if rng.random() < 0.25:
            return Txn(self._branch(), rng.choice((self._branch(), (Get(Keys(guard[0])),))), guard)
        return Txn(self._branch())

    def _branch(self):
        rng = self.rng
        deleted = keys.random_span(rng, keys.BUSY, 10)
        written = [*rng.sample(keys.BUSY, rng.choice((3, 30, 100, 100))), *rng.sample(keys.BULK, 3)]
        written.append(rng.choice(keys.QUIET))
        operations = [put(key, prev_kv=rng.random() < 0.05) for key in written if not deleted.contains(key)]
        operations += [Delete(deleted, prev_kv=rng.random() < 0.5), Get(keys.random_span(rng, keys.BUSY, 10))]
        operations.append(Get(prefix(b"d/"), limit=3))
        rng.shuffle(operations)
        return tuple(operations)

    def read(self):
        recorder, rng = self.recorder, self.rng

        def request():
            ranges = rng.choice((keys.random_span(rng, keys.BULK, 2000), prefix(b"t/"), keys.LEASED))
            past = max(1, rng.choice((recorder.revision - rng.randrange(20), recorder.compacted - rng.randrange(2))))
            options = rng.choice(({}, {"revision": past}, {"serializable": True}))
            return Get(ranges, limit=rng.choice((1, 50, 200)), **options)

        self._repeat(request, READS)

    def compact(self):
        """After each compaction, one watch starts just below it and one exactly at it."""
        recorder, rng = self.recorder, self.rng
        self.deleting.wait()
        for delay_max_s in COMPACTION_DELAYS_MAX_S:
            recorder.pause(rng.uniform(0, delay_max_s))
            revision = min(recorder.revision - rng.choice((0, 0, 5, 30)), *recorder.holds.copy().values())
            if revision > max(recorder.compacted, 1):
                self.insist(lambda revision=revision: Compact(revision))
                recorder.compacted = revision
                self._replay(Watch(prefix(b"q/"), revision - 1), Watch(prefix(b"t/"), revision, prev_kv=True))

    def delete_in_bulk(self):
        """Two overlapping deletes and the revocation of a lease, all large and all at once."""
        rng = self.rng
        self._fill(keys.BULK)
        lease = self._grant(LONG_TTL_S)
        self._attach(lease)
        ranges = keys.span(keys.BULK[:rng.randint(1450, 1600)]), keys.span(keys.BULK[rng.randint(1200, 1400):])

        def delete(ranges):
            alone = Delete(ranges, prev_kv=rng.random() < 0.25)
            around = [put(key) for key in rng.sample(keys.BUSY, 2)]
            return rng.choice((alone, Txn((around[0], alone, Get(prefix(b"d/"), limit=3), around[1]))))

        requests = [lambda: delete(ranges[0]), lambda: delete(ranges[1]), lambda: Revoke(lease)]
        rng.shuffle(requests)
        self.deleting.set()
        in_parallel(self.insist, requests)

    def abandon_lease(self):
        """Leaves a large lease to expire. If it does so before it has all its keys, a longer one follows."""
        expect(any(self._attach(self._grant(ttl_s)) for ttl_s in SHORT_TTLS_S), "no lease lasted until it was filled")

    def _grant(self, ttl_s):
        requests = []

        def request():
            requests.append(Grant(next(SERIAL_NUMBERS), ttl_s))
            return requests[-1]

        self.insist(request)
        return requests[-1].lease

    def _attach(self, lease):
        own = [b"%b%d/%04d" % (keys.LEASED.key, lease, number) for number in range(LEASE_KEYS)]
        return self._fill(own + self.rng.sample(keys.BULK, 32), lease)

    def _fill(self, names, lease=0):
        """Returns whether every key was written."""
        batches = (names[it:it + OPERATIONS_PER_TXN_MAX] for it in range(0, len(names), OPERATIONS_PER_TXN_MAX))
        outcomes = (self.insist(lambda it=it: Txn(tuple(put(key, lease) for key in it))) for it in batches)
        return all(isinstance(outcome, Reply) for outcome in outcomes)

    def write_large_values(self):
        """Then replays them, in a backlog of several responses, and their delete, which needs fragments."""
        recorder, start = self.recorder, self.recorder.revision + 1
        for key in keys.LARGE:
            self.insist(lambda key=key: put(key, size=LARGE_VALUE_BYTES))
        self._replay(Watch(prefix(b"v/"), start))
        before = recorder.holds[self] = recorder.revision
        self.insist(lambda: Delete(prefix(b"v/")))
        self._replay(Watch(prefix(b"v/"), before + 1, prev_kv=True, fragments=True))
        del recorder.holds[self]
