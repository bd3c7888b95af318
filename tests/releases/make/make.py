#!/usr/bin/env -S sh -c 'exec "${0%/*}/../../harness/python" "$0" "$@"'
# needs: etcd etcdctl zstd
"""Write the fixtures with the released builds: make.py [COMMIT=BINARY]....

The binaries must be debug builds, which have crash points.
"""

import io
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from tests.harness.waiting import wait_for
from tests.releases.make.contents import (
    record,
    transact,
    write_all,
    write_bulk,
    write_history,
)
from tests.releases.make.etcd_features import (
    authenticated,
    imported,
    importing,
    takeover,
)
from tests.releases.make.nodes import Site, address

RELEASES = Path(__file__).resolve().parents[1]
FIRST = "8844516"
SECOND = "9167f3d"
THIRD = "98a12fe"
FOURTH = "9422d78"
FIFTH = "07de2a6"
SIXTH = "d76740b"
SEVENTH = "c52a0819"

# The default timings of 8844516, spelled out.
FIRST_TIMINGS = """heartbeat_ms = 100
election_timeout_min_ms = 400
election_timeout_max_ms = 800
quorum_loss_probe_interval_ms = 1600"""
BACKUPS = '[backup]\nevery_seconds = 10\ndirectory = "run/backups"\nseal = true'

# The commit of a release, the name of the fixture, and what writes it.
Scenario = tuple[str, str, Callable[[Site], None]]


def found(site: Site, names: str, settings: str = "") -> None:
    """Configure the initial members of a cluster."""
    members = ",".join(f"{name}={address(name, 1)}" for name in names)
    for name in names:
        site.configure(name, f'initial_cluster = "{members}"\n{settings}')


def stopped(site: Site, *, with_etcd_format: bool = False) -> None:
    """Stop a node with a purged log cleanly; save a snapshot and a sealed backup."""
    raft = "[raft]\nsnapshot_every_entries = 20\nlog_kept_entries = 5\n"
    found(site, "a", raft + ("" if site.has_etcd else FIRST_TIMINGS))
    site.start("a")
    write_all(site)
    write_history(site, 2)
    site.run("snapshot save saved.snap")
    if with_etcd_format:
        site.run("snapshot save etcd.db --format etcd --cluster-key keys/cluster-key.toml")
    record(site)
    site.stop("a", kill=False)
    if site.has_etcd:
        (site.root / "run/backups").mkdir()
        found(site, "a", raft + BACKUPS)
        site.start("a")
        site.wait_until_written("run/backups/*.sealed")
        site.stop("a", kill=False)
        next(site.root.glob("run/backups/*.sealed")).rename(site.root / "backup.sealed")


def killed(site: Site) -> None:
    """Kill a node whose last writes are in its journal only."""
    found(site, "a")
    site.start("a")
    site.run("put flushed yes")
    site.wait_until_written("a/state/*/data.mdb", "flushed")
    site.hold("a", "state.before_commit")
    write_all(site)
    site.hold("a", "log.before_checkpoint")
    write_history(site, 2)
    site.run("put journal-only yes")
    record(site)
    site.stop("a")
    if site.has("a/**/data.mdb", "journal-only"):
        sys.exit("the journal was flushed")


def upgraded(site: Site, previous: str, *, finish: bool, kill: bool) -> None:
    """Continue on a directory of the previous release, before or after `upgrade finish`."""
    # Releases 0.6 and 0.7 add no format, so they have an upgrade to finish only if 0.5 left one.
    origin = "unfinished-killed" if previous in {FIFTH, SIXTH} else "killed"
    older = RELEASES / "fixtures" / f"{previous}-{origin}.tar.zst"
    subprocess.run(["tar", "--zstd", "-xf", older], cwd=site.root, check=True)
    (site.root / "run/a").mkdir()
    site.start("a")
    if finish:
        site.run("upgrade finish")
        if previous == THIRD:
            site.wait_until_written("run/a.log", "converted the log to segments")
        else:
            site.wait_until_written("a/FORMAT", "format 3")
    if kill:
        site.hold("a", "state.before_commit")
    write_history(site, 7)
    record(site)
    site.stop("a", kill=kill)


def maintained(site: Site) -> None:
    """Stop a node that was restored and defragmented, and whose cluster key was rotated.

    Only the retired key opens the secrets in saved.snap.
    """
    found(site, "a")
    site.start("a")
    write_all(site)
    site.run("snapshot save saved.snap")
    members = f"--new-cluster --keep-revisions --initial-cluster a={address('a', 1)}"
    site.run(f"snapshot restore saved.snap --data-dir run/new --name a {members}")
    site.stop("a")
    shutil.rmtree(site.root / "a")
    (site.root / "run/new").rename(site.root / "a")
    site.start("a")
    site.run("defragment")
    for step in range(3):
        site.attempt("keygen rotate keys/cluster-key.toml").check_returncode()
        site.stop("a", kill=False)
        site.start("a")
        if step == 1:
            site.wait_until_written("run/a.log", "under the new master key")
    record(site)
    site.stop("a", kill=False)


