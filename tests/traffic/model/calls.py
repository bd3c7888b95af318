"""Checks the outcome of each request against the rebuilt store."""

from tests.traffic.history import (
    ALL_KEYS,
    Cause,
    Compact,
    Failure,
    Get,
    Grant,
    Put,
    Revoke,
    Txn,
)
from tests.traffic.model.replay import made_revision
from tests.traffic.model.rules import Rule


def check_call(call, store, timeline, verdict):
    if isinstance(call.outcome, Failure):
        verdict.checked["errors"] += 1
        if not has_cause(call, timeline):
            verdict.report(Rule.ERROR, f"{call.request!r:.200} failed: {call.outcome.text}")
        return
    verdict.checked["responses"] += 1
    request, reply = call.request, call.outcome
    found_at, seen = reply.revision - made_revision(call), timeline.seen_before(call.started)
    if found_at < seen and not (isinstance(request, Get) and request.serializable):
        verdict.report(Rule.REAL_TIME, f"{request!r:.200} ran on revision {found_at}, after {seen} was seen")
    match request:
        case Grant():
            pass
        case Compact():
            verdict.checked["compactions"] += 1
        case Revoke(lease):
            # This also finds a key that was attached after the lease had ended.
            for revision in {reply.revision, store.revision}:
                if any(pair.lease == lease for pair in store.pairs(ALL_KEYS, revision)):
                    verdict.report(Rule.RESULT, f"the revoked lease {lease} has keys at revision {revision}")
        case Get(_, revision) if 0 < revision < timeline.compacted_at_least(call.started):
            verdict.report(Rule.ERROR, f"{request} read a compacted revision")
        case _:
            expected, _ = store.evaluate(request, found_at)
            if reply != expected:
                verdict.report(Rule.RESULT, f"{request!r:.200} at {reply.revision}: {difference(reply, expected)}")


def has_cause(call, timeline):
    request, time = call.request, call.ended
    match call.outcome.cause, request:
        case Cause.UNKNOWN | Cause.NOT_APPLIED, _:
            return True
        case Cause.COMPACTED, Get(_, revision):
            return 0 < revision < timeline.compacted_at_most(time)
        case Cause.COMPACTED, Compact(revision):
            return revision <= timeline.compacted_at_most(time)
        case Cause.NO_LEASE, Put() | Revoke() | Txn():
            operations = request.success + request.failure if isinstance(request, Txn) else (request,)
            leases = {it.lease for it in operations if isinstance(it, Put | Revoke)}
            return bool(leases & (timeline.expirable(time) | timeline.revocable(time)))
    return False


def difference(actual, expected):
    """Describes the first part in which two nested tuples differ."""
    if isinstance(actual, tuple) and isinstance(expected, tuple) and len(actual) == len(expected):
        ours, theirs = next(pair for pair in zip(actual, expected, strict=True) if pair[0] != pair[1])
        if isinstance(ours, tuple):
            return difference(ours, theirs)
    return f"got {actual!r:.200}, expected {expected!r:.200}"
