"""Assertions."""

from collections.abc import Callable


class CheckError(Exception):
    """An expectation was not met, or a request or command failed."""


class ExitedError(CheckError):
    """A server has exited, so waiting for it is pointless."""


class NotApplicableError(Exception):
    """The step has no meaning with the given options."""


def expect(condition: object, failure: object) -> None:
    if not condition:
        raise CheckError(failure)


def expect_equal(actual: object, expected: object, subject: str) -> None:
    expect(actual == expected, f"{subject}: expected {expected!r:.300}, got {actual!r:.300}")


def refused(action: Callable[..., object], *arguments: object, saying: str = "") -> str:
    """Return the error of an action that must fail."""
    try:
        action(*arguments)
    except CheckError as error:
        expect(saying in str(error), f"refused for another reason: {error}")
        return str(error)
    raise CheckError(f"not refused: {arguments}")
