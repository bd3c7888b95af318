"""The checker accepts a correct history, and names the rule that each falsified one breaks."""

import dataclasses
import unittest

from tests.traffic.history import (
    ALL_KEYS,
    WHOLE_STREAM,
    Call,
    Cancel,
    Cause,
    Compact,
    Create,
    Delete,
    Event,
    Failure,
    GaveUp,
    Get,
    Grant,
    History,
    Keys,
    Pair,
    Put,
    Reply,
    RequestProgress,
    Response,
    Result,
    Revoke,
    Txn,
    Watch,
)
from tests.traffic.model import check
from tests.traffic.model.rules import Rule

LEASE, END = 7, 100
UNKNOWN, COMPACTED, NO_LEASE = Failure(Cause.UNKNOWN), Failure(Cause.COMPACTED), Failure(Cause.NO_LEASE)


def deleted(pair, revision):
    return Event(True, Pair(pair.key, b"", 0, revision, 0, 0), pair)


# The events of the correct history, each named by its key and its revision.
B2, A2 = Event(False, Pair(b"b", b"1", 2, 2, 1, 0)), Event(False, Pair(b"a", b"2", 2, 2, 1, 0))
A3 = Event(False, Pair(b"a", b"3", 2, 3, 2, 0), A2.pair)
C4 = Event(False, Pair(b"c", b"4", 4, 4, 1, LEASE))
A5, B5, C6 = deleted(A3.pair, 5), deleted(B2.pair, 5), deleted(C4.pair, 6)
REVISIONS = [(B2, A2), (A3,), (C4,), (A5, B5), (C6,)]

# One call in each second. The lease then expires, at revision 6.
CALLS = {
    "txn": (Txn((Put(b"b", b"1"), Put(b"a", b"2")), guard=(b"a", 1)), Reply(2, (Result(), Result()))),
    "put": (Put(b"a", b"3", prev_kv=True), Reply(3, (Result(0, (A2.pair,)),))),
    "grant": (Grant(LEASE, 10), Reply(3)),
    "attach": (Put(b"c", b"4", LEASE), Reply(4, (Result(),))),
    "get": (Get(ALL_KEYS, limit=1), Reply(4, (Result(3, (A3.pair,), True),))),
    "delete": (Delete(Keys(b"a", b"c")), Reply(5, (Result(2),))),
}


def plain(*events):
    return tuple(event._replace(previous=None) for event in events)


def events(*sent, header=None, **fields):
    return Response(1, header or sent[-1].pair.mod_revision, END, plain(*sent), **fields)


def progress(revision, id=1):
    return Response(id, revision, END)


def created(revision=6):
    return Response(1, revision, END, created=True)


def compacted(revision):
    return Response(1, 0, END, canceled=True, compact_revision=revision)


def stream(*entries, keys=ALL_KEYS, start=2, header=6, time=0, **options):
    return [Create(1, Watch(keys, start, **options), time), created(header), *entries]


def verdict(*streams, later=(), witnessed=REVISIONS, **outcomes):
    """`outcomes` replace those of CALLS. The `later` calls follow them, before the lease can expire."""
    pairs = [(request, outcomes.get(name, outcome)) for name, (request, outcome) in CALLS.items()] + list(later)
    calls = [Call(*pair, second, second + 0.5) for second, pair in enumerate(pairs)]
    last = Reply(len(witnessed) + 1, (Result(),))
    witness = stream(*(events(*it) for it in witnessed))
    return check(History([*calls, Call(Get(Keys(b"x")), last, END, END + 1)], [witness, *streams]))


def with_previous(*sent):
    return dataclasses.replace(events(*sent), events=sent)


def early_expiry():
    early = dataclasses.replace(events(C6), time=11)
    return verdict(stream(early, start=6))


COMPACT_AT_3, COMPACT_AT_5 = [(Compact(3), Reply(5))], [(Compact(5), Reply(5))]
PAST_READ = (Get(Keys(b"a"), revision=2), Reply(5, (Result(1, (A2.pair,)),)))
STALE = Reply(3, (Result(2, (A3.pair,), True),))
A7 = Event(False, Pair(b"a", b"3", 7, 7, 1, 0))
BB7 = Event(False, Pair(b"bb", b"5", 7, 7, 1, 0))
PUT_BB, BB_IS_DELETED = (Put(b"bb", b"5"), UNKNOWN), [*REVISIONS, (BB7,), (deleted(BB7.pair, 8),)]

