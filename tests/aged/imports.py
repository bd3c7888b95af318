"""Each import into a new `chainfire serve`. See docs/tutorials/from-etcd.md."""

import contextlib
import json
import signal
import tempfile
from pathlib import Path

from tests.aged.cluster import ROOT, TIMEOUT_S, log_in, root_of
from tests.aged.observation import expect_same, expect_same_part, observe
from tests.harness.checks import expect_equal
from tests.harness.node import access_key, serving
from tests.harness.process import Server, run
from tests.harness.waiting import wait_for
from tests.takeover.client import Client


def client_of_node(node):
    host, port = node.etcd.split(":")
    return Client(host, timeout_s=TIMEOUT_S, port=port)


class Target:
    def __init__(self, binary, node):
        self.credentials = f"{node.data}/root-credentials.toml"
        self.node, self.command = node, [binary, "--endpoints", node.client, "--credentials", self.credentials, "import"]

    @classmethod
    @contextlib.contextmanager
    def new(cls, cluster):
        with serving(cluster.chainfire, tempfile.mkdtemp(dir="."), ["target"]) as (node,):
            yield cls(cluster.chainfire, node)

    def run(self, *arguments):
        return run(*self.command, *arguments)

    def observe(self):
        """Root keeps its access key in every import."""
        return observe(log_in(client_of_node(self.node), *access_key(self.credentials)))


def live_source(member):
    return ["--from-etcd", member.url, "--etcd-user", ROOT]


def import_snapshot(cluster):
    """An exact import of a snapshot file keeps everything but the history."""
    aged = cluster.start_aged(cluster.etcd)
    cluster.etcdctl(cluster.members[0], "snapshot", "save", "etcd.db")
    cluster.kill()
    with Target.new(cluster) as target:
        target.run("--exact", "--from-etcd-snapshot", "etcd.db")
        expect_same(target.observe(), aged.without_history(), "the import")


def import_directory(cluster):
    """The same from a stopped member. A second import brings the copy up to date."""
    aged, member = cluster.start_aged(cluster.etcd), cluster.members[0]
    with Target.new(cluster) as target:
        member.server.stop(signal.SIGTERM)
        target.run("--exact", "--from-etcd-snapshot", member.data)
        expect_same(target.observe(), aged.without_history(), "the import")
        later = cluster.go_on(cluster.members[1], aged)
        target.run("--exact", *live_source(cluster.members[1]))
        expect_same(target.observe(), later.without_history(), "the second import")


def import_following(cluster):
    """The history from the copied revision on is kept, although etcd compacts it meanwhile."""
    aged, member = cluster.start_aged(cluster.etcd), cluster.members[0]
    with Target.new(cluster) as target:
        follower = Server(Path("import.log")).start([*target.command, "--exact", "--follow", *live_source(member)])
        wait_for("the copy", lambda: follower.check_alive() or "copying changes" in follower.log.read_text(), TIMEOUT_S)
        cluster.write_more(member)
        follower.stop(signal.SIGINT)
        expect_equal(follower.process.returncode, 0, follower.log_tail())
        found, later = target.observe(), observe(root_of(member))
        expect_equal(found.compacted, aged.revision, "the compacted revision")
        expect_same_part("the copied pairs", found.oldest_pairs, aged.pairs)
        expect_same(found.compacted_at(later.compacted), later, "the import")


def import_inexact(cluster):
    """Into a store that was written to, keys keep their values and leases, and users lose their passwords."""
    aged = cluster.start_aged(cluster.etcd)
    with Target.new(cluster) as target:
        run(*target.command[:-1], "put", "own", "key")
        target.run("--prune", *live_source(cluster.members[0]))
        found = target.observe()
    expect_same_part("the values", found.values(), aged.values())
    for part in ("leases", "users", "roles"):
        expect_same_part(part, getattr(found, part), getattr(aged, part))
    expect_equal([login for login, result in found.logins.items() if "authentication failed" not in result], [], "logins that work")


def import_files(cluster):
    """An export and etcdctl's JSON keep only keys and values, and no key that has a lease."""
    aged, member = cluster.start_aged(cluster.ours), cluster.members[0]
    cluster.tool(member, "export", "export.jsonl")
    cluster.tool(member, "export", "oldest.jsonl", f"--rev={aged.compacted}")
    Path("etcdctl.json").write_text(printed := cluster.etcdctl(member, "get", "", "--prefix", "--write-out=json"))
    expect_equal(json.loads(printed)["count"], len(aged.pairs), "the keys that etcdctl counts")
    cluster.kill()
    for file, pairs in (("export.jsonl", aged.pairs), ("oldest.jsonl", aged.oldest_pairs), ("etcdctl.json", aged.pairs)):
        with Target.new(cluster) as target:
            target.run(file)
            expect_same_part(file, target.observe().values(), {key: (it.value, 0) for key, it in pairs.items() if not it.lease})
