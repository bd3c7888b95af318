"""Checks the responses of a watch stream against the rebuilt store.

Every header is treated as a point from which a client might resume, whether or not one did. Two kinds are not such
points, because etcd's API defines them as the member's current revision: the header of a cancellation, and that of
the creation of a watch with a start revision.
"""

import itertools

from tests.traffic.history import (
    WHOLE_STREAM,
    Cancel,
    Create,
    GaveUp,
    RequestProgress,
    Response,
)
from tests.traffic.model.rules import Rule


class Selections:
    """The changes that each watch selects. Watches with the same keys and filters share the work."""

    def __init__(self, store):
        self.store, self._known = store, {}

    def at(self, watch, revision):
        if not 0 <= revision <= self.store.revision:
            return {}
        name = (watch.keys, watch.no_puts, watch.no_deletes, revision)
        if name not in self._known:
            changes = self.store.changes[revision]
            keys = filter(watch.keys.contains, changes) if watch.keys.end else {watch.keys.key} & changes.keys()
            is_filtered = (watch.no_puts, watch.no_deletes)
            self._known[name] = {key: changes[key] for key in keys if not is_filtered[changes[key].event.is_delete]}
        return self._known[name]

    def between(self, watch, after, last):
        """The revisions above `after` and up to `last` in which the watch has events."""
        return [it for it in range(after + 1, min(last, self.store.revision) + 1) if self.at(watch, it)]


def check_stream(name, entries, selections, timeline, verdict):
    watches, abandoned, was_progress_requested = {}, set(), False
    for entry in entries:
        match entry:
            case Create():
                watches[entry.id] = WatchCheck(name, entry, was_progress_requested, selections, timeline, verdict)
            case Cancel(id=id) if id in watches:
                # A client ignores a watch from the moment at which it cancels it.
                del watches[id]
                abandoned.add(id)
            case RequestProgress():
                was_progress_requested = True
            case GaveUp():
                watches[entry.id].report(Rule.LIVE, f"revision {entry.revision} was not reached")
            case Response(id=id) if id == WHOLE_STREAM and entry.is_progress:
                verdict.checked["progress responses"] += 1
                for watch in watches.values():
                    watch.on_stream_progress(entry.header)
            case Response(id=id) if id in watches:
                watches[id].on_response(entry)
                if entry.canceled:
                    del watches[id]
            case Response(id=id) if id not in abandoned and (entry.created or not entry.canceled):
                verdict.report(Rule.LIFETIME, f"{name}: a response for no watch: {entry!r:.300}")


