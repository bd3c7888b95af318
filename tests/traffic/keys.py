"""The keys of the workload."""

from tests.traffic.history import Keys, prefix

# Filled and then deleted in overlapping ranges. Transactions and leases write some of them too.
BULK = [b"d/%04d" % number for number in range(2816)]
# Each lease has a prefix below this one.
LEASED = prefix(b"l/")
# A transaction writes one of them, so a watch of one is idle most of the time.
QUIET = [b"q/%d" % number for number in range(8)]
# A transaction writes up to 100 of them.
BUSY = [b"t/%03d" % number for number in range(200)]
LARGE = [b"v/%02d" % number for number in range(30)]
UNWRITTEN = Keys(b"u")


def span(keys):
    """The range from the first to the last of some sorted keys."""
    return Keys(keys[0], keys[-1] + b"!")


def random_span(rng, keys, length_max):
    first = rng.randrange(len(keys))
    return span(keys[first:first + rng.randint(1, length_max)])
