"""A seeded generator that gives a store a past, through etcd's API.

The requests depend only on the seed, the size and what the store holds. So etcd and Chainfire end
with the same keys and revisions.
"""

import random

from tests.harness.checks import expect
from tests.takeover.client import ALL

# etcd's defaults allow 128 operations and 1.5 MiB.
TXN_OPERATIONS_MAX, TXN_BYTES_MAX = 128, 1_400_000
# The sizes of values, as multiples of their mean.
SIZE_FACTORS = (0, 1 / 16, 7 / 16, 1, 1, 1.5, 3)
# Chainfire deletes more than 1,024 keys in steps.
LARGE_DELETE_KEYS = 1100
LONGEST_KEY = b"odd/".ljust(1974, b"k")
ODD_KEYS = (b"\0", b"\0\0", b"odd/\0", b"odd/\xff", LONGEST_KEY[:-1], LONGEST_KEY, b"\xff\xff")
LARGE_KEY = b"large/kept"
# No lease expires during a test.
TTL_MIN_S = 100_000
ERAS = 3

PASSWORDS = {"root": "secret", "ann": "changed", "app@example.org": "päss word", "idle": "p" * 72}
READ, WRITE, READ_WRITE = range(3)


def prefix(key):
    return {"key": key, "range_end": key[:-1] + bytes([key[-1] + 1])}


