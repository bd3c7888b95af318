"""The checker: a pure function from a recorded history to a verdict."""

from tests.traffic.model.calls import check_call
from tests.traffic.model.replay import replay
from tests.traffic.model.rules import Verdict
from tests.traffic.model.timeline import Timeline
from tests.traffic.model.watches import Selections, check_stream


def check(history):
    """The history must end with a reply at the last revision, and its watches must have seen every revision."""
    verdict, timeline = Verdict(), Timeline(history)
    if store := replay(history, timeline, verdict):
        for call in history.calls:
            check_call(call, store, timeline, verdict)
        selections = Selections(store)
        for number, entries in enumerate(history.streams):
            check_stream(f"stream {number}", entries, selections, timeline, verdict)
    return verdict
