"""What happens to a member's flags and files between two starts."""

import shutil
import signal
from pathlib import Path

from tests.harness.certificates import certificate
from tests.harness.checks import expect, expect_equal
from tests.harness.process import run
from tests.harness.waiting import expect_throughout, wait_for


def changed_flags(cluster):
    a, b, c = cluster.add("abc")
    for member in cluster.members:
        member.data.mkdir()
        (member.data / "member_id").touch()
    cluster.start(initial_cluster_token="one")
    cluster.check()
    run("chmod", "-R", "g+rw", a.data)
    for changes in (
        {"initial_cluster": None, "initial_advertise_peer_urls": None},
        {"initial_cluster_state": "existing", "initial_cluster_token": "other"},
        {"initial_cluster": "x=https://127.0.0.1:1"},
        {"name": "new:name", "data_dir": a.data, "advertise_client_urls": f"{a.url},http://a.test:1"},
    ):
        a.restart(**changes)
        cluster.check(a)
    wait_for("its URLs", lambda: len(b.listed().get("new:name", {}).get("clientURLs", [])) == 2)
    before = b.listed()
    wait_for("the removal", lambda: b.ctl("member", "remove", f"{before['c']['ID']:x}"))
    c.expect_exit(0)
    cluster.kill()
    for member in cluster.members:
        shutil.rmtree(member.data)
    if cluster.is_chainfire:
        a.start(initial_cluster_token="mistyped").wait_logged("every initial member")
        a.server.stop()
    cluster.start(initial_cluster_token="two")
    expect(b.listed()["b"]["ID"] != before["b"]["ID"], "the token does not change the IDs")


def move_to_https(cluster):
    certificate("ca")
    for member in cluster.add("abc"):
        certificate(member.name, f"IP:{member.address}", ca="ca")
        member.use_files("peer_", member.name)
    cluster.start()
    for member, port in zip(cluster.members, (2380, 2390, 2380), strict=True):
        member.listen_for_peers("https", port)
        member.ctl("member", "update", f"{member.listed()[member.name]['ID']:x}", f"--peer-urls={member.peer_url}")
        member.restart()
        cluster.check()
        listed = {name: it["peerURLs"] for name, it in member.listed().items()}
        expect_equal(listed, {it.name: [it.peer_url] for it in cluster.members}, "peer URLs")


def force_new_cluster(cluster):
    a, b, c = cluster.add("abc")
    cluster.start()
    cluster.check(a, c, b)
    cluster.kill()
    b.start(force_new_cluster="true").wait_logged()
    expect_equal(list(b.listed()), ["b"], "members")
    cluster.check(b)
    a.start().expect_exit(0)
    b.restart()
    cluster.members = [b]
    for member in (a, c):
        shutil.rmtree(member.data)
        cluster.members.append(member)
        cluster.join(member).wait_logged()
    cluster.check()


def wal_dir(cluster):
    (a,) = cluster.add("a")
    cluster.start(wal_dir="first")
    cluster.check()
    a.server.stop()
    Path("first").rename("second")
    if cluster.is_chainfire:
        a.start(wal_dir="first").expect_exit(1, "mount its disk")
        a.start(wal_dir="second", data_dir="unmounted").expect_exit(2, "correct --data-dir")
    cluster.start(wal_dir="second")
    cluster.check()
    a.server.stop(signal.SIGTERM)
    for source, copy in ((a.data, "copy"), (a.data, "detached"), ("second", "copied-wal")):
        run("cp", "-a", source, copy)
    if cluster.is_chainfire:
        a.start(data_dir="copy").expect_exit(2, "--wal-dir")
        a.start(data_dir="copy", wal_dir="empty").expect_exit(1, "missing")
        run(cluster.chainfire, "snapshot", "detach", "detached")
    cluster.start(data_dir="copy", wal_dir="copied-wal")
    expect_equal(a.ctl("del", "k/", "--prefix").strip(), "2", "keys in the copy")
    a.restart(wal_dir="second")
    cluster.check()


def emptied_directory(cluster):
    """`kubeadm reset` empties the directory of a member that is still running."""
    _, b, _ = cluster.add("abc")
    cluster.start()
    cluster.check()

    def files():
        return sorted(it.name for it in b.data.iterdir() if it.is_file())

    # The subdirectories stay: without them, the member would exit at its next flush.
    (b.data / "FORMAT").unlink()
    for name in files():
        (b.data / name).unlink()
    # These write the audit logs and the peer addresses.
    b.ctl("role", "add", "late")
    cluster.join(*cluster.add("d")).wait_logged()
    cluster.check()
    expect_throughout(3, lambda: not files(), f"files were recreated: {files()}")
