"""Assertions, and waiting for conditions."""

import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor

# Generous, because a deadline only decides how soon a failure is reported.
TIMEOUT_S = 120
POLL_INTERVAL_S = 0.2


class CheckError(Exception):
    """An expectation was not met, or a request or command failed."""


class NotApplicableError(Exception):
    """The step has no meaning with the given options."""


def expect(condition: object, failure: str) -> None:
    if not condition:
        raise CheckError(failure)


def expect_equal(actual: object, expected: object, subject: str) -> None:
    expect(actual == expected, f"{subject}: expected {expected!r:.300}, got {actual!r:.300}")


def wait_for(subject: str, condition: Callable, timeout_s: float = TIMEOUT_S):
    """Return the condition's first true value. A CheckError in the condition counts as false."""
    deadline = time.monotonic() + timeout_s
    while True:
        cause = ""
        try:
            if value := condition():
                return value
        except CheckError as error:
            cause = f": {error}"
        expect(time.monotonic() < deadline, f"waited {timeout_s} s for {subject}{cause}")
        time.sleep(POLL_INTERVAL_S)


def expect_throughout(duration_s: float, condition: Callable, failure: str) -> None:
    deadline = time.monotonic() + duration_s
    while time.monotonic() < deadline:
        expect(condition(), failure)
        time.sleep(POLL_INTERVAL_S)


def in_parallel(work: Callable, items: Iterable, threads: int = 16) -> list:
    with ThreadPoolExecutor(threads) as pool:
        return list(pool.map(work, items))
