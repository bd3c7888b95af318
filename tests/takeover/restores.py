"""However a runbook restores etcd, the member serves the backup, or refuses and prints two ways out that work."""

import re
import shutil
import signal
import struct
from pathlib import Path

from tests.harness.checks import expect, expect_equal, refused
from tests.harness.process import run
from tests.harness.waiting import wait_for
from tests.takeover.copies import database_of, restore_backup
from tests.takeover.faults import expect_refused
from tests.takeover.members import client_of, copy, digests

BOTH = "holds both Chainfire's data and etcd's"
IN_BACKUP, LATER = "in the backup", "written later"


def directories(member):
    return [member.data, *([Path(member.flags["wal_dir"])] if member.flags.get("wal_dir") else [])]


def restore_into(member, data, wal=None):
    identity = [f"--name={member.name}", f"--initial-cluster={member.flags['initial_cluster']}", f"--initial-advertise-peer-urls={member.peer_url}"]
    run("etcdutl", "snapshot", "restore", "backup.db", *identity, f"--data-dir={data}", *([f"--wal-dir={wal}"] if wal else []))


def restored_member(member, wal=None):
    shutil.rmtree("restored", ignore_errors=True)
    restore_into(member, "restored", wal)
    return Path("restored/member")


def replace_member(member, wal=None):
    shutil.rmtree(member.data / "member")
    restored_member(member, wal).rename(member.data / "member")


def copy_over_member(member):
    """The directory `db` keeps cp from replacing it, but the other files arrive."""
    refused(run, "cp", "--archive", restored_member(member), member.data, saying="cannot overwrite directory")


def move_into_member(member):
    run("mv", restored_member(member), member.data / "member")


def copy_over_database(member):
    shutil.copy("backup.db", database_of(member))


def copy_beside_database(member):
    shutil.copy("backup.db", database_of(member).parent)


def copy_into_new_member(member):
    shutil.rmtree(member.data / "member")
    database_of(member).parent.mkdir(parents=True)
    copy_over_database(member)


def replace_member_and_wal_files(member):
    replace_member(member, "restored/wal")
    run("sh", "-c", 'rm -f "$0"/*.wal && mv restored/wal/*.wal "$0"', member.flags["wal_dir"])


def replace_member_and_wal_dir(member):
    shutil.rmtree("moved.wal", ignore_errors=True)
    Path(member.flags["wal_dir"]).rename("moved.wal")
    replace_member(member, member.flags["wal_dir"])


WAYS = (replace_member, copy_over_member, move_into_member, copy_over_database, copy_beside_database, copy_into_new_member)
WAYS_WITH_WAL_DIR = (replace_member, copy_over_database, replace_member_and_wal_files, replace_member_and_wal_dir)


def move_aside(*paths):
    for path in paths:
        aside = Path("aside", path)
        aside.parent.mkdir(parents=True, exist_ok=True)
        path.rename(aside)


def keep_chainfires(message):
    found = re.search(r"move 'member' out of ([\w.]+), and put an empty file in its place(?:, and put back any log-\* that you moved out of ([\w.]+))?\. To", message)
    move_aside(Path(found[1], "member"))
    Path(found[1], "member").touch()
    for log in Path().glob("moved.wal/log-*"):
        log.rename(Path(found[2], log.name))


def use_etcds(member, message):
    if found := re.search(r"move everything except 'member'( and the \*\.wal files)? out of (.+?)\. Then", message):
        paths = [path for it in found[2].split(" and ") for path in Path(it).iterdir()]
        move_aside(*(it for it in paths if it.name != "member" and not (found[1] and it.suffix == ".wal")))
    else:
        named = re.search(r"each host move (.+?) aside and run 'etcdutl snapshot restore'", message)[1].split(" and ")
        move_aside(*map(Path, named))
        restore_into(member, *named)


def expect_value(cluster, member, value):
    cluster.replace(member).wait_logged()
    expect_equal(member.ctl("get", "key", "--print-value-only").strip(), value, "the value")
    member.server.stop(signal.SIGTERM)


def prepare(cluster, member, program):
    """Leave a stopped member that has written after its backup. Return a function that goes back to that."""
    member.flags["initial_cluster"] = f"{member.name}={member.peer_url}"
    cluster.replace(member, program=program).wait_logged()
    member.ctl("put", "key", IN_BACKUP)
    member.ctl("snapshot", "save", "backup.db")
    cluster.replace(member).wait_logged()
    member.ctl("put", "key", LATER)
    member.server.stop(signal.SIGTERM)
    wait_for("the end of the takeover", lambda: not (member.data / "takeover.tmp").exists())
    for directory in directories(member):
        copy(directory, f"{directory}.saved")

    def reset():
        for directory in ("aside", "moved.wal"):
            shutil.rmtree(directory, ignore_errors=True)
        for directory in directories(member):
            copy(f"{directory}.saved", directory)

    return reset


