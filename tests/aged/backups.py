"""Each kind of backup and restore, the archive, and `rollback`. See docs/operations/backup.md and archive.md."""

import json
from pathlib import Path

from tests.aged.cluster import KEY, TIMEOUT_S, root_of, wait_serving
from tests.aged.observation import expect_same_part, observe
from tests.harness.checks import expect
from tests.harness.process import run
from tests.harness.waiting import wait_for

BUMP = 1_000_000_000
KEEP = "--keep-revisions"
FIRST = "--generation=1"


def snapshot(cluster):
    """A restore keeps everything, or else raises the revision and drops the history."""
    aged = cluster.start_aged(cluster.ours)
    cluster.tool(cluster.members[1], "snapshot", "save", "backup.snap")
    cluster.kill()
    run(cluster.chainfire, "snapshot", "rehearse", "backup.snap")
    cluster.expect_store(cluster.restore("backup.snap", KEEP), aged, "a restore that keeps the revisions")
    cluster.expect_store(cluster.restore("backup.snap", FIRST, KEY), aged.bumped(BUMP), "a restore")
    cluster.go_on(cluster.spare, aged.bumped(BUMP))
    return aged.summary()


def snapshot_for_etcd(cluster):
    """Each file in etcd's format restores into etcd without the history, and into Chainfire with it."""
    aged, member = cluster.start_aged(cluster.ours), cluster.members[0]
    cluster.etcdctl(member, "snapshot", "save", "etcdctl.db")
    cluster.tool(member, "snapshot", "save", "saved.db", "--format=etcd", KEY)
    cluster.tool(member, "snapshot", "save", "backup.snap")
    cluster.kill()
    run(cluster.chainfire, "snapshot", "convert", "backup.snap", "converted.db", KEY)
    run(cluster.chainfire, "snapshot", "save", "stopped.db", "--from-data-dir", member.data, "--format=etcd", KEY)
    for file in ("etcdctl.db", "saved.db", "converted.db", "stopped.db"):
        cluster.expect_store(cluster.restore(file, KEEP, KEY), aged, f"a restore of {file}")
        cluster.expect_store(cluster.restore(file, etcdutl=True, program=cluster.etcd), aged.without_history(), f"{file} in etcd")
    cluster.go_on(cluster.spare, aged)
    cluster.expect_store(cluster.restore("etcdctl.db", etcdutl=True), aged.without_history(), "a restore by etcdutl")


def scheduled(cluster):
    """A sealed backup restores as it is, and unsealed."""
    aged, member = cluster.start_aged(cluster.ours), cluster.members[2]
    Path("backups").mkdir()
    member.server.stop()
    wait_serving(member.start(**cluster.settings(cluster.ours, 'directory = "backups"\nevery_seconds = 10\nseal = true')))
    sealed = wait_for("a backup", lambda: next(Path("backups").glob("*.sealed"), None), TIMEOUT_S)
    cluster.kill()
    run(cluster.chainfire, "snapshot", "rehearse", "backups", KEY)
    cluster.expect_store(cluster.restore(sealed, KEEP, KEY), aged, "a restore of a sealed backup")
    run(cluster.chainfire, "snapshot", "unseal", sealed, "unsealed.snap", KEY)
    cluster.expect_store(cluster.restore("unsealed.snap", "--generation=2", KEY), aged.bumped(2 * BUMP), "a second restore")


def lost_majority(cluster):
    """A killed survivor has everything, in a snapshot of its directory and with --force-new-cluster."""
    aged, survivor = cluster.start_aged(cluster.ours), cluster.members[2]
    latest = cluster.go_on(survivor, aged)
    cluster.kill()
    run(cluster.chainfire, "snapshot", "save", "survivor.snap", "--from-data-dir", survivor.data)
    cluster.expect_store(cluster.restore("survivor.snap", KEEP, KEY), latest, "a restore of a survivor")
    wait_serving(survivor.start(force_new_cluster="true"))
    cluster.expect_store(survivor, latest, "--force-new-cluster")