CORRECT = {
    "the plain history": verdict(),
    "a backlog in one response": verdict(stream(events(B2, A2, A3, C4), progress(4), progress(4, WHOLE_STREAM))),
    "fragments": verdict(stream(Response(1, None, END, plain(B2), True), events(A2), fragments=True)),
    "a header past other keys' events": verdict(stream(events(B2, header=4), keys=Keys(b"b"))),
    "no puts": verdict(stream(events(A5, B5, C6), no_puts=True)),
    "no deletes": verdict(stream(events(C4), progress(6), start=4, no_deletes=True)),
    "any order within a delete": verdict(stream(events(B5, A5), start=5)),
    "a watch from now": verdict(stream(events(C4), start=0, header=3, time=2)),
    "previous pairs": verdict(stream(with_previous(A3), start=3, prev_kv=True)),
    "a compacted previous pair": verdict(stream(events(A3), start=3, prev_kv=True), later=COMPACT_AT_3),
    "a compacted watch": verdict(stream(compacted(3)), later=COMPACT_AT_3),
    "anything after a cancel request": verdict(stream(Cancel(1), progress(6), progress(6, WHOLE_STREAM))),
    "a read of the past": verdict(later=[PAST_READ]),
    "a read of a compacted revision that fails": verdict(later=[*COMPACT_AT_3, (PAST_READ[0], COMPACTED)]),
    "a stale serializable read": verdict(later=[(Get(ALL_KEYS, limit=1, serializable=True), STALE)]),
    "unknown outcomes that were applied": verdict(txn=UNKNOWN, put=UNKNOWN, grant=UNKNOWN, delete=UNKNOWN),
    "an unknown outcome that was not applied": verdict(later=[(Put(b"a", b"9"), UNKNOWN)]),
    "a revocation": verdict(later=[(Revoke(LEASE), Reply(6))]),
    # Both deletes explain revision 5, and only the wider one explains revision 8.
    "two unknown deletes with one effect": verdict(
        delete=UNKNOWN, later=[(Delete(Keys(b"a", b"b!")), UNKNOWN), PUT_BB], witnessed=BB_IS_DELETED
    ),
}