def refusal(cluster, member):
    before = [digests(it) for it in directories(member)]
    cluster.expect_problem(member, BOTH)
    for forces in ("true", None):
        cluster.replace(member, force_new_cluster=forces).expect_exit(1, BOTH)
    expect_equal([digests(it) for it in directories(member)], before, "the directories after a refusal")
    return member.server.log.read_text()


def try_ways(cluster, member, reset, ways):
    for way in ways:
        print(f"       {member.name}: {way.__name__}")
        way(member)
        message = refusal(cluster, member)
        keep_chainfires(message)
        expect_value(cluster, member, LATER)
        reset()
        way(member)
        use_etcds(member, message)
        expect_value(cluster, member, IN_BACKUP)
        reset()


def origins(cluster):
    """Two members, each alone in its cluster, and the programs that create their directories."""
    return zip(cluster.add(["created", "taken_over"]), (cluster.ours, cluster.program), strict=True)


def restored_beside(cluster):
    for member, program in origins(cluster):
        reset = prepare(cluster, member, program)
        try_ways(cluster, member, reset, WAYS)
        # For etcd, the directory would now be empty.
        shutil.rmtree(member.data / "member")
        refused(restore_into, member, member.data, saying="not empty")
        cluster.replace(member).expect_exit(1, "was moved, deleted or emptied")
        (member.data / "member").touch()
        expect_value(cluster, member, LATER)
        shutil.rmtree(member.data)
        member.data.mkdir(mode=0o700)
        database_of(member).parent.mkdir(parents=True)
        copy_over_database(member)
        expect_refused(cluster, member, "restore a copied database with", force_new_cluster="true")
        shutil.rmtree(member.data)
        restore_into(member, member.data)
        expect_value(cluster, member, IN_BACKUP)


def restored_with_wal_dir(cluster):
    for member, program in origins(cluster):
        member.flags["wal_dir"] = f"{member.name}.wal"
        reset = prepare(cluster, member, program)
        try_ways(cluster, member, reset, WAYS_WITH_WAL_DIR)
        # The operator replaces the data directory, and forgets the other.
        shutil.rmtree(member.data)
        restore_into(member, member.data)
        cluster.replace(member).expect_exit(2, "move that log aside")
        move_aside(*Path(member.flags["wal_dir"]).glob("log-*"))
        cluster.replace(member).expect_exit(1, "cannot take over")
        for directory in directories(member):
            shutil.rmtree(directory)
        restore_into(member, *directories(member))
        expect_value(cluster, member, IN_BACKUP)


def restored_on_three(cluster):
    """Every host refuses, and the printed way gives one cluster with the backup."""
    a, *_ = cluster.add("abc")
    for member in cluster.members:
        member.program = cluster.ours
    cluster.start()
    cluster.check()
    a.ctl("snapshot", "save", "backup.db")
    a.ctl("put", "k/later", LATER)
    cluster.kill()
    for member in cluster.members:
        replace_member(member)
        use_etcds(member, refusal(cluster, member))
    cluster.replace_all()
    cluster.check()


def mark_as_used_by_3_6(member):
    """Turn the record `confState` into the storage version, which etcd 3.5 does not write."""
    data = database_of(member).read_bytes()
    for value in set(re.findall(rb'confState(\{"voters".*?\})', data)):
        data = data.replace(struct.pack("<II", 9, len(value)), struct.pack("<II", 14, 5))
        data = data.replace(b"confState" + value, b"storageVersion3.6.0" + value[10:])
    expect(b"storageVersion" in data, "the database has no confState")
    database_of(member).write_bytes(data)


def without_snap_files(cluster):
    """As etcdutl 3.8 restores. The members of the backup's cluster are gone."""
    a, *_ = cluster.add("abcd")
    cluster.start()
    cluster.check()
    a.ctl("snapshot", "save", "backup.db")
    cluster.kill()
    cluster.members.pop()
    for member in cluster.members:
        restore_backup(cluster, member, "--initial-cluster-token=second")
        run("rm", *member.data.glob("member/snap/*.snap"))
    cluster.replace_all()
    cluster.check()
    expect_equal(sorted(a.listed()), list("abc"), "the members")


def members_from_database(cluster):
    """The WAL no longer has its start, so only a database of etcd 3.6 or later has the members."""
    (a,) = cluster.add("a")
    cluster.start(snapshot_count=5, max_wals=1)
    a.ctl("member", "add", "l", "--learner", "--peer-urls=http://127.0.0.1:9000")
    oldest, client = min(a.data.glob("member/wal/*.wal")), client_of(a)
    for _ in range(80):
        client.call("Txn", failure=[{"put": {"key": b"unused", "value": bytes(1_000_000)}}])
    cluster.check()
    wait_for("etcd to purge its WAL", lambda: not oldest.exists())

    def members():
        return sorted((it["ID"], it["peerURLs"], it.get("isLearner")) for it in a.listed().values())

    expected = members()
    a.server.stop(signal.SIGTERM)
    run("rm", *a.data.glob("member/snap/*.snap"))
    expect_refused(cluster, a, ".snap: No such file")
    mark_as_used_by_3_6(a)
    cluster.replace(a).wait_logged()
    cluster.check()
    expect_equal(members(), expected, "the members")
