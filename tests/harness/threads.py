"""Work on other threads. Its exceptions reach the caller."""

import contextlib
import threading
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

T = TypeVar("T")
R = TypeVar("R")


def in_parallel(work: Callable[[T], R], items: Iterable[T], threads: int = 16) -> list[R]:
    with ThreadPoolExecutor(threads) as pool:
        return list(pool.map(work, items))


@contextlib.contextmanager
def repeating(*actions: Callable[[], object], interval_s: float) -> Iterator[None]:
    """Repeat each action on its own thread during the block, with a pause before each call."""
    stopped = threading.Event()

    def repeat(action: Callable[[], object]) -> None:
        while not stopped.wait(interval_s):
            action()

    with ThreadPoolExecutor(len(actions)) as pool:
        loops = [pool.submit(repeat, action) for action in actions]
        try:
            yield
        finally:
            stopped.set()
            for loop in loops:
                loop.result()
