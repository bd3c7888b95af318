"""Waiting for a condition, and checking that one lasts."""

import threading
import time
from collections.abc import Callable
from typing import TypeVar

from tests.harness.checks import CheckError, ExitedError, expect

T = TypeVar("T")

# Generous, because a deadline only decides how soon a failure is reported.
TIMEOUT_S = 120
POLL_INTERVAL_MIN_S = 0.02
POLL_INTERVAL_MAX_S = 0.2

# Ends the waits of every thread. Ctrl-C reaches only the main thread.
interrupted = threading.Event()


def wait_for(
    subject: str,
    condition: Callable[[], T | None],
    timeout_s: float = TIMEOUT_S,
    *,
    interval_s: float | None = None,
) -> T:
    """Return the condition's first true value. A CheckError in the condition counts as false.

    Unless `interval_s` is given, polls become rarer as time passes: a short wait ends promptly, and a
    long one costs little.
    """
    start = time.monotonic()
    while True:
        cause = ""
        try:
            if value := condition():
                return value
        except ExitedError:
            raise
        except CheckError as error:
            cause = f": {error}"
        elapsed_s = time.monotonic() - start
        expect(elapsed_s < timeout_s, f"waited {timeout_s} s for {subject}{cause}")
        pause_s = min(max(elapsed_s / 4, POLL_INTERVAL_MIN_S), POLL_INTERVAL_MAX_S)
        if interrupted.wait(pause_s if interval_s is None else interval_s):
            raise InterruptedError


def expect_throughout(duration_s: float, condition: Callable[[], object], failure: str) -> None:
    deadline = time.monotonic() + duration_s
    while time.monotonic() < deadline:
        expect(condition(), failure)
        time.sleep(POLL_INTERVAL_MAX_S)