def spread_key(number):
    """Keys of several lengths under many prefixes, in the order of their numbers."""
    return b"aged/%05d/%08d" % (number // 300, number) + b"-object" * (number % 7)


class Past:
    """Writes about `keys` live keys, whose values have `value_bytes` on average.

    `key_of` names the key with a number, and must keep their order.
    """

    def __init__(self, client, seed, keys, value_bytes, key_of=spread_key):
        self.client, self.random = client, random.Random(seed)
        self.keys, self.value_bytes, self.key_of = keys, value_bytes, key_of
        self.batch = max(1, min(TXN_OPERATIONS_MAX, int(TXN_BYTES_MAX // (max(SIZE_FACTORS) * value_bytes + 100))))
        leases = client.call("LeaseLeases").get("leases", [])
        self.leases = sorted(it["ID"] for it in leases)
        # Of the last write that was acknowledged.
        self.revision = client.call("Range", key=b"any")["header"]["revision"]

    def write(self):
        """Fill an empty store. Keys of every age stay, and so does some history after the last compaction."""
        for era in range(ERAS):
            # Each era adds keys between those of the earlier ones.
            self.put_all(self.key_of(it) for it in range(era, self.keys, ERAS))
            self.put(b"large/%d" % era, TXN_BYTES_MAX // (era + 1))
            self.change(self.keys // 12)
            self.delete(**prefix(b"large/%d" % (era - 1))) if era else self.put(LARGE_KEY, TXN_BYTES_MAX)
            self.compact(self.revision)
        self.client.call("Defragment")
        self.go_on(self.keys // 12)

    def go_on(self, updates=150):
        """Make every kind of change, compact in the middle of them, and end with a small transaction."""
        self.change(updates // 2)
        middle = self.revision
        self.change(updates // 2)
        self.delete_many()
        self.compact(middle)
        self.transact([{"put": {"key": b"last", "value": b"%d" % self.revision}}, {"del": {"key": ODD_KEYS[2]}}])

    def change(self, updates):
        draw = self.random
        for _ in range(3):
            self.grant()
        for first in range(0, updates, self.batch):
            self.update(draw.sample(range(self.keys), min(self.batch, updates - first, self.keys)))
        first = draw.randrange(self.keys)
        self.delete(key=self.key_of(first), range_end=self.key_of(first + 20))
        self.put_all(self.key_of(it) for it in range(first, min(first + 20, self.keys), 2))
        # A few keys have many versions, and are deleted and created again.
        for _ in range(25):
            key = draw.choice([b"hot/a", b"hot/a", b"hot/b", *draw.sample(ODD_KEYS, 2)])
            self.put(key, draw.randrange(300)) if draw.randrange(6) else self.delete(key=key)
        self.revoke(draw.choice(self.leases))
        self.transact([{"put": {"key": ODD_KEYS[2]}}, {"del": {"key": b"hot/b"}}])

    def update(self, numbers):
        """One transaction that updates, deletes and creates keys."""
        keys = map(self.key_of, numbers)
        self.transact([{"put": self.pair(key)} if self.random.randrange(6) else {"del": {"key": key}} for key in keys])

    def delete_many(self):
        """Delete many keys at one revision, as a range or with their lease."""
        lease = self.grant()
        for first in range(0, LARGE_DELETE_KEYS, TXN_OPERATIONS_MAX):
            numbers = range(first, min(first + TXN_OPERATIONS_MAX, LARGE_DELETE_KEYS))
            self.transact([{"put": {"key": b"many/%d" % it, "lease": lease}} for it in numbers])
        self.delete(**prefix(b"many/")) if self.random.randrange(2) else self.revoke(lease)
        self.put(b"many/7", 10)

    def pair(self, key, size=None):
        draw = self.random
        size = int(draw.choice(SIZE_FACTORS) * self.value_bytes) if size is None else size
        lease = draw.choice(self.leases) if self.leases and size < TXN_BYTES_MAX and not draw.randrange(20) else 0
        return {"key": key, "value": draw.randbytes(size), "lease": lease}

    def put_all(self, keys):
        keys = list(keys)
        for first in range(0, len(keys), self.batch):
            self.transact([{"put": self.pair(key)} for key in keys[first : first + self.batch]])

    def put(self, key, size):
        self.call("Put", **self.pair(key, size))

    def delete(self, **keys):
        self.call("DeleteRange", **keys)

    def transact(self, operations):
        self.call("Txn", success=operations)

    def grant(self):
        lease = self.random.choice([-1, 1]) * self.random.randrange(1, 1 << 62)
        self.client.call("LeaseGrant", ID=lease, TTL=self.random.randrange(TTL_MIN_S, 2 * TTL_MIN_S))
        self.leases.append(lease)
        return lease

    def revoke(self, lease):
        self.leases.remove(lease)
        self.call("LeaseRevoke", ID=lease)

    def compact(self, revision):
        self.client.call("Compact", revision=revision, physical=True)

    def call(self, method, **request):
        revision = self.client.call(method, **request)["header"]["revision"]
        expect(self.revision <= revision, f"{method} returned revision {revision} after {self.revision}")
        self.revision = revision


def count_keys(client):
    return client.call("Range", **ALL, count_only=True).get("count", 0)


def add_accounts(client):
    """Users and roles that were changed and removed too. Enables authentication."""
    for role in ("root", "reader", "app", "unused", "removed"):
        client.call("RoleAdd", name=role)
    for role, kind, keys in (
        ("reader", READ, prefix(b"aged/")), ("reader", READ, prefix(b"/registry/")), ("reader", READ, prefix(b"hot/")),
        ("app", READ, prefix(b"hot/")), ("app", READ_WRITE, prefix(b"hot/")), ("app", WRITE, {"key": b"odd/absent"}),
        ("app", READ, {"key": b"\xff", "range_end": b"\0"}), ("removed", READ_WRITE, ALL),
    ):  # fmt: skip
        client.call("RoleGrantPermission", name=role, perm={"permType": kind, **keys})
    client.call("RoleRevokePermission", role="reader", **prefix(b"hot/"))
    for user, password in (PASSWORDS | {"ann": "outdated", "former": "former"}).items():
        client.call("UserAdd", name=user, password=password)
    client.call("UserAdd", name="system:node:a", options={"no_password": True})
    for user, roles in {
        "root": ["root"], "ann": ["reader", "removed", "app"], "app@example.org": ["app", "reader"],
        "system:node:a": ["reader"], "former": ["root"],
    }.items():  # fmt: skip
        for role in roles:
            client.call("UserGrantRole", user=user, role=role)
    client.call("UserRevokeRole", name="ann", role="app")
    client.call("UserChangePassword", name="ann", password=PASSWORDS["ann"])
    client.call("RoleDelete", role="removed")
    client.call("UserDelete", name="former")
    client.call("AuthEnable")