FALSIFIED = {
    Rule.RESULT: {
        "a wrong count": verdict(delete=Reply(5, (Result(3),))),
        "a wrong previous pair": verdict(put=Reply(3, (Result(0, (B2.pair,)),))),
        "a stale value": verdict(get=Reply(4, (Result(3, (A2.pair,), True),))),
        "the wrong branch": verdict(later=[(Txn((), guard=(b"c", 4)), Reply(5))]),
        "keys that outlive a revocation": verdict(later=[(Revoke(LEASE), Reply(5))]),
    },
    Rule.REAL_TIME: {"a stale read": verdict(get=STALE), "a header that goes back": verdict(grant=Reply(2))},
    Rule.REVISIONS: {
        "two writes at one revision": verdict(attach=Reply(3, (Result(),))),
        "a write that failed and was applied": verdict(put=Failure(Cause.NOT_APPLIED)),
        "an unknown write that was applied twice": verdict(put=UNKNOWN, witnessed=[*REVISIONS, (A7,)]),
        "an unknown delete that was applied twice": verdict(delete=UNKNOWN, later=[PUT_BB], witnessed=BB_IS_DELETED),
        "half of an unknown delete": verdict(delete=UNKNOWN, witnessed=[*REVISIONS[:3], (A5,), (C6,)]),
        "a revision without events": verdict(witnessed=[*REVISIONS[:4], (A7,)]),
        "a lease that expires early": early_expiry(),
    },
    Rule.ERROR: {
        "compacted without a compaction": verdict(later=[(PAST_READ[0], COMPACTED)]),
        "compacted at the compact revision": verdict(later=[*COMPACT_AT_3, (Get(ALL_KEYS, 3), COMPACTED)]),
        "a first compaction that is refused": verdict(later=[(Compact(3), COMPACTED)]),
        "a read below a compaction": verdict(later=[*COMPACT_AT_3, PAST_READ]),
        "a lease that is lost": verdict(later=[(Revoke(LEASE), NO_LEASE)]),
        "any other error": verdict(get=Failure(Cause.UNEXPECTED)),
    },
    Rule.ORDERED: {"swapped operations": verdict(stream(events(A2, B2)))},
    Rule.UNIQUE: {
        "a revision again": verdict(stream(events(B2, A2), events(B2, A2))),
        "a revision twice in one response": verdict(stream(events(B2, A2, B2, A2, A3))),
    },
    Rule.RELIABLE: {
        "a skipped revision": verdict(stream(events(B2, A2), events(C4))),
        "a skipped start": verdict(stream(events(A3))),
        "part of a revision": verdict(stream(events(B2, A3))),
    },
    Rule.ATOMIC: {
        "a split revision": verdict(stream(events(B2, header=1), events(A2))),
        "unrequested fragments": verdict(stream(Response(1, None, END, plain(B2), True), events(A2))),
    },
    Rule.SELECTED: {
        "another key": verdict(stream(events(B2, A2), keys=Keys(b"b"))),
        "a filtered event": verdict(stream(events(C4), no_puts=True)),
        "an event before the start": verdict(stream(events(A3, C4), start=4)),
        "a wrong value": verdict(stream(events(C4._replace(pair=C4.pair._replace(value=b"9"))), start=4)),
    },
    Rule.PREVIOUS: {
        "a missing pair": verdict(stream(events(B2, A2), events(A3), prev_kv=True)),
        "a missing pair of the compact revision": verdict(
            stream(events(B2, A2), events(A3), prev_kv=True), later=[(Compact(2), Reply(5))]
        ),
        "an unrequested pair": verdict(stream(with_previous(A3), start=3)),
        "a wrong pair": verdict(stream(with_previous(A3._replace(previous=B2.pair)), start=3, prev_kv=True)),
    },
    Rule.FIRST_PREVIOUS: {"a missing first pair": verdict(stream(events(A3), start=3, prev_kv=True))},
    Rule.BOOKMARKABLE: {
        "a notification before events": verdict(stream(progress(2), events(B2, A2))),
        "a response before events": verdict(stream(RequestProgress(), progress(2, WHOLE_STREAM))),
        "a revision that never existed": verdict(stream(progress(7), keys=Keys(b"x"))),
    },
    Rule.LATE_PROGRESS: {"an overtaken response": verdict([RequestProgress(), *stream(progress(2, WHOLE_STREAM))])},
    Rule.HEADER_AHEAD: {"the store's revision in a backlog": verdict(stream(events(B2, A2, header=6), events(A3)))},
    Rule.HEADER_BEHIND: {
        "a header below its events": verdict(stream(events(B2, A2, A3, header=2))),
        "a notification below delivered events": verdict(stream(events(B2, A2, A3), progress(2))),
        "a notification below the start": verdict(stream(progress(3), start=5)),
        "a notification below the creation": verdict(stream(progress(3), start=0, header=4)),
    },
    Rule.CURRENT: {
        "a watch that begins in the past": verdict(stream(start=0, header=2, time=2)),
        "an event before the creation": verdict(stream(events(A3, C4), start=0, header=3)),
    },
    Rule.RESUMABLE: {
        "no compaction": verdict(stream(compacted(3))),
        "a start at the compact revision": verdict(stream(compacted(5), start=5), later=COMPACT_AT_5),
        "a watch that was in time": verdict(stream(events(B2, A2), compacted(3)), later=COMPACT_AT_3),
        "another reason": verdict(stream(Response(1, 6, END, canceled=True, reason="no"))),
    },
    Rule.LIFETIME: {
        "events before the creation": verdict([Create(1, Watch(ALL_KEYS, 3), 0), events(A3), created()]),
        "a second creation": verdict(stream(created())),
        "events after the end": verdict(stream(compacted(3), Cancel(1), events(A3)), later=COMPACT_AT_3),
        "an unknown ID": verdict(stream(progress(1, id=2))),
    },
    Rule.LIVE: {"a silent watch": verdict(stream(GaveUp(1, 6)))},
}


class ModelTest(unittest.TestCase):
    def test_a_correct_history_breaks_no_rule(self):
        for name, found in CORRECT.items():
            with self.subTest(name):
                self.assertEqual(found.broken, {})
                self.assertGreaterEqual(found.checked["events"], sum(map(len, REVISIONS)))

    def test_a_falsified_history_breaks_exactly_its_rule(self):
        for rule, cases in FALSIFIED.items():
            for name, found in cases.items():
                with self.subTest(name):
                    self.assertEqual(list(found.broken), [rule], found.broken)

    def test_every_rule_has_a_falsified_history(self):
        self.assertEqual(set(FALSIFIED), set(Rule))

    def test_a_revision_that_arrives_late_is_out_of_order(self):
        found = verdict(stream(events(C4, A3, header=4), start=3))
        self.assertEqual(set(found.broken), {Rule.RELIABLE, Rule.ORDERED})
