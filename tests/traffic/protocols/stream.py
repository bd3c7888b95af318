"""The client's end of a watch stream."""

import contextlib
import queue
import threading

# Few, so that a client that does not read holds the server back.
BUFFERED_RESPONSES_MAX = 2


class BrokenError(Exception):
    """The stream could not be opened, or has ended."""


class Stream:
    """A subclass has `send(requests)`, `_responses()`, which ends when the connection does, and `_disconnect()`."""

    # Whether it takes requests after its first one.
    is_interactive = True
    # Whether a progress request gets one response for all watches.
    has_stream_progress = True
    # Whether any revision may arrive in parts.
    always_has_fragments = False

    def __init__(self):
        self._buffer, self._reader = queue.Queue(BUFFERED_RESPONSES_MAX), None

    def _read(self):
        end = BrokenError()
        try:
            for response in self._responses():
                self._buffer.put(response)
        except Exception as error:  # noqa: BLE001 - raised again by `receive`
            end = error
        self._buffer.put(end)

    def receive(self, timeout_s):
        """Returns None if nothing arrives in time."""
        if not self._reader:
            self._reader = threading.Thread(target=self._read, daemon=True)
            self._reader.start()
        try:
            response = self._buffer.get(timeout=timeout_s)
        except queue.Empty:
            return None
        if isinstance(response, Exception):
            raise response
        return response

    def close(self):
        self._disconnect()
        while self._reader and self._reader.is_alive():
            with contextlib.suppress(queue.Empty):
                self._buffer.get(timeout=0.002)