def archived(site: Site) -> None:
    """Kill a node whose archive has a snapshot and all later writes."""
    (site.root / "archive").mkdir()
    url = (site.root / "archive").as_uri()
    found(site, "a", f'[backup]\narchive = "{url}"')
    site.start("a")
    site.wait_until_written("archive/*/snapshot/*")
    write_all(site)
    record(site)
    site.wait_until_written(f"archive/*/log/*-*-*-{site.run('get hot')['revision']}-*")
    site.stop("a")
    found(site, "a")


def forked(site: Site) -> None:
    """Kill a node that has moved to a new directory of the archive, which links to the first.

    The node runs on an earlier copy of its data directory, so it finds writes that it never made.
    """
    (site.root / "archive").mkdir()
    url = (site.root / "archive").as_uri()
    found(site, "a", f'[backup]\narchive = "{url}"')
    site.start("a")
    site.wait_until_written("archive/*/snapshot/*")
    put_and_archive(site, "branch shared")
    site.stop("a", kill=False)
    shutil.copytree(site.root / "a", site.root / "run/copy")
    site.start("a")
    put_and_archive(site, "branch original")
    site.stop("a", kill=False)
    shutil.rmtree(site.root / "a")
    (site.root / "run/copy").rename(site.root / "a")
    site.start("a")
    site.run("put branch copy")
    site.wait_until_written("archive/*/fork/*")
    site.wait_until_written("archive/*/parent/*")
    link = next(site.root.glob("archive/*/parent/*"))
    site.wait_until_written(f"archive/{link.parents[1].name}/snapshot/*")
    write_all(site)
    record(site)
    site.wait_until_written(f"archive/*/log/*-*-*-{site.run('get hot')['revision']}-*")
    site.stop("a")
    found(site, "a")


def put_and_archive(site: Site, pair: str) -> None:
    """Put a key and its value, and wait until the archive has that revision."""
    revision = site.run(f"put {pair}")["revision"]
    site.wait_until_written(f"archive/*/log/*-*-*-{revision}-*")


def refused(site: Site, second: Path) -> None:
    """Restore a snapshot, then let 9167f3d fail to open the directory."""
    found(site, "a")
    site.start("a")
    write_history(site, 3)
    site.run("snapshot save run/saved.snap")
    record(site)
    members = f"--new-cluster --initial-cluster a={address('a', 1)}"
    site.run(f"snapshot restore run/saved.snap --data-dir run/new --name a {members}")
    site.stop("a")
    shutil.rmtree(site.root / "a")
    (site.root / "run/new").rename(site.root / "a")
    site.configure("a", "")
    options = ["--config=a.toml", "--listen-etcd=off", "--listen-metrics=off"]
    site.spawn([str(second), "serve", *options], "a").wait(120)
    (site.root / "a/DISTRUSTED").stat()


def staged(site: Site) -> None:
    """Kill a node between a large delete and its first step."""
    found(site, "a")
    site.start("a")
    write_bulk(site, "staged/")
    applying = site.hold("a", "state.apply")
    delete = site.spawn(site.command("del staged/ --prefix"), "client")
    site.wait_until_written("run/a/state.apply.reached")
    site.wait_until_written("a/log/journal.?", "staged0")
    writing = site.hold("a", "log.before_commit")
    applying.unlink()
    site.wait_until_written("a/state/*/data.mdb", "staged0")
    delete.kill()
    site.stop("a")
    writing.unlink()
    shutil.copytree(site.root / "a", site.root / "run/killed")
    site.start("a")
    record(site)
    site.stop("a")
    shutil.rmtree(site.root / "a")
    (site.root / "run/killed").rename(site.root / "a")


def staged_transaction(site: Site) -> None:
    """Kill a node after the first step of a transaction that deletes two large ranges."""
    found(site, "a")
    site.start("a")
    # A transaction deletes up to 4,096 keys at once.
    for prefix in ["a/0", "a/1", "b/0", "b/1"]:
        write_bulk(site, f"staged/{prefix}")
    site.run(f"compact {site.run('get hot')['revision']}")
    site.hold("a", "delete.after_step")
    transact(site, ["del staged/a/ --prefix", "del staged/b/ --prefix"])
    site.wait_until_written("run/a/delete.after_step.reached")
    write_history(site, 8)
    site.run("put staged/b/00/0 recreated")
    site.wait_until_written("a/state/*/data.mdb", "recreated")
    record(site)
    site.stop("a")


def backlog(site: Site) -> None:
    """Kill two members while part of b's history is still in the snapshot it joined with."""
    found(site, "a")
    site.start("a")
    for version in range(16):
        site.run("put large", bytes([version]) * (1 << 20))
    site.run("del large")
    site.configure("b", f'join = ["{address("a")}"]')
    settling = site.hold("b", "state.after_settle_commit")
    site.start("b")
    site.wait_until_written("run/b/state.after_settle_commit.reached")
    write_history(site, 4)
    site.hold("b", "state.after_commit")
    # A flush must be due before the next step, and 0.3 gathers changes for 5 seconds.
    time.sleep(6)
    settling.unlink()
    site.wait_until_written("run/b/state.after_commit.reached")
    record(site)
    site.stop("ab")
    next(site.root.glob("b/state/*/backlog.snap"))