def start_archiving(cluster):
    """Restart the members with an archive, and wait for its first snapshot. Return its URL."""
    Path("archive").mkdir()
    url = Path("archive").absolute().as_uri()
    cluster.kill()
    cluster.start(**cluster.settings(cluster.ours, f'archive = "{url}"\narchive_interval_ms = 200'))
    cluster.keep_key()
    wait_archived(cluster, url, 0)
    return url


def wait_archived(cluster, url, revision):
    def is_archived():
        listed = run(cluster.chainfire, "snapshot", "list", url, "--output=json").splitlines()
        return any(it["to"]["revision"] >= revision for line in listed for it in json.loads(line)["ranges"])

    wait_for("the archive", is_archived, TIMEOUT_S)


def archive(cluster):
    """A snapshot of the aged store and the log after it restore each point, and undo writes beyond the history."""
    aged = cluster.start_aged(cluster.ours)
    url, member = start_archiving(cluster), cluster.members[0]
    middle = cluster.go_on(member, aged)
    latest = cluster.go_on(member, middle)
    wait_archived(cluster, url, latest.revision)
    cluster.expect_store(cluster.restore(url, KEEP, KEY), latest, "a restore of the archive")
    cluster.expect_store(cluster.restore(url, KEEP, KEY, f"--to-revision={middle.revision}"), middle, "a restore to a revision")
    roll_back(cluster, latest, aged.revision, aged.pairs, KEY)


def archived_past(cluster):
    """The archive has the whole past as a log."""
    cluster.add_running("abc", cluster.ours)
    url = start_archiving(cluster)
    aged = cluster.age()
    # The accounts are added after the last revision.
    latest = cluster.go_on(cluster.members[0], aged)
    wait_archived(cluster, url, latest.revision)
    cluster.kill()
    run(cluster.chainfire, "snapshot", "rehearse", url, KEY)
    cluster.expect_store(cluster.restore(url, KEEP, KEY), latest, "a restore that keeps the revisions")
    cluster.expect_store(cluster.restore(url, FIRST, KEY), latest.bumped(BUMP), "a restore")
    run(cluster.chainfire, "snapshot", "convert", url, "converted.db", KEY)
    cluster.expect_store(cluster.restore("converted.db", etcdutl=True, program=cluster.etcd), latest.without_history(), "a conversion")


def roll_back(cluster, before, revision, pairs, *flags):
    """Keys get their earlier values and leases at new revisions. A key whose lease has ended is skipped."""
    member = cluster.members[0]
    cluster.tool(member, "rollback", "--prefix", "", f"--rev={revision}", "--yes", *flags)
    after, current = observe(root_of(member)), before.values()
    skipped = {key for key, it in pairs.items() if it.lease and it.lease not in before.leases}
    expected = {key: (it.value, it.lease) for key, it in pairs.items() if key not in skipped}
    expected |= {key: current[key] for key in skipped & current.keys()}
    expect(expected != current, "there was nothing to roll back")
    expect_same_part("the values after a rollback", after.values(), expected)
    expect_same_part("the history before a rollback", after.events[: len(before.events)], before.events)
    written = {it.pair.key for it in after.events[len(before.events) :]}
    expect_same_part("keys that were written needlessly", sorted(it for it in written if expected.get(it) == current.get(it)), [])
    for part in ("leases", "users", "roles", "logins"):
        expect_same_part(part, getattr(after, part), getattr(before, part))


def rollback(cluster):
    """Undo everything since the compaction, and the loss of all keys after that."""
    aged = cluster.start_aged(cluster.ours)
    cluster.etcdctl(cluster.members[0], "del", "", "--prefix")
    roll_back(cluster, observe(root_of(cluster.members[0])), aged.compacted, aged.oldest_pairs)
