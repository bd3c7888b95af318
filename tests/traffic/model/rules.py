"""The rules that a history must keep, and the verdict on one history."""

import collections
import enum
from dataclasses import dataclass, field


class Rule(enum.Enum):
    RESULT = "a response is what the store held at its revision"
    REAL_TIME = "a request sees every revision that a client had seen before it began"
    REVISIONS = "each revision is made by one request or one expired lease, and no request is applied twice"
    ERROR = "an error has a cause, and a request that must fail does"

    ORDERED = "events are in the order of revisions, and of the operations of a transaction"
    UNIQUE = "no event is delivered twice"
    RELIABLE = "no event is skipped"
    ATOMIC = "a revision is in one response, unless the watch allows fragments"
    SELECTED = "an event happened, and matches the keys, the filters and the start of its watch"
    PREVIOUS = "an event has the previous pair if that was requested and is not compacted, and otherwise none"
    FIRST_PREVIOUS = "the first events of a watch have their previous pairs too"
    BOOKMARKABLE = "a progress notification follows all events up to its revision"
    LATE_PROGRESS = "a progress response also holds for a watch that was created after a progress request"
    HEADER_AHEAD = "a client that resumes after the header of a response with events misses nothing"
    HEADER_BEHIND = "a client that resumes after a header gets no event again, and none from before its watch"
    CURRENT = "a watch without a start revision begins after the header of its creation, and all that clients had seen"
    RESUMABLE = "a watch is canceled only if it needs a revision that was compacted"
    LIFETIME = "the responses of a watch lie between its one creation and its cancellation"
    LIVE = "a watch reaches every acknowledged revision"


@dataclass
class Verdict:
    """`broken` has a description of each violation. `checked` counts what the history contained."""

    broken: dict[Rule, list[str]] = field(default_factory=dict)
    checked: collections.Counter = field(default_factory=collections.Counter)

    def report(self, rule, description):
        self.broken.setdefault(rule, []).append(description)
