"""What the clients knew, and what they had asked for, at a given time."""

import bisect
import itertools

from tests.traffic.history import Cause, Compact, Grant, Reply, Response, Revoke


def may_have_applied(call):
    return isinstance(call.outcome, Reply) or call.outcome.cause is Cause.UNKNOWN


class Timeline:
    def __init__(self, history):
        seen = [(call.ended, call.outcome.revision) for call in history.calls if isinstance(call.outcome, Reply)]
        for entry in itertools.chain.from_iterable(history.streams):
            if isinstance(entry, Response) and entry.events:
                seen.append((entry.time, entry.events[-1].pair.mod_revision))
        seen.sort()
        self._times = [time for time, _ in seen]
        self._revisions = [1, *itertools.accumulate((revision for _, revision in seen), max)]
        self._compactions, self._grants, self._revocations = (
            [call for call in history.calls if isinstance(call.request, kind) and may_have_applied(call)]
            for kind in (Compact, Grant, Revoke)
        )

    def seen_before(self, time):
        """The highest revision that a client had seen."""
        return self._revisions[bisect.bisect_left(self._times, time)]

    def compactions_begun(self, time):
        return [call.request.revision for call in self._compactions if call.started < time]

    def compacted_at_most(self, time):
        return max(self.compactions_begun(time), default=0)

    def compacted_at_least(self, time):
        done = (call for call in self._compactions if isinstance(call.outcome, Reply) and call.ended < time)
        return max((call.request.revision for call in done), default=0)

    def expirable(self, time):
        return {call.request.lease for call in self._grants if call.started + call.request.ttl_s < time}

    def revocable(self, time):
        return {call.request.lease for call in self._revocations if call.started < time}
