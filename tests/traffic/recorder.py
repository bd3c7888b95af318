"""What the clients of one run share: the history, and how far the store has got."""

import threading
import time

from tests.harness.checks import expect
from tests.harness.waiting import TIMEOUT_S
from tests.traffic.history import Call, Cause, Failure, History, Reply

RETRY_PAUSE_S = 0.1
RUN_MAX_S = 1200


class Recorder:
    def __init__(self, protocol, members):
        self.protocol, self.members, self.history = protocol, members, History()
        # The highest revision of a reply, and that of the last compaction.
        self.revision, self.compacted = 1, 0
        # For each client that must not lose its history, the highest revision that may be compacted.
        self.holds = {}
        self.writes_ended, self.aborted = threading.Event(), threading.Event()
        self._lock, self._deadline = threading.Lock(), time.monotonic() + RUN_MAX_S

    def pause(self, seconds=0):
        """Every loop of a client calls this, so that all end when the run does."""
        if self.aborted.wait(seconds):
            raise InterruptedError
        expect(time.monotonic() < self._deadline, f"the run took more than {RUN_MAX_S} s")

    def call(self, request, member):
        self.pause()
        started = time.monotonic()
        outcome = self.protocol.call(member, request)
        with self._lock:
            self.history.calls.append(Call(request, outcome, started, time.monotonic()))
            if isinstance(outcome, Reply):
                self.revision = max(self.revision, outcome.revision)
        return outcome

    def insist(self, new_request, rng):
        """Sends requests to random members until one has a definite outcome. Each attempt is a call of its own."""
        deadline = time.monotonic() + 2 * TIMEOUT_S
        while True:
            outcome = self.call(new_request(), rng.choice(self.members))
            if not isinstance(outcome, Failure) or outcome.cause not in (Cause.UNKNOWN, Cause.NOT_APPLIED):
                return outcome
            expect(time.monotonic() < deadline, f"no member serves a request: {outcome}")
            self.pause(RETRY_PAUSE_S)