def cluster(site: Site) -> None:
    """Kill three members at different positions, and d, which waits to be added.

    a has a short log that ends in an uncommitted entry. b and c have the whole log, with a
    write and its retry in it. b's state is between those two, and c's is empty.
    """
    found(site, "abc")
    site.hold("c", "state.before_commit")
    site.start("abc")
    write_all(site)
    site.stop("c")
    site.configure("e", f'join = ["{address("a")}"]\nlearner = true')
    site.start("e")
    wait_for("e joined", lambda: "joined" in str(site.run("join status")))
    site.run("member remove e --force")
    site.stop("e")
    shutil.rmtree(site.root / "e")
    (site.root / "e.toml").unlink()
    site.configure("d", f'bootstrap_from = ["{address("a")}"]')
    site.start("d", wait=False)
    wait_for("d waiting", lambda: "waiting" in str(site.run("join status")))
    site.start("c")
    site.run("move-leader a")
    site.run("put leader a")

    site.hold("a", "state.apply")
    retried = site.spawn(site.command("put retried once"), "client")
    site.wait_until_written("b/state/*/data.mdb", "retried")
    site.stop("bc")
    lost = site.spawn(site.command("put uncommitted lost"), "client")
    site.wait_until_written("a/log/journal.?", "uncommitted")
    lost.kill()
    site.stop("a")
    site.hold("b", "state.before_commit")
    site.start("bc")
    if retried.wait() != 0:
        sys.exit("the retry failed")
    write_history(site, 5)
    record(site)
    site.stop("bcd")


def pack(root: Path, archive: Path) -> None:
    """Archive a site without its logs, owners and times."""

    def clean(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
        entry.uid = entry.gid = entry.mtime = 0
        entry.uname = entry.gname = ""
        return None if entry.name == "./run" else entry

    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", format=tarfile.USTAR_FORMAT) as tar:
        tar.add(root, ".", filter=clean)
    command = ["zstd", "-q", "-12", "--long=25", "-o", str(archive)]
    subprocess.run(command, input=buffer.getvalue(), check=True)


def common_scenarios(commit: str, previous: str) -> list[Scenario]:
    """Return the scenarios that every release since 0.4 has."""
    upgrade = partial(upgraded, previous=previous)
    return [
        (commit, "stopped", partial(stopped, with_etcd_format=True)),
        *[(commit, it.__name__, it) for it in (killed, archived, takeover)],
        (commit, "unfinished-stopped", partial(upgrade, finish=False, kill=False)),
        (commit, "unfinished-killed", partial(upgrade, finish=False, kill=True)),
        (commit, "finished-stopped", partial(upgrade, finish=True, kill=False)),
        (commit, "finished-killed", partial(upgrade, finish=True, kill=True)),
    ]


def main() -> None:
    """Write each fixture that does not exist yet."""
    build = RELEASES.parents[1] / ".ci/build-release"
    given = dict(argument.split("=", 1) for argument in sys.argv[1:])

    def binary(commit: str) -> Path:
        path = given.get(commit) or subprocess.check_output([build, commit], text=True).strip()
        return Path(path).resolve()

    scenarios: list[Scenario] = [
        *common_scenarios(SEVENTH, SIXTH),
        *[(SEVENTH, it.__name__, it) for it in (maintained, authenticated, forked)],
        (SEVENTH, "staged", staged_transaction),
        *common_scenarios(SIXTH, FIFTH),
        *[(SIXTH, it.__name__, it) for it in (maintained, authenticated, forked)],
        (SIXTH, "staged", staged_transaction),
        (FIFTH, "maintained", maintained),
        (FIFTH, "staged", staged_transaction),
        *common_scenarios(FIFTH, FOURTH),
        *common_scenarios(FOURTH, THIRD),
        (THIRD, "stopped", lambda site: stopped(site, with_etcd_format=True)),
        *[(THIRD, it.__name__, it) for it in (killed, importing, imported, authenticated)],
        (THIRD, "backlog", backlog),
        *[(SECOND, it.__name__, it) for it in (stopped, killed, staged)],
        *[(FIRST, it.__name__, it) for it in (stopped, killed, backlog, cluster)],
        (FIRST, "refused", lambda site: refused(site, binary(SECOND))),
    ]
    for commit, name, scenario in scenarios:
        archive = RELEASES / "fixtures" / f"{commit}-{name}.tar.zst"
        if archive.exists():
            continue
        # Kept after a failure, with the nodes' logs in run/.
        root = Path(tempfile.mkdtemp(prefix=f"fixture-{commit}-{name}-"))
        with Site(binary(commit), root, has_etcd=commit != FIRST) as site:
            scenario(site)
        pack(root, archive)
        shutil.rmtree(root)


if __name__ == "__main__":
    main()
