"""A record of the requests that a store acknowledged."""

import itertools
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Generic, TypeVar

from tests.harness.checks import CheckError
from tests.harness.waiting import wait_for

T = TypeVar("T")


@dataclass(frozen=True)
class Acknowledgement(Generic[T]):
    """The times are those of `time.monotonic`."""

    began: float
    ended: float
    result: T


class History(Generic[T]):
    """Any thread may record. A failed write has an unknown outcome: it may have been applied."""

    def __init__(self) -> None:
        self.acknowledged: list[Acknowledgement[T]] = []
        self.failures: list[CheckError] = []

    def record(self, request: Callable[[], T]) -> bool:
        """Send a request, which fails by raising CheckError. Return whether it was acknowledged."""
        began = time.monotonic()
        try:
            result = request()
        except CheckError as error:
            self.failures.append(error)
            return False
        self.acknowledged.append(Acknowledgement(began, time.monotonic(), result))
        return True

    def results(self) -> list[T]:
        return [it.result for it in self.acknowledged]

    def times(self) -> list[float]:
        return sorted(it.ended for it in self.acknowledged)

    def wait_progress(self, count: int = 20) -> None:
        wait_progress([self], count)

    def summary(self) -> str:
        return f"{len(self.acknowledged)} writes acknowledged, {len(self.failures)} failed"


def wait_progress(histories: Iterable[History[T]], count: int) -> None:
    """Wait for `count` more acknowledgements in each history."""
    targets = [(it, len(it.acknowledged) + count) for it in histories]
    wait_for(
        f"{count} more acknowledgements",
        lambda: all(len(it.acknowledged) >= target for it, target in targets),
    )


def pauses_s(times: Iterable[float], since: float = 0) -> list[float]:
    """The intervals between consecutive times that end after `since`."""
    pairs = itertools.pairwise(sorted(times))
    return [later - earlier for earlier, later in pairs if later > since]
