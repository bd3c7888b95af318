"""A sequential key-value store that keeps every revision."""

import bisect
from typing import NamedTuple

from tests.traffic.history import (
    ALL_KEYS,
    Delete,
    Event,
    Get,
    Pair,
    Put,
    Reply,
    Result,
    Revoke,
    Txn,
)


class Change(NamedTuple):
    """An event, and the position in its transaction of the operation that caused it."""

    event: Event
    operation: int


class Store:
    def __init__(self):
        # By revision, and then by key. An empty store is at revision 1.
        self.changes = [{}, {}]
        self._keys = []
        self._events = {}

    @property
    def revision(self):
        return len(self.changes) - 1

    def commit(self, changes):
        self.changes.append(changes)
        for key, change in changes.items():
            if key not in self._events:
                bisect.insort(self._keys, key)
            self._events.setdefault(key, []).append(change.event)

    def pairs(self, keys, revision, pending=None):
        """The pairs at a revision, with the pending changes of a transaction on top."""
        pending = pending or {}
        names = [keys.key]
        if keys.end:
            stored = self._keys[bisect.bisect_left(self._keys, keys.key):bisect.bisect_left(self._keys, keys.end)]
            names = sorted({*stored, *filter(keys.contains, pending)})
        events = (pending[key].event if key in pending else self._last_event(key, revision) for key in names)
        return [event.pair for event in events if event and not event.is_delete]

    def _last_event(self, key, revision):
        events = self._events.get(key, ())
        position = bisect.bisect_right(events, revision, key=lambda event: event.pair.mod_revision)
        return events[position - 1] if position else None

    def evaluate(self, request, revision):
        """Returns the reply and the changes of a request that finds the store at `revision`."""
        changes, succeeded, operations = {}, True, [request]
        if isinstance(request, Txn):
            if request.guard:
                last = self._last_event(request.guard[0], revision)
                succeeded = (last.pair.mod_revision if last and not last.is_delete else 0) < request.guard[1]
            operations = request.success if succeeded else request.failure
        results = tuple(self._run(it, position, revision, changes) for position, it in enumerate(operations))
        return Reply(revision + bool(changes), results, succeeded), changes

    def _run(self, operation, position, revision, changes):
        match operation:
            case Get(keys, past, limit):
                pairs = self.pairs(keys, past or revision, changes)
                return Result(len(pairs), tuple(pairs[:limit or None]), 0 < limit < len(pairs))
            case Put(key, value, lease, prev_kv):
                last = self._last_event(key, revision)
                old = last.pair if last and not last.is_delete else None
                created, version = (old.create_revision, old.version + 1) if old else (revision + 1, 1)
                pair = Pair(key, value, created, revision + 1, version, lease)
                changes[key] = Change(Event(False, pair, old), position)
                return Result(0, (old,) if old and prev_kv else ())
            case Delete(keys, prev_kv):
                pairs = self.pairs(keys, revision, changes)
            case Revoke(lease):
                pairs, prev_kv = [it for it in self.pairs(ALL_KEYS, revision) if it.lease == lease], False
        for old in pairs:
            changes[old.key] = Change(Event(True, Pair(old.key, b"", 0, revision + 1, 0, 0), old), position)
        return Result(len(pairs), tuple(pairs) if prev_kv else ())
