"""After a crash under random writes, the takeover must recover what etcd recovers from the same files."""

import contextlib
import random
import re
import shutil
import signal
from pathlib import Path

from tests.etcd.differential.scenarios import generator
from tests.harness.checks import expect
from tests.harness.waiting import wait_for
from tests.takeover.client import expect_same
from tests.takeover.members import client_of, copy, seeds

# etcd forgets a lease with a negative ID when it restarts.
generator.LEASES[:] = [1, 2, 3]
USERS, ROLES, PASSWORDS = ("ann", "bob"), ("one", "two", "root"), ("first", "second")
SPANS = ({"key": b"a", "range_end": b"b"}, {"key": b"b"}, {"key": b"ab", "range_end": b"\0"}, {"key": b"\0", "range_end": b"a0"})


class Writer(generator.Generator):
    def __init__(self, seed, member):
        super().__init__(random.Random(seed))
        self.root, self.user = client_of(member), client_of(member)
        self.root.call("UserAdd", name="root", password="root")
        self.root.call("UserGrantRole", user="root", role="root")

    def range(self):
        """If a read in a transaction has an invalid revision, some of etcd's members apply the writes anyway."""
        return super().range() | {"revision": 0}

    def step(self):
        self.random.choices((self.write, self.restricted_write, self.change_auth, self.alarm, self.change_members), (55, 20, 21, 2, 2))[0]()

    def write(self):
        requests = [
            ("Put", self.put()), ("Txn", self.txn()), ("DeleteRange", self.delete()),
            ("LeaseGrant", {"ID": self.pick(1, 2, 3), "TTL": self.pick(36000, 72000)}),
            ("LeaseRevoke", {"ID": self.pick(1, 2, 3)}), ("Compact", {"revision": max(2, self.revision - 60)}),
        ]  # fmt: skip
        method, request = self.random.choices(requests, (35, 45, 8, 8, 3, 1))[0]
        self.revision = self.root.attempt(method, **request).get("header", {}).get("revision", self.revision)

    def restricted_write(self, client=None):
        """Only requests on which all releases of etcd agree."""
        flat = {"compare": [{"target": 0, "version": 0, **self.pick(*SPANS)}], "success": [{"put": {"key": self.key()}}], "failure": [{"del": {"key": self.key()}}]}
        delete = {**self.pick(*SPANS), **self.some(0.5, prev_kv=True)}
        method, request = self.pick(("Put", self.put()), ("Put", self.put()), ("Txn", flat), ("DeleteRange", delete), ("LeaseRevoke", {"ID": 1}))
        (client or self.user).attempt(method, **request)

    def change_auth(self):
        name, role, password, span = (self.pick(*it) for it in (USERS, ROLES, PASSWORDS, SPANS))
        requests = [
            (4, "UserAdd", {"name": name, "password": password}), (1, "UserDelete", {"name": name}),
            (2, "UserChangePassword", {"name": name, "password": password}),
            (4, "UserGrantRole", {"user": name, "role": role}), (3, "UserRevokeRole", {"name": name, "role": role}),
            (4, "RoleAdd", {"name": role}), (1, "RoleDelete", {"role": "two"}),
            (6, "RoleGrantPermission", {"name": role, "perm": {"permType": self.pick(0, 1, 2), **span}}),
            (2, "RoleRevokePermission", {"role": role, **span}), (2, "AuthEnable", {}), (0.5, "AuthDisable", {}),
        ]  # fmt: skip
        _, method, request = self.random.choices(requests, [it[0] for it in requests])[0]
        self.pick(self.user, *[self.root] * 5).attempt(method, **request)
        self.root.log_in("root", "root")
        any(self.user.log_in(name, password) for password in PASSWORDS)

    def alarm(self):
        alarm = {"memberID": 7, "alarm": self.pick(1, 2)}
        self.root.call("Alarm", action=1, **alarm)
        for _ in range(4):
            self.restricted_write(self.root)
        self.root.call("Alarm", action=2, **alarm)

    def change_members(self):
        urls = [f"http://127.0.0.1:{self.random.randrange(9000, 9004)}"]
        requests = [("MemberAdd", {"peerURLs": urls, "isLearner": True})] * 3
        for member in self.root.call("MemberList")["members"]:
            # etcd 3.5 lists a learner as a voter once it is updated.
            if member.get("isLearner"):
                requests += [("MemberRemove", {"ID": member["ID"]})] * 3
            else:
                first = member["peerURLs"][0]
                requests += [("MemberUpdate", {"ID": member["ID"], "peerURLs": [first, f"{first}{self.pick(1, 2)}"]})]
        method, request = self.pick(*requests)
        self.root.attempt(method, **request)


def dump(member):
    client = client_of(member)
    logins = {(name, password): client.log_in(name, password) for name in USERS for password in PASSWORDS}
    return {"logins": logins, "enabled": client.log_in("root", "root")} | client.dump()


@contextlib.contextmanager
def frozen(member):
    member.server.send_signal(signal.SIGSTOP)
    wait_for("etcd to pause", lambda: ") T " in member.server.read_proc("stat"))
    yield
    member.server.send_signal(signal.SIGCONT)


def crash(cluster, seed):
    """With an odd seed, the databases go back to an earlier commit, so that the WAL has every kind of entry."""
    for member in cluster.members:
        shutil.rmtree(member.data, ignore_errors=True)
        member.program = cluster.program
        member.flags |= {"bcrypt_cost": 4, "strict_reconfig_check": "false", "snapshot_count": 100_000 if seed % 2 else 170}
    cluster.start(backend_batch_interval="1h")
    writer = Writer(seed, cluster.members[0])
    for _ in range(writer.random.randrange(200)):
        writer.step()
    for member in cluster.members:
        with frozen(member):
            shutil.copy(member.data / "member/snap/db", f"{member.name}.db")
    for _ in range(400):
        writer.step()
    if seed % 3 == 0:
        writer.root.call("Alarm", action=1, memberID=7, alarm=1)
    writer.root.attempt("Put", key=b"last")
    cluster.kill()
    for member in cluster.members:
        if seed % 2:
            shutil.copy(f"{member.name}.db", member.data / "member/snap/db")
        copy(member.data, f"{member.name}.crashed")
    cluster.replace_all(cluster.program)
    expected = [dump(member) for member in cluster.members]
    cluster.kill()
    for member in cluster.members:
        copy(f"{member.name}.crashed", member.data)
    cluster.replace_all()
    for member, recovered in zip(cluster.members, expected, strict=True):
        expect_same(dump(member), recovered)
    cluster.kill()
    (log,) = (text for it in Path().glob("*.log") if "with this member's data" in (text := it.read_text()))
    return int(re.search(r'"replayed":(\d+)', log)[1])


def crashes(cluster):
    """SEEDS=FIRST-LAST,... selects the seeds."""
    cluster.add("abc")
    replayed = 0
    for seed in seeds():
        print(f"       seed {seed}")
        replayed += crash(cluster, seed)
    expect(replayed, "no database lagged behind its WAL")
    return f"{replayed} requests replayed"
