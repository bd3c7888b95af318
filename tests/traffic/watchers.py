"""Clients that watch. Each has one stream at a time, and resumes its watches on the next when that ends."""

import contextlib
import itertools
import time
from dataclasses import dataclass

from tests.harness.waiting import TIMEOUT_S
from tests.traffic import keys
from tests.traffic.history import (
    ALL_KEYS,
    WHOLE_STREAM,
    Cancel,
    Create,
    GaveUp,
    Keys,
    RequestProgress,
    Watch,
    prefix,
)
from tests.traffic.protocols.stream import BrokenError
from tests.traffic.recorder import RETRY_PAUSE_S

PROGRESS_INTERVAL_MS = 100
# Chainfire looks at an idle stream four times in each interval. Requests are timed to meet that timer.
SILENCE_S = (PROGRESS_INTERVAL_MS / 4 * 0.88 / 1000, PROGRESS_INTERVAL_MS / 4 * 1.04 / 1000)
WATCHES_PER_STREAM_MAX = 4


@dataclass
class Position:
    """`reached` counts events and progress notifications, and `header` all headers. Both are None at first."""

    watch: Watch
    reached: int | None = None
    header: int | None = None


class Watcher:
    def __init__(self, recorder, rng, watches, *, trusts_headers=False):
        self.recorder, self.rng, self.trusts_headers = recorder, rng, trusts_headers
        self.ids = itertools.count(1)
        self.positions = {next(self.ids): Position(watch) for watch in watches}
        self.stream, self.entries = None, []

    def connect(self):
        """Opens a stream, and creates each watch again after the last revision that it received."""
        self.stream = self.recorder.protocol.open_stream(self.rng.choice(self.recorder.members), self.rng)
        self.entries = []
        self.recorder.history.streams.append(self.entries)
        # etcd's gateway may drop all but the first message of a request.
        kept = list(self.positions.values())[:None if self.stream.is_interactive else 1]
        self.positions = {}
        revisions = (it.header if self.trusts_headers else it.reached for it in kept)
        resumed = (it.watch._replace(start=at + 1) if at else it.watch for it, at in zip(kept, revisions, strict=True))
        self.send(*map(self.create, resumed))

    def close(self):
        """Ends the stream. The next `receive` opens another."""
        if self.stream:
            self.stream.close()
            self.stream = None

    def create(self, watch):
        watch = watch._replace(
            fragments=watch.fragments or self.stream.always_has_fragments,
            notify=watch.notify or not self.stream.is_interactive,
        )
        request = Create(next(self.ids), watch, time.monotonic())
        self.positions[request.id] = Position(watch)
        return request

    def cancel(self, id):
        del self.positions[id]
        return Cancel(id)

    def send(self, *requests):
        self.entries += requests
        self.stream.send(requests)

    def receive(self):
        """Handles one response. Returns False if the stream was silent instead."""
        self.recorder.pause()
        try:
            if not self.stream:
                self.connect()
            response = self.stream.receive(self.rng.uniform(*SILENCE_S))
        except BrokenError:
            self.close()
            self.recorder.pause(RETRY_PAUSE_S)
            return True
        if response:
            self.entries.append(response)
            for id in list(self.positions) if response.id == WHOLE_STREAM else {response.id} & self.positions.keys():
                self._follow(id, response)
        return bool(response)

    def _follow(self, id, response):
        position = self.positions[id]
        if response.canceled:
            # As Go's client does. etcd answers no progress request while the stream has a compacted watch.
            request = self.cancel(id)
            if self.stream.is_interactive:
                self.send(request)
        elif response.created:
            position.reached = position.header = (position.watch.start or response.header + 1) - 1
        elif position.reached is not None and not response.is_part:
            reached = response.events[-1].pair.mod_revision if response.events else response.header
            position.reached = max(position.reached, reached)
            position.header = max(position.header, response.header)

    def catch_up(self, revision):
        """Waits until each watch that can tell has reached the revision."""
        deadline, next_request = time.monotonic() + TIMEOUT_S, 0
        while self.positions:
            self.receive()
            if not self.stream:
                continue
            late = [
                id for id, it in self.positions.items()
                if (it.reached or 0) < revision and (it.watch.notify or self.stream.has_stream_progress)
            ]
            if time.monotonic() > deadline:
                self.entries += [GaveUp(id, revision) for id in late]
            if not late or time.monotonic() > deadline:
                return
            if self.stream.is_interactive and time.monotonic() > next_request:
                # A watch that has not begun would keep the others from getting a progress response.
                future = [id for id, it in self.positions.items() if it.watch.start > revision]
                self.send(*map(self.cancel, future), RequestProgress())
                next_request = time.monotonic() + PROGRESS_INTERVAL_MS / 1000

    def run(self, actions, calls_per_action):
        """Acts in step with the writers, so that a slow machine does no more work than a fast one."""
        recorder = self.recorder
        with contextlib.closing(self):
            for done in range(actions):
                patience = self.rng.randint(1, 20)
                while True:
                    patience = patience - 1 if self.receive() else 0
                    is_due = recorder.writes_ended.is_set() or len(recorder.history.calls) > done * calls_per_action
                    if self.stream and is_due and patience <= 0:
                        break
                self.act()
            while not recorder.writes_ended.is_set():
                self.receive()
            self.catch_up(recorder.revision)


