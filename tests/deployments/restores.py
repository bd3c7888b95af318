"""`snapshot restore` with the flags and mistakes of somebody who is used to etcdutl."""

import json
import shutil
import subprocess
from pathlib import Path

from tests.harness.checks import expect, expect_equal
from tests.harness.process import run
from tests.harness.waiting import TIMEOUT_S


def restore_flags(cluster):
    a, _, _ = cluster.add("abc")
    cluster.start()
    cluster.check()
    held = a.query("get", "", "--prefix")
    a.ctl("snapshot", "save", "backup")
    cluster.kill()

    def restore(member, *flags):
        shutil.rmtree(member.data, ignore_errors=True)
        command = [cluster.chainfire, "snapshot", "restore", "backup", "--name", member.name, "--data-dir", member.data]
        return subprocess.run([*command, *flags], capture_output=True, text=True, check=False, timeout=TIMEOUT_S)

    summary = restore(a).stderr
    for members in (cluster.initial(), None):
        a.start(initial_cluster=members).expect_exit(1, "--new-cluster")
    expect(f'node "a": snapshot revision {held["header"]["revision"]}, keys {held["count"]}' in summary, summary)
    expect("use --new-cluster" in summary, summary)
    new = ["--new-cluster", f"--initial-cluster={cluster.initial()}"]
    for flag, saying in (
        (f"--initial-advertise-peer-urls=http://{a.address}:2390", f'lists "a" at {a.address}:2380'),
        ("--initial-advertise-peer-urls=ftp://host:1", "SCHEME://HOST:PORT"),
        ("--initial-clustre", "found; a similar argument"),
        ("--bump-revision=a tip: b", "'a tip: b'"),
    ):
        result = restore(a, *new, flag)
        expect(result.returncode == 2 and saying in result.stderr and not a.data.exists(), result)
    expect("add --bump-revision" in restore(a, *new).stderr and not a.data.exists(), "the members may disagree on the bump")
    new.append("--bump-revision=1000")
    tokens = ([], ["--initial-cluster-token=etcd-cluster"], ["--initial-cluster-token=second"])
    none, default, second = (json.loads(restore(a, *new, *it, "-o", "json").stdout)["cluster_id"] for it in tokens)
    expect(none == default != second, "the token does not decide the cluster ID")
    for member in cluster.members:
        restore(member, *new, *tokens[-1], "--mark-compacted", "--skip-hash-check", f"--wal-dir={member.name}.wal").check_returncode()
        member.flags["wal_dir"] = f"{member.name}.wal"
    cluster.start(initial_cluster_token="second")
    expect_equal(a.query("get", "", "--prefix")["kvs"], held["kvs"], "the restored keys")
    expect((a.data / "log").resolve().parent.name == "a.wal", "the log is not in --wal-dir")
    cluster.check()

    cluster.kill()
    backup = Path("backup")
    backup.write_bytes(backup.read_bytes()[:-32] + bytes(32))
    result = restore(a, *new, "--skip-hash-check")
    expect(result.returncode == 1 and not a.data.exists(), result)


def default_names(cluster):
    """A member is listed by its --name as soon as it is ready, whatever name and peer URL etcdutl gave it."""
    (a,) = cluster.add("a")
    cluster.start()
    a.ctl("snapshot", "save", "backup")
    for port in (2380, 2390):
        a.server.stop()
        shutil.rmtree(a.data)
        run("etcdutl", "snapshot", "restore", "backup", "--data-dir", a.data)
        a.listen_for_peers("http", port)
        cluster.start()
        expect_equal(list(a.listed()), ["a"], f"the names with peer port {port}")
