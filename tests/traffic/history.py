"""What the clients of a run sent and received, in terms that all three protocols share.

Times are readings of one monotonic clock. A start is read before a request is sent, and the time of a response after
it has arrived.
"""

import enum
from dataclasses import dataclass, field
from typing import NamedTuple


class Keys(NamedTuple):
    """One key, or the keys from `key` up to `end`, which is excluded."""

    key: bytes
    end: bytes = b""

    def contains(self, key):
        return self.key <= key < self.end if self.end else key == self.key


def prefix(key):
    return Keys(key, key[:-1] + bytes([key[-1] + 1]))


ALL_KEYS = Keys(b"a", b"z")


class Pair(NamedTuple):
    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int


class Event(NamedTuple):
    is_delete: bool
    pair: Pair
    previous: Pair | None = None


@dataclass(frozen=True)
class Put:
    key: bytes
    value: bytes
    lease: int = 0
    prev_kv: bool = False


@dataclass(frozen=True)
class Delete:
    keys: Keys
    prev_kv: bool = False


@dataclass(frozen=True)
class Get:
    keys: Keys
    revision: int = 0
    limit: int = 0
    serializable: bool = False


@dataclass(frozen=True)
class Txn:
    """`guard` is a key and a revision. The transaction succeeds if the key was last modified before that."""

    success: tuple
    failure: tuple = ()
    guard: tuple[bytes, int] | None = None


@dataclass(frozen=True)
class Grant:
    lease: int
    ttl_s: int


@dataclass(frozen=True)
class Revoke:
    lease: int


@dataclass(frozen=True)
class Compact:
    revision: int


class Result(NamedTuple):
    """The number of keys that an operation found or deleted, and the pairs or previous pairs that it returned."""

    count: int = 0
    pairs: tuple = ()
    more: bool = False


class Reply(NamedTuple):
    revision: int
    results: tuple = ()
    succeeded: bool = True


class Cause(enum.Enum):
    UNKNOWN = "the request may have been applied, or may be applied later"
    NOT_APPLIED = "the cluster could not serve the request"
    COMPACTED = "the revision is compacted"
    NO_LEASE = "the lease does not exist"
    UNEXPECTED = "the workload gives no cause for this error"


class Failure(NamedTuple):
    cause: Cause
    text: str = ""


class Call(NamedTuple):
    request: Put | Delete | Get | Txn | Grant | Revoke | Compact
    outcome: Reply | Failure
    started: float
    ended: float


class Watch(NamedTuple):
    """A start of 0 means after the current revision. `notify` asks for periodic progress notifications."""

    keys: Keys
    start: int = 0
    prev_kv: bool = False
    no_puts: bool = False
    no_deletes: bool = False
    notify: bool = False
    fragments: bool = False


@dataclass(frozen=True)
class Create:
    id: int
    watch: Watch
    time: float


@dataclass(frozen=True)
class Cancel:
    id: int


@dataclass(frozen=True)
class RequestProgress:
    pass


@dataclass(frozen=True)
class GaveUp:
    """The client waited in vain for a watch to reach a revision."""

    id: int
    revision: int


WHOLE_STREAM = -1


@dataclass(frozen=True)
class Response:
    """A message of a watch stream. A part continues in the next one, and may have no header revision of its own."""

    id: int
    header: int | None
    time: float
    events: tuple = ()
    is_part: bool = False
    created: bool = False
    canceled: bool = False
    compact_revision: int = 0
    reason: str = ""

    @property
    def is_progress(self):
        return not (self.events or self.created or self.canceled)


@dataclass
class History:
    """Each stream is a list of its requests and responses, in the order in which the client saw them."""

    calls: list[Call] = field(default_factory=list)
    streams: list[list] = field(default_factory=list)
