"""The one list of intended differences. The table "What is different" in docs/etcd.md has a row for each.

A difference belongs here only if a program cannot reasonably depend on etcd's behaviour, or etcd is wrong.
"""

import re
from dataclasses import dataclass
from pathlib import Path

DOCUMENT = Path(__file__).resolve().parents[3] / "docs/etcd.md"
HEADING = "## What is different"


@dataclass(frozen=True)
class Case:
    """Regular expressions for the whole of a call's label, a field's path, and the two values."""

    label: str
    field: str
    etcd: str
    chainfire: str


class Intended:
    def __init__(self, etcd, chainfire, reason, *cases):
        self.row, self.cases = f"| {etcd} | {chainfire} | {reason} |", cases


NUMBER, ANY = r"\d+", ".*"
DENIED = "PERMISSION_DENIED: etcdserver: permission denied"
NO_KEY = "etcdserver: key is not provided"

INTENDED = [
    Intended(
        "cluster and member IDs, Raft terms and indexes, database sizes, hashes",
        "other values",
        "They describe one implementation's state",
        Case(ANY, r"(.*\.)?header\.(cluster_id|member_id|raft_term)", NUMBER, NUMBER),
        Case(".*Member.*", r"members?(\.\d+)?\.ID", NUMBER, NUMBER),
        Case(".*Status", "leader|raftIndex|raftTerm|raftAppliedIndex|dbSize|dbSizeInUse", NUMBER, NUMBER),
        Case("Alarm .*", r"alarms\.\d+\.memberID", NUMBER, "1"),
        Case(".*Hash.*", "hash", NUMBER, NUMBER),
        Case(".*AuthStatus.*", "authRevision", NUMBER, NUMBER),
    ),
    Intended(
        "keys of any length",
        "[up to 1,974 bytes](limits.md); a read of a longer key finds nothing",
        "LMDB limits the length of a key",
        Case("Put long key", "error", "OK", "INVALID_ARGUMENT: .*key.*"),
    ),
    Intended(
        "a put under a delete is accepted if the range is open-ended, or in some nested transactions",
        "`duplicate key given in txn request`",
        "etcd's check misses these cases of its own rule",
        Case("Txn with a hidden duplicate", "error", "OK", "INVALID_ARGUMENT: .*duplicate key.*"),
    ),
    Intended(
        "a negative revision in a transaction can fail as compacted",
        "it reads the current revision",
        "etcd does the same outside a transaction",
        Case("Txn with a negative revision", "error", "OUT_OF_RANGE: .*compacted", "OK"),
    ),
    Intended(
        "a range with a sort target, a limit and no sort order sorts only the first keys",
        "it sorts the whole range, then applies the limit",
        "etcd returns the wrong keys",
        Case("Range sorted without an order", r"kvs\.\d+\..*", ANY, ANY),
    ),
    Intended(
        "a `range_end` that is encoded although it is empty can mean all later keys",
        "it means a single key",
        "In proto3 an empty field equals an absent one",
        Case("Range with an encoded empty end", "count", NUMBER, "1"),
    ),
    Intended(
        "a request with two faults reports an unknown lease before a missing key, and a put before a read",
        "it can report the other fault",
        "Both errors are true, and nothing is written",
        Case("(.*: )?Txn", "error", ".*: (requested lease|key) not found", "OUT_OF_RANGE: .*"),
        Case("(.*: )?(Put|Txn)", "error", "NOT_FOUND: .*lease not found", "INVALID_ARGUMENT: .*key not found"),
    ),
    Intended(
        "a comparison with an unknown operator or target can succeed",
        "it fails",
        "A condition that is not understood must not permit a write",
        Case("Txn unknown enum", "succeeded", "True", "absent"),
    ),
    Intended(
        "compacting at revision 0 succeeds once, before any other compaction",
        "it always fails as compacted",
        "It has no effect, and etcd gives the same error from then on",
        Case("Compact at 0", "error", "OK", "OUT_OF_RANGE: .*compacted"),
    ),
    Intended(
        "a lease can have any ID",
        "`InvalidArgument` for the lowest 2^32 negative IDs",
        "The storage reserves them; they are one in four billion",
        Case("LeaseGrant with the lowest ID", "error", "OK", "INVALID_ARGUMENT: .*invalid lease ID.*"),
    ),
    Intended(
        "users and roles have any names; an empty one is not found",
        "1 to 256 bytes, no control characters and no leading `@`; otherwise `InvalidArgument`",
        "Names appear in the audit log, where `@` marks callers without a user",
        Case("(User|Role).* of ''", "error", "FAILED_PRECONDITION: .*not found", "INVALID_ARGUMENT: .* name.*"),
        Case("UserAdd with an odd name", "error", "OK", "INVALID_ARGUMENT: .*invalid user name.*"),
    ),
    Intended(
        "the role `root` must be granted, and lists the permissions that it was given",
        "the user `root` has it, and it always lists all keys",
        "Granting still succeeds, so setup scripts work",
        Case("root: RoleGet root", "perm", "absent", ANY),
        Case("AuthEnable without the role root", "error", "FAILED_PRECONDITION: .*root role", "OK"),
    ),
    Intended(
        "a permission with an empty key or range fails with `invalid auth management`",
        "an empty key means the lowest key; the error for an empty range names the cause",
        "The request is a mistake on etcd",
        Case("RoleGrantPermission of an empty key", "error", ".*invalid auth management", "OK"),
        Case("RoleGrantPermission of an empty range", "error", "INVALID_ARGUMENT: .*", "INVALID_ARGUMENT: .*range.*"),
    ),
    Intended(
        "a user without a password who tries one is told so",
        "the error for any wrong password",
        "etcd reveals that the user exists",
        Case("Authenticate certified", "error", "UNKNOWN: .*no password user", "INVALID_ARGUMENT: .*or password"),
    ),
    Intended(
        "`auth status` needs the role `root`, and a range that ends before it begins needs a permission",
        "any user may send them",
        "Neither returns keys or users",
        Case("app@example.org: (AuthStatus|Range of an empty range)", "error", DENIED, "OK"),
    ),
    Intended(
        "`ignore_value` and `ignore_lease` need the permission to write",
        "they also need the permission to read",
        "The response reveals whether the key exists",
        Case(".*Put with ignore_.* and no right to read", "error", ".*key not found", DENIED),
    ),
    Intended(
        "attaching a key to a lease needs the permission to write all keys of the lease",
        "the user who granted the lease needs it only for that key",
        "Another user could otherwise lock the owner out by attaching a key",
        Case(".*Put with its own lease that has another's key", "error", DENIED, ".*key not found"),
    ),
    Intended(
        "a watch goes on after its user loses the permission or gets a new password",
        "the watch is canceled; after a new password the stream ends with `Unavailable`, so the client logs in again",
        "etcd keeps sending data after access is revoked",
        Case(".*Watch without the role", "canceled", "False", "True"),
        Case(".*Watch after a new password", "error", "OK", "UNAVAILABLE: .*"),
    ),
    Intended(
        "Lock, Election, hashes, `defrag` and `member remove` report some errors as `Unknown`",
        "`PermissionDenied`, `InvalidArgument` or `FailedPrecondition`",
        "etcd loses the code, and some clients retry `Unknown`",
        Case(".*: (Lock|Leader|Hash|HashKV|Defragment)", "error", "UNKNOWN: .*permission denied", DENIED),
        Case("(Unlock|Proclaim|Resign).*", "error", f"UNKNOWN: {NO_KEY}", f"INVALID_ARGUMENT: {NO_KEY}"),
        Case("MemberRemove of the only voter", "error", "UNKNOWN: .*started members", "FAILED_PRE.*started members"),
    ),
    Intended(
        "`member update` makes etcd 3.5 list a learner as a voter",
        "it stays a learner",
        "The request changes only its URLs",
        Case("MemberUpdate of a learner", r"members\.1\.isLearner", "absent", "True"),
    ),
    Intended(
        "etcd 3.5 reports its version, lacks some fields of `Status` and `HashKV`, and gives `Status` only to `root`",
        "as etcd 3.6",
        "It is the version that a node reports",
        Case(".*Status", "version", r"3\.5\.\d+", r"3\.6\.14"),
        Case(".*Status", "storageVersion|dbSizeQuota|downgradeInfo", "absent", r"3\.6\.0|\d+|\{\}"),
        Case(".*HashKV.*", "hash_revision", "absent", NUMBER),
        Case(".*: Status", "error", ".*permission denied", "OK"),
    ),
    Intended(
        "`HashKV` can report the compact revision as -1 after a compaction",
        "-1 only before the first",
        "It only tells whether two members' hashes are comparable",
        Case("HashKV .*", "compact_revision", "-1", "3"),
    ),
    Intended(
        "`downgrade`",
        "`Unimplemented`; a member [can go back](operations/upgrade.md) until the upgrade is finished",
        "It selects one of etcd's releases",
        Case("Downgrade", "error", "OK", "UNIMPLEMENTED: .*"),
    ),
    Intended(
        "a JSON error has the field `error` only in some builds",
        "always, beside `message`",
        "Some clients need it",
        Case("POST .*", r"body\.error", "absent", "etcdserver: .*"),
    ),
]


def case_of(difference):
    """Returns the case that explains the difference, if any."""
    for case in (case for entry in INTENDED for case in entry.cases):
        if all(re.fullmatch(pattern, getattr(difference, name), re.DOTALL) for name, pattern in vars(case).items()):
            return case
    return None


def check_all_seen(seen):
    cases = [case for entry in INTENDED for case in entry.cases]
    return [f"no longer occurs; remove it from intended.py: {case}" for case in cases if case not in seen]


def check_documentation():
    section = DOCUMENT.read_text().partition(f"\n{HEADING}\n")[2].partition("\n#")[0]
    documented = [line for line in section.splitlines() if line.startswith("|")][2:]
    listed = [entry.row for entry in INTENDED]
    missing = [f"docs/etcd.md lacks the row {row}" for row in listed if row not in documented]
    return missing + [f"intended.py lacks the row {row}" for row in documented if row not in listed]