class Witness(Watcher):
    """Sees every revision, because compaction waits for it. The model needs that to resolve unknown outcomes."""

    def __init__(self, recorder, rng):
        super().__init__(recorder, rng, [Watch(ALL_KEYS, start=2, notify=True)])
        recorder.holds[self] = 1

    def _follow(self, id, response):
        super()._follow(id, response)
        if response.events and not response.is_part:
            self.recorder.holds[self] = response.events[-1].pair.mod_revision


class Follower(Watcher):
    """Stays in sync with the keys of the transactions, and so receives each revision while it is dispatched."""

    def __init__(self, recorder, rng):
        watch = Watch(prefix(b"t/"), notify=rng.random() < 0.5)
        super().__init__(recorder, rng, [watch] * rng.choice((1, 1, 1, 2)), trusts_headers=True)


class Prober(Watcher):
    """Has an idle stream. It creates a watch and asks for progress in the same moment."""

    def __init__(self, recorder, rng):
        super().__init__(recorder, rng, [Watch(keys.UNWRITTEN, notify=True)])

    def act(self):
        if not self.stream.is_interactive:
            self.close()
            return
        recorder, rng = self.recorder, self.rng
        start = 0 if rng.random() < 0.2 else max(recorder.compacted + 1, recorder.revision - 60)
        cancels = [self.cancel(id) for id in list(self.positions)[1:]]
        self.send(*cancels, self.create(Watch(Keys(rng.choice(keys.QUIET)), start, notify=True)), RequestProgress())


class Wanderer(Watcher):
    """Creates and cancels watches of every kind, asks for progress, falls behind, and reconnects."""

    def __init__(self, recorder, rng):
        super().__init__(recorder, rng, [random_watch(recorder, rng)], trusts_headers=rng.random() < 0.5)

    def act(self):
        rng, draw = self.rng, self.rng.random()
        if draw < 0.1:
            self.recorder.pause(rng.uniform(0.1, 0.5))
        elif draw < 0.2:
            self.catch_up(self.recorder.revision)
        elif draw < 0.35 or not self.stream.is_interactive:
            self.close()
            self.positions = {next(self.ids): Position(random_watch(self.recorder, rng))} | self.positions
        elif draw < 0.5:
            self.send(RequestProgress())
        else:
            surplus = rng.sample(list(self.positions), max(0, len(self.positions) + 1 - WATCHES_PER_STREAM_MAX))
            requests = [*map(self.cancel, surplus), self.create(self._next_watch()), RequestProgress()]
            self.send(*requests[:rng.choice((-1, None))])

    def _next_watch(self):
        watch = random_watch(self.recorder, self.rng)
        # Equal watches of one stream share their events in Chainfire.
        if self.positions and self.rng.random() < 0.25:
            return self.rng.choice(list(self.positions.values())).watch._replace(start=watch.start)
        return watch

    def connect(self):
        self.positions = self.positions or {0: Position(random_watch(self.recorder, self.rng))}
        super().connect()


def random_watch(recorder, rng):
    ranges = [
        Keys(rng.choice(keys.BUSY)), Keys(rng.choice(keys.BULK)), Keys(rng.choice(keys.LARGE)),
        keys.random_span(rng, keys.BUSY, 50), keys.random_span(rng, keys.BULK, 1500),
        Keys(rng.choice(keys.BULK), rng.choice(keys.BUSY)),
        prefix(b"d/"), prefix(b"q/"), prefix(b"t/"), prefix(b"v/"), keys.LEASED, ALL_KEYS,
    ]
    now, compacted = recorder.revision, recorder.compacted
    starts = [0, 0, 0, now, now + 1, now + rng.randint(2, 10), now + rng.randint(10, 40)]
    starts += [max(1, it) for it in (now - rng.randint(1, 5), now - rng.randint(5, 40), compacted, compacted - 1)]
    filtered = rng.random()
    return Watch(
        rng.choice(ranges), rng.choice(starts), no_puts=filtered < 0.2, no_deletes=filtered > 0.8,
        prev_kv=rng.random() < 0.4, notify=rng.random() < 0.6, fragments=rng.random() < 0.5,
    )