class WatchCheck:
    """Follows one watch through its responses."""

    def __init__(self, stream, create, follows_request, selections, timeline, verdict):
        self.stream, self.create, self.watch, self.follows_request = stream, create, create.watch, follows_request
        self.selections, self.timeline, self.verdict = selections, timeline, verdict
        # The first revision that belongs to the watch, once it is created.
        self.first = None
        # The revision of the latest event, its changes that are still unsent, and the operation that was reached.
        self.revision, self.unsent, self.operation = 0, {}, 0
        self.skipped_revisions, self.has_had_events = set(), False

    def report(self, rule, description):
        self.verdict.report(rule, f"{self.stream}, watch {self.create.id}: {description}; {self.watch}")

    def on_response(self, response):
        if response.created == (self.first is not None):
            self.report(Rule.LIFETIME, "created twice" if response.created else "a response before the creation")
            return
        if response.created:
            self._on_created(response)
        if response.canceled:
            self._on_canceled(response)
        elif response.events:
            self._on_events(response)
        elif response.is_progress:
            self.verdict.checked["progress notifications"] += 1
            self._check_header(response.header, Rule.BOOKMARKABLE)

    def on_stream_progress(self, revision):
        if self.first is None:
            return
        if self.follows_request and self.revision < self.first:
            # This may be the response to a request that is older than the watch.
            self._check_header(revision, Rule.LATE_PROGRESS, Rule.LATE_PROGRESS)
        else:
            self._check_header(revision, Rule.BOOKMARKABLE)

    def _on_created(self, response):
        start, seen = self.watch.start, self.timeline.seen_before(self.create.time)
        self.first = start or response.header + 1
        self.revision = self.first - 1
        when = "now" if not start else "the past" if start <= seen else "the future"
        self.verdict.checked[f"watches from {when}"] += 1
        if not start:
            self._check_header(response.header, Rule.HEADER_AHEAD)
            if response.header < seen:
                self.report(Rule.CURRENT, f"created at revision {response.header}, after {seen} was seen")

    def _on_canceled(self, response):
        compacted, needed = response.compact_revision, self.revision + (not self.unsent)
        self.verdict.checked["compacted watches"] += 1
        if compacted not in self.timeline.compactions_begun(response.time) or needed >= compacted:
            cause = response.reason or f"compacted at {compacted}"
            self.report(Rule.RESUMABLE, f"canceled when it needed revision {needed}: {cause}")

    def _on_events(self, response):
        compacted = self.timeline.compacted_at_most(response.time)
        earliest = response.events[0].pair.mod_revision
        if not self.watch.start and earliest <= self.revision < self.first:
            self.report(Rule.CURRENT, f"revision {earliest} arrived, after a creation at {self.revision}")
            self.first, self.revision = earliest, earliest - 1
        for revision, events in itertools.groupby(response.events, lambda event: event.pair.mod_revision):
            if revision > self.revision:
                self._advance(revision)
            # One description for each rule is enough for a revision of thousands of events.
            problems = dict(filter(None, (self._on_event(event, revision, compacted) for event in events)))
            for rule, description in problems.items():
                self.report(rule, f"in revision {revision}, {description}")
        self.has_had_events |= not response.is_part
        self.verdict.checked["events"] += len(response.events)
        self.verdict.checked["events with prev_kv"] += len(response.events) * self.watch.prev_kv
        self.verdict.checked["fragments"] += response.is_part
        if (response.is_part and not self.watch.fragments) or (self.unsent and not response.is_part):
            self.report(Rule.ATOMIC, f"a response ends with {len(self.unsent)} events of {self.revision} unsent")
        if response.header is not None:
            self._check_header(response.header, Rule.HEADER_AHEAD)

    def _advance(self, revision):
        if skipped := self._unsent_up_to(revision - 1):
            self.skipped_revisions.update(skipped)
            self.report(Rule.RELIABLE, f"revision {revision} arrived, and events of {skipped[:5]} did not")
        self.revision, self.unsent, self.operation = revision, dict(self.selections.at(self.watch, revision)), 0

    def _unsent_up_to(self, last):
        incomplete = [self.revision] if self.unsent and self.revision <= last else []
        return incomplete + self.selections.between(self.watch, self.revision, last)

    def _on_event(self, event, revision, compacted):
        """Returns the rule that the event breaks and a description, or None."""
        key = event.pair.key
        change = self.unsent.pop(key, None) if revision == self.revision else None
        if not change:
            if revision < self.first or key not in self.selections.at(self.watch, revision):
                return Rule.SELECTED, f"{key} does not belong to the watch"
            if revision in self.skipped_revisions:
                return Rule.ORDERED, f"{key} arrived after revision {self.revision}"
            return Rule.UNIQUE, f"{key} arrived again"
        expected = change.event
        if event.pair != expected.pair or event.is_delete != expected.is_delete:
            return Rule.SELECTED, f"got {event!r:.200}, expected {expected!r:.200}"
        # Neither server promises an order among the keys of one delete.
        if change.operation < self.operation:
            return Rule.ORDERED, f"{key} arrived after a later operation of its transaction"
        self.operation = change.operation
        previous = expected.previous if self.watch.prev_kv else None
        if event.previous != previous and (event.previous or revision > compacted):
            rule = Rule.PREVIOUS if event.previous or self.has_had_events else Rule.FIRST_PREVIOUS
            return rule, f"{key} has the previous pair {event.previous!r:.150}, expected {previous!r:.150}"
        return None

    def _check_header(self, header, rule_if_ahead, rule_if_behind=Rule.HEADER_BEHIND):
        self.verdict.checked["headers"] += 1
        if header > self.selections.store.revision:
            self.report(rule_if_ahead, f"revision {header} of a header never existed")
        elif unsent := self._unsent_up_to(header):
            self.report(rule_if_ahead, f"revision {header} was announced before the events of {unsent[:5]}")
        elif again := self.selections.between(self.watch, header, self.revision - bool(self.unsent)):
            what = "from before the watch" if again[0] < self.first else "again"
            self.report(rule_if_behind, f"resuming after header {header} gets the events of {again[:5]} {what}")
