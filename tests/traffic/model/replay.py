"""Rebuilds every revision of a run from its requests.

An acknowledged write names its revision. Any other revision is a gap, which a write with an unknown outcome or the end
of a lease must fill. The events that watches saw only select among these: the model computes the changes itself, and
a gap that no candidate explains is a violation. Candidates with the same effect leave the same store, so the choice
among them can wait until all gaps are known.
"""

import itertools

from tests.traffic.history import (
    Cause,
    Delete,
    Failure,
    Keys,
    Put,
    Reply,
    Response,
    Revoke,
    Txn,
)
from tests.traffic.model.rules import Rule
from tests.traffic.model.store import Store

# Chainfire stages a delete of more keys: DELETE_KEYS_AT_ONCE_MAX in src/types/limits.rs.
STAGED_ABOVE_KEYS = 1024


def operations_of(call):
    request = call.request
    if isinstance(request, Txn):
        return request.success if call.outcome.succeeded else request.failure
    return (request,)


def made_revision(call):
    """Whether the reply says that the request changed a key."""
    return isinstance(call.outcome, Reply) and any(
        isinstance(operation, Put) or (isinstance(operation, Delete) and result.count)
        for operation, result in zip(operations_of(call), call.outcome.results, strict=False)
    )


def replay(history, timeline, verdict):
    """Returns the store after the last revision that a reply names, or None if a revision has no explanation."""
    writes = {}
    for call in filter(made_revision, history.calls):
        if writes.setdefault(call.outcome.revision, call) is not call:
            verdict.report(Rule.REVISIONS, f"two writes were acknowledged at revision {call.outcome.revision}")
            return None
    last = max((call.outcome.revision for call in history.calls if isinstance(call.outcome, Reply)), default=1)
    store, gaps = Store(), Gaps(history, timeline, writes, verdict)
    for revision in range(2, last + 1):
        if revision in writes:
            _, changes = store.evaluate(writes[revision].request, store.revision)
            count_large_deletes(changes, verdict)
        elif not (changes := gaps.fill(store)):
            return None
        store.commit(changes)
    verdict.checked["revisions"] += last - 1
    return store


def count_large_deletes(changes, verdict):
    verdict.checked["large deletes"] += sum(it.event.is_delete for it in changes.values()) > STAGED_ABOVE_KEYS


def pairs_of(changes):
    return {change.event.pair for change in changes.values()}


class Gaps:
    def __init__(self, history, timeline, writes, verdict):
        self.timeline, self.verdict = timeline, verdict
        self.unknown = [
            call for call in history.calls
            if isinstance(call.request, Put | Delete | Txn)
            and isinstance(call.outcome, Failure) and call.outcome.cause is Cause.UNKNOWN
        ]
        verdict.checked["unknown outcomes"] += len(self.unknown)
        # For each gap: the pairs of its events, when the first was seen, and the candidates that explain them.
        self.pairs, self.seen_at, self.candidates = {}, {}, {}
        # The gap to which each candidate is assigned.
        self.assigned = {}
        responses = [it for it in itertools.chain.from_iterable(history.streams) if isinstance(it, Response)]
        for response in responses:
            for revision, events in itertools.groupby(response.events, lambda event: event.pair.mod_revision):
                if revision not in writes:
                    self.pairs.setdefault(revision, set()).update(event.pair for event in events)
                    self.seen_at[revision] = min(self.seen_at.get(revision, response.time), response.time)

    def fill(self, store):
        """Returns the changes of the store's next revision, or None."""
        revision = store.revision + 1
        pairs, time = self.pairs.get(revision, set()), self.seen_at.get(revision, 0)
        # The end of a lease deletes only its own keys, so any one event names the lease.
        attached = {it.lease for it in store.pairs(Keys(min(pairs).key), store.revision)} if pairs else set()
        leases = attached & (self.timeline.expirable(time) | self.timeline.revocable(time))
        requests = {call: call.request for call in self.unknown if call.started < time}
        requests |= {lease: Revoke(lease) for lease in leases}
        effects = {candidate: store.evaluate(it, store.revision)[1] for candidate, it in requests.items()}
        effects = {it: changes for it, changes in effects.items() if pairs_of(changes) == pairs}
        self.candidates[revision] = list(effects)
        if not self._assign(revision, set()):
            sample = f"{len(pairs)} events, such as {min(pairs, default=None)!r:.200}"
            self.verdict.report(Rule.REVISIONS, f"no request or lease explains revision {revision}, with {sample}")
            return None
        candidate, changes = next(iter(effects.items()))
        if candidate in leases:
            ending = "revoked" if candidate in self.timeline.revocable(time) else "expired"
            self.verdict.checked[f"large leases {ending}"] += len(changes) > STAGED_ABOVE_KEYS
        else:
            self.verdict.checked["unknown outcomes that were applied"] += 1
            count_large_deletes(changes, self.verdict)
        return changes

    def _assign(self, revision, visited):
        """Gives the gap a candidate of its own, if need be by moving earlier gaps to others (bipartite matching)."""
        for candidate in self.candidates[revision]:
            if candidate not in visited:
                visited.add(candidate)
                if candidate not in self.assigned or self._assign(self.assigned[candidate], visited):
                    self.assigned[candidate] = revision
                    return True
        return False
