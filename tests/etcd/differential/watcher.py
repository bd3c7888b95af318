"""A watch stream, reduced to what does not depend on timing.

A server may group revisions into responses as it likes, so events are recorded by watch and not by response. A
revision that is split between two responses, other than in fragments, is recorded as such.
"""

import contextlib
import queue
from collections import defaultdict

from tests.harness.waiting import wait_for

PROGRESS_ID = -1
# A server ignores a progress request while a watch is behind, so it is repeated.
PROGRESS_RETRY_SECONDS = 0.1


class Watcher:
    def __init__(self, client):
        self.client, self.stream = client, client.stream("Watch")
        self.received = defaultdict(list)
        self.last_whole_revision = {}

    def step(self, **wait):
        """Receives one response. Keeps its events, or returns it if it has none."""
        response = self.stream.receive(**wait)
        if "events" not in response:
            return response
        watch, events = response.get("watch_id", 0), response["events"]
        if events[0]["kv"]["mod_revision"] == self.last_whole_revision.get(watch):
            self.received[watch].append({"split": True})
        if not response.get("fragment"):
            self.last_whole_revision[watch] = events[-1]["kv"]["mod_revision"]
        self.received[watch] += events
        return None

    def until(self, is_awaited):
        """Returns the awaited response or the end of the stream. Other notices are kept with the events."""
        while True:
            if (response := self.step()) is None:
                continue
            if is_awaited(response) or "header" not in response:
                return response
            self._keep(response)

    def _keep(self, response):
        if response.get("watch_id") != PROGRESS_ID:
            self.received[response.get("watch_id", 0)].append(response)

    def create(self, case="", **request):
        self.stream.send(create=request)
        return self.client.note(f"Watch create {case}".strip(), self.until(lambda it: it.get("created")), request)

    def cancel(self, watch):
        self.stream.send(cancel={"watch_id": watch})
        self.client.note("Watch cancel", self.until(lambda it: it.get("canceled")), watch)

    def drain(self, case="", marker=b"marker"):
        """Records all events so far. It writes first, so that no watch starts after the current revision."""
        revision = self.client.call("Put", key=marker)["header"]["revision"]

        def progress():
            self.stream.send(progress={})
            with contextlib.suppress(queue.Empty):
                while True:
                    if (response := self.step(seconds=PROGRESS_RETRY_SECONDS)) is None:
                        continue
                    if response.get("watch_id") != PROGRESS_ID:
                        return response
                    if response["header"]["revision"] >= revision:
                        return response
            return None

        self.client.note(f"Watch progress {case}".strip(), wait_for("the watches to catch up", progress))
        self.record(case)

    def receive_after(self, revision):
        """Returns the next response. It skips the answers to progress requests that `drain` repeated at `revision`."""
        while True:
            response = self.stream.receive()
            if response.get("watch_id") != PROGRESS_ID or response["header"]["revision"] > revision:
                return response

    def record(self, case):
        self.client.note(f"Watch events {case}".strip(), dict(self.received))
        self.received.clear()
