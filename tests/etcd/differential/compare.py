"""Compares two transcripts field by field. Pure."""

import itertools
from dataclasses import dataclass

ABSENT = "absent"
SHOWN_CHARACTERS_MAX = 1000


@dataclass
class Difference:
    position: int
    label: str
    request: object
    field: str
    etcd: str
    chainfire: str

    def __str__(self):
        lines = [
            f"call {self.position}, {self.label}: {self.field}",
            f"    request:   {self.request}",
            f"    etcd:      {self.etcd}",
            f"    Chainfire: {self.chainfire}",
        ]
        return "\n".join(line[:SHOWN_CHARACTERS_MAX] for line in lines)


def fields(path, theirs, ours):
    """Yields (path, etcd's value, Chainfire's value) for each field that differs."""
    if theirs == ours:
        return
    if isinstance(theirs, dict) and isinstance(ours, dict):
        if not path and ("error" in theirs) != ("error" in ours):
            yield "error", theirs.get("error", "OK"), ours.get("error", "OK")
            return
        for name in theirs | ours:
            yield from fields(f"{path}.{name}".lstrip("."), theirs.get(name, ABSENT), ours.get(name, ABSENT))
    elif isinstance(theirs, list) and isinstance(ours, list):
        for index, pair in enumerate(itertools.zip_longest(theirs, ours, fillvalue=ABSENT)):
            yield from fields(f"{path}.{index}", *pair)
    else:
        yield path, str(theirs), str(ours)


def differences(etcd, chainfire):
    """Ends where the transcripts no longer hold the same calls."""
    pairs = itertools.zip_longest(etcd, chainfire, fillvalue=("the end", None, None))
    for position, ((label, request, theirs), (our_label, _, ours)) in enumerate(pairs):
        if label != our_label:
            yield Difference(position, label, request, "the call itself", label, our_label)
            return
        for field in fields("", theirs, ours):
            yield Difference(position, label, request, *field)
