"""All data directories are lost, and the operator has only what `doctor` and the manual told them to keep."""

import os
import shutil
from pathlib import Path
from unittest import mock

from tests.archive import s3
from tests.archive.archived import KEY, ArchivedCluster
from tests.harness.checks import expect, expect_equal, refused
from tests.harness.cluster import Member
from tests.harness.process import run
from tests.harness.waiting import wait_for

NO_COPY = "no current copy outside the data directory"


def findings(cluster: ArchivedCluster) -> str:
    """What `doctor` prints beside the first member."""
    command = [cluster.chainfire, "--data-dir", cluster.members[0].data, "doctor"]
    return run(*cluster.members[0].host.command("sh", "-c", '"$@" || true', "sh", *command))


def expect_key_finding(cluster: ArchivedCluster, names: str) -> None:
    """`doctor` asks for a copy of the key on exactly these members."""

    def is_reported() -> bool:
        printed = " ".join(findings(cluster).split())
        expect("the last restorable point" in printed and "unreachable" not in printed, printed)
        expect(f"{NO_COPY} on {names} " in f"{printed} " if names else NO_COPY not in printed, printed)
        return True

    wait_for("doctor's finding", is_reported, interval_s=0.5)


def enable_archive(cluster: ArchivedCluster) -> None:
    Path("archive").mkdir()
    cluster.url = Path("archive").absolute().as_uri()
    for member in cluster.members:
        member.flags["archive"] = cluster.url


def lose_data(cluster: ArchivedCluster) -> None:
    cluster.kill()
    for member in cluster.members:
        shutil.rmtree(member.data)


def restore_all(cluster: ArchivedCluster, source: str, *flags: str) -> None:
    for member in cluster.members:
        own = [f"--data-dir={member.data}", f"--name={member.name}", f"--initial-cluster={cluster.initial()}"]
        run(cluster.chainfire, "snapshot", "restore", source, KEY, "--new-cluster", *own, *flags)
    cluster.start()
    cluster.check()


def wait_archived(cluster: ArchivedCluster) -> None:
    revision = cluster.members[0].query("get", "k")["header"]["revision"]
    wait_for("the archive", lambda: f"to revision {revision} " in run(cluster.chainfire, "snapshot", "list", cluster.url))


def with_own_certificates(member: Member) -> None:
    """Each member has a directory for its peer key. Clients have rights only because the members share their key."""
    Path(member.name).mkdir()
    member.flags["peer_key_file"] = shutil.copy(f"{member.name}.key", member.name)
    del member.flags["client_cert_auth"]


def lone_member(cluster: ArchivedCluster) -> None:
    (member,) = cluster.add("a")
    enable_archive(cluster)
    member.start().expect_exit(2, saying="chainfire keygen")
    member.start(archive=None).wait_logged()
    cluster.check()
    member.restart()
    expect_key_finding(cluster, "a")
    member.flags["cluster_key"] = shutil.copy(member.data / "cluster-key.toml", ".")
    member.restart()
    expect_key_finding(cluster, "")
    cluster.check()
    wait_archived(cluster)
    lose_data(cluster)
    restore_all(cluster, cluster.url)


def generated_key(cluster: ArchivedCluster) -> None:
    """A copy of the generated key, by a flag or beside the peer key, changes neither clients' rights nor joins."""
    *_, joiner = cluster.add_with_tls("abcd")
    for member in cluster.members:
        with_own_certificates(member)
    cluster.members.remove(joiner)
    a, b, c = cluster.members
    cluster.start()
    enable_archive(cluster)
    for member in cluster.members:
        member.restart()
    expect_key_finding(cluster, "a, b, c")
    shutil.copy(a.data / "cluster-key.toml", ".")
    shutil.copy("cluster-key.toml", a.name)
    expect_key_finding(cluster, "b, c")
    for member in (a, b, c):
        member.flags["cluster_key"] = "cluster-key.toml"
        member.restart()
    expect_key_finding(cluster, "")
    cluster.check()

    cluster.members.append(joiner)
    joiner.flags["archive"] = cluster.url
    cluster.join(joiner).wait_logged()
    cluster.check()
    expect_key_finding(cluster, "d")
    wait_archived(cluster)
    a.ctl("snapshot", "save", "saved.db")
    lose_data(cluster)
    cluster.members.remove(joiner)
    saved = dict(cluster.pairs)
    restore_all(cluster, cluster.url)

    # After a restore of a file, the kept key must still be the one that seals the archive.
    lose_data(cluster)
    cluster.pairs = saved
    for member in cluster.members:
        del member.flags["cluster_key"]
    restore_all(cluster, "saved.db", "--generation=2")
    for member in cluster.members:
        expect_equal((member.data / "cluster-key.toml").read_text(), Path("cluster-key.toml").read_text(), "the restored key")


def taken_over(cluster: ArchivedCluster) -> None:
    """The check fails without a key, but a takeover that is started anyway serves and archives."""
    cluster.program = Path(shutil.which("etcd"))
    (member,) = cluster.add("a")
    cluster.start()
    cluster.check()
    enable_archive(cluster)
    cluster.expect_problem(member, "need a cluster key that outlasts")
    cluster.replace(member).wait_logged()
    expect_key_finding(cluster, "a")
    cluster.expect_problem(member, "copy that file to another place")
    member.flags["cluster_key"] = shutil.copy(member.data / "cluster-key.toml", ".")
    member.restart()
    expect_key_finding(cluster, "")
    cluster.check()
    wait_archived(cluster)
    lose_data(cluster)
    restore_all(cluster, cluster.url)


def credentials_file(cluster: ArchivedCluster) -> None:
    """A member serves without the file, and uses each new version of it without a restart."""
    file = Path("s3-credentials").absolute()

    def write(secret: str) -> None:
        file.write_text(f"[default]\naws_access_key_id = {s3.KEY}\naws_secret_access_key = {secret}\n")

    def wait_reported(text: str) -> None:
        cluster.check()
        wait_for(f"doctor to say '{text}'", lambda: text in " ".join(findings(cluster).split()), interval_s=0.5)

    with mock.patch.dict(os.environ, AWS_ACCESS_KEY_ID="", AWS_SECRET_ACCESS_KEY="", AWS_SHARED_CREDENTIALS_FILE=str(file)):
        (member,) = cluster.add("a")
        cluster.proxy.serve_on(member.host)
        cluster.name_key([member])
        cluster.start(archive=cluster.url)
        wait_reported("AWS_SHARED_CREDENTIALS_FILE: cannot read")
        file.write_text(f"[other]\naws_secret_access_key = {s3.SECRET}")
        printed = refused(run, cluster.chainfire, "snapshot", "list", cluster.url, saying="in the section [default]")
        expect(s3.SECRET not in printed, printed)
        write("revoked")
        wait_reported("access was denied")
        write(s3.SECRET)
        wait_archived(cluster)
        lose_data(cluster)
        restore_all(cluster, cluster.url)


SHORT = (lone_member,)
LONG = (generated_key, taken_over, credentials_file)
