"""Clusters that start with a copy of the aged store."""

import copy
import functools
import itertools
import os
import shutil
from pathlib import Path

from tests.aged import kubernetes
from tests.aged.observation import expect_continued, expect_same, observe
from tests.aged.past import PASSWORDS, Past, add_accounts
from tests.harness.checks import expect, expect_equal
from tests.harness.cluster import Member
from tests.harness.process import Server, run
from tests.harness.waiting import wait_for
from tests.takeover import members
from tests.takeover.client import Client

STORE = os.environ.get("STORE", "generated")
MEGABYTES = int(os.environ.get("MEGABYTES", "10"))
SEED = int(os.environ.get("SEED", "1"))

VALUE_BYTES = 4096
KEYS = MEGABYTES * 1_000_000 // VALUE_BYTES
QUOTA_BYTES = 8 << 30
# For a call that passes the whole store, and for a member that converts or receives it.
TIMEOUT_S = 120 + 4 * MEGABYTES
ROOT = f"root:{PASSWORDS['root']}"
KEY = "--cluster-key=cluster-key.toml"


def generate(cluster):
    Past(members.client_of(cluster.members[0], TIMEOUT_S), SEED, KEYS, VALUE_BYTES).write()


WRITERS = {"generated": generate, "kubernetes": lambda cluster: kubernetes.write_store(cluster, MEGABYTES, SEED)}


def log_in(client, name="root", password=PASSWORDS["root"]):
    wait_for(f"the login of {name}", lambda: client.log_in(name, password))
    return client


def root_of(member):
    return log_in(Client(member.address, timeout_s=TIMEOUT_S))


def wait_serving(member, text="ready to serve client requests"):
    server = member.server
    wait_for(f"{member.name} to log '{text}'", lambda: server.check_alive() or text in server.log.read_text(errors="replace"), TIMEOUT_S)


class Site:
    """What the scenarios share: the hosts, and the data directories that each program has aged."""

    def __init__(self, directory, binary):
        self.directory, self.observations, self.members = directory, {}, {}
        self.ours = self.link("ours", binary)

    def link(self, name, binary):
        """Under the name etcd, Chainfire takes etcd's flags."""
        (self.directory / "programs" / name).mkdir(parents=True)
        (program := self.directory / "programs" / name / "etcd").symlink_to(binary)
        return program

    @functools.cached_property
    def previous(self):
        expect(os.path.isabs(os.environ.get("PREVIOUS_BIN", "")), "set PREVIOUS_BIN to the absolute path of the previous release")
        return self.link("previous", os.environ["PREVIOUS_BIN"])

    def member(self, cluster, name):
        """A name has the same host in every scenario, because a data directory records its address."""
        if name not in self.members:
            self.members[name] = Member(cluster, name)
        member = copy.copy(self.members[name])
        member.server = Server(Path(f"{name}.log").absolute())
        member.flags = member.flags | {"bcrypt_cost": 4, "quota_backend_bytes": QUOTA_BYTES}
        return member


class AgedCluster(members.EtcdCluster):
    def __init__(self, site):
        super().__init__(site.ours)
        self.site, self.etcd, self.seeds = site, self.program, itertools.count(SEED + 1)
        self.spare = site.member(self, "spare")

    def kill(self):
        super().kill()
        self.spare.server.stop()

    def add_running(self, names, program):
        """Add members that run the program once they are started."""
        for name in names:
            self.members.append(self.site.member(self, name))
            self.members[-1].program = program
        return self.members[-len(names) :]

    def start(self, **changes):
        for member in self.members:
            member.flags["initial_cluster"] = self.initial()
            member.start(**changes)
        for member in self.members:
            wait_serving(member)

    def start_aged(self, program):
        """Start three members of the program on the store that it has aged. Return what a client saw before."""
        self.add_running("abc", program)
        saved = self.site.directory / "aged" / str(program).replace("/", "-")
        if program not in self.site.observations:
            self.start(**self.settings(program))
            self.site.observations[program] = self.age()
            self.kill()
            saved.mkdir(parents=True)
            for member in self.members:
                members.copy(member.data, saved / member.name)
        else:
            for member in self.members:
                members.copy(saved / member.name, member.data)
        self.start()
        self.keep_key()
        return self.site.observations[program]

    def settings(self, program, backup=""):
        """The flags with which a small store is flushed as often as a large one, or its log is cut."""
        if program == self.etcd:
            return {"snapshot_count": 100}
        Path("node.toml").write_text(f'[storage]\nmemory_table_bytes_max = "2 MiB"\n[backup]\n{backup}')
        return {"chainfire_config": "node.toml"}

    def age(self):
        WRITERS[STORE](self)
        add_accounts(members.client_of(self.members[0]))
        found = observe(root_of(self.members[0]))
        size = sum(it.value[0] for it in found.pairs.values())
        expect(size >= MEGABYTES * 1_000_000 and 1 < found.compacted < found.revision, f"not aged: {found.summary()}")
        return found

    def keep_key(self):
        if (key := self.members[0].data / "cluster-key.toml").exists():
            shutil.copy(key, ".")

    def write_more(self, member, seed=None):
        """Make more changes of every kind. Return the revision of the last."""
        past = Past(root_of(member), seed or next(self.seeds), KEYS, VALUE_BYTES)
        past.go_on()
        return past.revision

    def go_on(self, member, earlier):
        """Write more, and return the new observation."""
        revision, later = self.write_more(member), observe(root_of(member))
        expect_equal(later.revision, revision, "the revision of the last write")
        expect_continued(later, earlier, member.name)
        return later

    def expect_store(self, member, expected, subject):
        expect_same(observe(root_of(member)), expected, f"{member.name} after {subject}")

    def etcdctl(self, member, *arguments):
        return member.ctl(f"--user={ROOT}", f"--command-timeout={TIMEOUT_S}s", *arguments)

    def restore(self, source, *flags, etcdutl=False, program=None):
        """Restore a snapshot or an archive as a cluster of the spare member, and start it."""
        spare = self.spare
        spare.server.stop()
        shutil.rmtree(spare.data, ignore_errors=True)
        own = [f"--data-dir={spare.data}", f"--name={spare.name}", f"--initial-advertise-peer-urls={spare.peer_url}"]
        own += [f"--initial-cluster={spare.name}={spare.peer_url}"] if etcdutl else ["--new-cluster"]
        run("etcdutl" if etcdutl else self.chainfire, "snapshot", "restore", source, *own, *flags)
        spare.program = program or self.ours
        wait_serving(spare.start())
        return spare
