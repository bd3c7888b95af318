"""Random requests over a few keys, so that they collide."""

# At most 12: etcd's sort is stable only up to that length, and ties would fall anywhere.
KEYS = [b"\0", b"a", b"a\0", b"a/1", b"a/2", b"ab", b"b", b"b/1", b"c", b"\xff", b"\xff\xff"]
LEASES = [1, 2, -3]
INT64_MAX = 2**63 - 1
COMPARED = ["version", "create_revision", "mod_revision", "value", "lease"]


def flatten(operations):
    for operation in operations:
        if nested := operation.get("txn"):
            yield from flatten(nested["success"] + nested["failure"])
        else:
            yield operation


def hides_duplicate(operations):
    """Whether a put may lie under a delete where etcd does not look: in an open range, or in a nested transaction."""
    is_nested, flat = any("txn" in it for it in operations), list(flatten(operations))
    puts = [it["put"]["key"] for it in flat if "put" in it]
    for delete in (it["del"] for it in flat if "del" in it):
        end = delete.get("range_end") or delete["key"] + b"\0"
        if any(delete["key"] <= key and (end == b"\0" or (is_nested and key < end)) for key in puts):
            return True
    return False


class Generator:
    """`revision` is the latest that a response has named.

    It avoids the intended differences that would make the two stores diverge. The edge cases cover those.
    """

    def __init__(self, random, is_root=True):
        self.random, self.revision, self.is_root = random, 1, is_root

    def pick(self, *choices):
        return self.random.choice(choices)

    def some(self, chance, **fields):
        return {name: value for name, value in fields.items() if self.random.random() < chance}

    def any_revision(self):
        recent = self.revision - self.random.randrange(20)
        return self.pick(0, -1, 1, recent, recent, recent, recent, self.revision, self.revision + 2, INT64_MAX)

    def key(self):
        return b"" if self.random.random() < 0.01 else self.pick(*KEYS)

    def value(self):
        return self.pick(b"", b"x", b"y", b"xy", b"\0\xff")

    def span(self, chance=0.5):
        key, end = self.key(), self.pick(b"\0", b"\0", self.key(), self.key())
        if not self.is_root and end <= key:
            end = b"\0"
        return {"key": key, **self.some(chance if end else 0, range_end=end)}

    def range(self):
        bounds = {name: self.any_revision() for name in ("min_mod", "max_mod", "min_create", "max_create")}
        request = {
            **self.span(0.8),
            **self.some(0.3, limit=self.pick(-1, 1, 2, 3, INT64_MAX), revision=self.any_revision()),
            **self.some(0.4, sort_order=self.pick(1, 2), sort_target=self.pick(1, 2, 3, 4)),
            **self.some(0.12, serializable=True, keys_only=True, count_only=True, **bounds),
        }
        if "limit" in request and "sort_target" in request:
            request.setdefault("sort_order", 1)
        return request

    def put(self):
        return {
            "key": self.key(),
            **self.some(0.7, value=self.value(), prev_kv=True),
            **self.some(0.15, lease=self.pick(*LEASES)),
            **self.some(0.06 * self.is_root, ignore_value=True, ignore_lease=True),
        }

    def delete(self):
        return {**self.span(0.2), **self.some(0.5, prev_kv=True)}

    def compare(self):
        target = self.random.randrange(len(COMPARED))
        operands = [self.pick(-1, 0, 1, 2), self.any_revision(), self.any_revision(), self.value(), self.pick(0, *LEASES)]
        # Now and then the operand is not the target's, or is missing.
        given = target if self.random.random() < 0.9 else self.random.randrange(len(COMPARED))
        operand = self.some(0.95, **{COMPARED[given]: operands[given]})
        return {"result": self.random.randrange(4), "target": target, **self.span(0.25), **operand}

    def operation(self, depth):
        kind = self.pick("range", "range", "put", "put", "del", *(["txn"] if depth < 2 else []))
        makers = {"range": self.range, "put": self.put, "del": self.delete, "txn": lambda: self.txn(depth + 1)}
        request = makers[kind]()
        if request.get("revision", 0) < 0:
            del request["revision"]
        return {kind: request}

    def branch(self, depth):
        while True:
            operations = [self.operation(depth) for _ in range(self.random.randrange(4))]
            if not hides_duplicate(operations):
                return operations

    def txn(self, depth=0):
        return {
            "compare": [self.compare() for _ in range(self.pick(0, 1, 1, 2))],
            "success": self.branch(depth),
            "failure": self.branch(depth),
        }

    def call(self, client, compacts=True, granter=None):
        """Makes one random call of KV or Lease. Leases are granted by `granter`, if there is one."""
        choices = [
            (25, "Put", self.put),
            (25, "Range", self.range),
            (6, "DeleteRange", self.delete),
            (35, "Txn", self.txn),
            (4, "LeaseGrant", lambda: {"ID": self.pick(*LEASES), "TTL": 36000}),
            (1, "LeaseRevoke", lambda: {"ID": self.pick(*LEASES)}),
            (2, "LeaseTimeToLive", lambda: {"ID": self.pick(*LEASES), "keys": self.pick(False, True)}),
            (1, "LeaseLeases", dict),
            (int(compacts), "Compact", lambda: {"revision": self.any_revision(), "physical": True}),
        ]
        _, method, make = self.random.choices(choices, [weight for weight, *_ in choices])[0]
        caller = granter if granter and method == "LeaseGrant" else client
        request = make()
        # An intended difference, which is known by this label.
        case = "at 0" if method == "Compact" and request["revision"] == 0 else ""
        response = caller.call(method, case, **request)
        self.revision = response.get("header", {}).get("revision", self.revision)
