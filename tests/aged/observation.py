"""All that a client can observe of a store, and what remains of it when a procedure drops a part."""

import copy
import dataclasses
import itertools

from tests.aged.past import LARGE_DELETE_KEYS, PASSWORDS
from tests.aged.records import (
    CompactedError,
    current_revision,
    read_events,
    read_pairs,
    replay,
)
from tests.harness.checks import CheckError, expect, expect_equal, refused

# The generator gives the roles different permissions for these keys, and never creates them.
PROBES = (b"aged/absent", b"/registry/absent", b"hot/absent", b"odd/absent", b"\xff/absent", b"absent")
LOGINS = (*PASSWORDS.items(), ("ann", "outdated"), ("former", "former"))


@dataclasses.dataclass(frozen=True)
class Observation:
    revision: int
    # 0 if the store was never compacted.
    compacted: int
    # By key, at the current revision and at the compacted one.
    pairs: dict
    oldest_pairs: dict
    # From the compacted revision on.
    events: list
    # The granted TTL by ID. The keys of each lease are those of `pairs`.
    leases: dict
    users: dict
    roles: dict
    is_auth_enabled: bool
    # By name and password: the error of the login, or the outcome of each probe.
    logins: dict
    alarms: list

    def pairs_at(self, revision):
        return replay(self.oldest_pairs, (it for it in self.events if self.compacted < it.revision <= revision))

    def compacted_at(self, revision):
        """The events of that revision stay, but the pairs before them are gone."""
        events = [it._replace(previous=None) if it.revision == revision else it for it in self.events if it.revision >= revision]
        return dataclasses.replace(self, compacted=revision, oldest_pairs=self.pairs_at(revision), events=events)

    def without_history(self):
        return self.compacted_at(self.revision)

    def bumped(self, amount):
        return dataclasses.replace(self, revision=self.revision + amount).without_history()

    def with_large_deletes_sorted(self):
        """As in etcd. In Chainfire, a key that is put again during a large delete comes earlier in it (ADR 0015)."""
        events = []
        for _, group in itertools.groupby(self.events, key=lambda it: it.revision):
            group = list(group)
            events += sorted(group) if len(group) >= LARGE_DELETE_KEYS and all(it.is_delete for it in group) else group
        return dataclasses.replace(self, events=events)

    def values(self):
        """What a copy with new revisions keeps of each key."""
        return {key: (it.value, it.lease) for key, it in self.pairs.items()}

    def summary(self):
        size = sum(len(it.key) + it.value[0] for it in self.pairs.values())
        return f"{len(self.pairs)} keys, {size / 1e6:.0f} MB, revisions {self.compacted} to {self.revision}"


def observe(client):
    """Read a store that nobody writes, as root. Its reads, events and leases must agree with each other."""
    revision, compacted = current_revision(client), 0
    try:
        events = read_events(client, 1, revision)
    except CompactedError as error:
        compacted = error.revision
        events = read_events(client, compacted, revision)
    pairs = read_pairs(client, 0)
    found = Observation(
        revision=revision,
        compacted=compacted,
        pairs=pairs,
        oldest_pairs=read_pairs(client, max(compacted, 1)),
        events=events,
        leases=read_leases(client, pairs),
        users={it: client.call("UserGet", name=it).get("roles", []) for it in client.call("UserList").get("names", [])},
        # Chainfire's role root always exists, and lists all keys.
        roles={it: read_role(client, it) for it in client.call("RoleList").get("names", []) if it != "root"},
        is_auth_enabled=client.call("AuthStatus").get("enabled", False),
        logins={it: try_login(client, *it) for it in LOGINS},
        alarms=client.call("Alarm").get("alarms", []),
    )
    check_history(client, found)
    expect_equal(current_revision(client), revision, "the revision after the observation")
    return found


def check_history(client, found):
    oldest = max(found.compacted, 1)
    revisions = [revision for revision, _ in itertools.groupby(it.revision for it in found.events if it.revision > oldest)]
    expect_same_part("the revisions of the events", revisions, list(range(oldest + 1, found.revision + 1)))
    expect_same_part("the pairs, compared with the events", found.pairs, found.pairs_at(found.revision))
    for revision in revisions[len(revisions) // 3 :: len(revisions) // 2 + 1]:
        expect_same_part(f"the pairs at revision {revision}", read_pairs(client, revision), found.pairs_at(revision))
    refused(lambda: client.call("Range", key=b"any", revision=found.revision + 1), saying="required revision is a future revision")
    if found.compacted > 1:
        refused(lambda: client.call("Range", key=b"any", revision=oldest - 1), saying="required revision has been compacted")


def read_leases(client, pairs):
    leases, attached = {}, []
    for lease in client.call("LeaseLeases").get("leases", []):
        status = client.call("LeaseTimeToLive", keys=True, **lease)
        expect(status["grantedTTL"] / 2 < status["TTL"] <= status["grantedTTL"], f"a wrong remaining TTL: {status}")
        leases[lease["ID"]] = status["grantedTTL"]
        attached += [(key, lease["ID"]) for key in status.get("keys", [])]
    expect_same_part("the keys of the leases", sorted(attached), [(key, it.lease) for key, it in pairs.items() if it.lease])
    return leases


def read_role(client, name):
    return sorted(sorted(it.items()) for it in client.call("RoleGet", role=name).get("perm", []))


def try_login(client, name, password):
    def outcome(method, key):
        try:
            user.call(method, key=key)
        except CheckError as error:
            return str(error)
        return "allowed"

    user = copy.copy(client)
    user.metadata = []
    try:
        user.metadata = [("token", user.call("Authenticate", name=name, password=password)["token"])]
    except CheckError as error:
        return str(error)
    return [outcome(method, key) for key in PROBES for method in ("Range", "DeleteRange")]


def expect_same(found, expected, subject):
    for field in dataclasses.fields(Observation):
        expect_same_part(f"{subject}: {field.name}", getattr(found, field.name), getattr(expected, field.name))


def expect_same_part(subject, found, expected):
    if found == expected:
        return
    if isinstance(expected, list):
        found, expected = dict(enumerate(found)), dict(enumerate(expected))
    if not isinstance(expected, dict):
        raise CheckError(f"{subject}: {found} instead of {expected}")
    names = sorted(it for it in found.keys() | expected.keys() if found.get(it) != expected.get(it))
    examples = "".join(f"\n  {it!r:.80}: {found.get(it)!r:.600} instead of {expected.get(it)!r:.600}" for it in names[:3])
    raise CheckError(f"{subject}: {len(names)} of {len(expected)} differ{examples}")


def expect_continued(later, earlier, subject):
    """A store that was written to keeps its accounts, and the pairs that were not written."""
    expect(later.revision > earlier.revision, f"{subject}: nothing was written")
    kept = {key: it for key, it in later.pairs.items() if it.mod_revision <= earlier.revision}
    expect_same_part(f"{subject}: the unchanged pairs", kept, {key: earlier.pairs.get(key) for key in kept})
    for part in ("users", "roles", "logins"):
        expect_same_part(f"{subject}: {part}", getattr(later, part), getattr(earlier, part))
