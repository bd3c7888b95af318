"""What an operator does: replace the members, put etcd back, restore a snapshot."""

import shutil
import signal
import time
from pathlib import Path

from tests.harness.checks import expect, expect_equal, refused
from tests.harness.process import run
from tests.harness.waiting import expect_throughout, wait_for
from tests.takeover.client import ALL, Client, Workload, expect_same
from tests.takeover.members import WAITING, client_of, digests


def host_by_host(cluster, leaders_turn, keys=1000):
    """Return the longest time without an acknowledged write, and how long etcd took to stop."""
    cluster.add_with_tls("abc")
    cluster.start(snapshot_count=20)
    leader = cluster.leader()
    order = [it for it in cluster.members if it is not leader]
    order.insert(leaders_turn, leader)
    first, second, third = order
    client_of(leader).fill(keys)
    listed, report = leader.listed(), cluster.dry_run(first)
    expect(report.returncode == 0 and "members     3" in report.stdout, report.stdout + report.stderr)
    clients = [client_of(it, timeout_s=1) for it in order]
    with Workload.running(clients) as workload:
        cluster.replace(first).wait_logged()
        workload.wait_progress(*clients)
        for path in ("/livez", "/readyz", "/health?serializable=false"):
            status, body = first.host.get_local(2381, path)
            expect(status == 200 and WAITING in body, f"{path}: {status} {body}")
        expect("waiting for a majority" in run(cluster.chainfire, "doctor", "--data-dir", first.data), "doctor is silent")
        began = time.monotonic()
        cluster.replace(second)
        stop_s = time.monotonic() - began
        second.wait_logged("ready node=")
        workload.wait_progress(*clients[:2])
        doctor = cluster.doctor(second, "--tls-ca=ca.crt", "--tls-cert=a.crt", "--tls-key=a.key").stdout
        expect(f"{third.name} does not run Chainfire yet" in doctor, doctor)
        refused(lambda: clients[2].call("Put", key=b"only in etcd"))
        cluster.replace(third, stop=signal.SIGKILL).wait_logged("ready node=")
    for member in order:
        expect_equal(member.listed(), listed, "the members")
        expect_equal(client_of(member).call("Range", **ALL, count_only=True)["count"], keys + 1, "keys")
    return workload.pause_s(since=began), stop_s


def leader_first(cluster):
    host_by_host(cluster, 0)
    for member in cluster.members:
        cluster.replace(member, program=cluster.program).server.process.wait(60)
        expect(member.server.process.returncode != 0, "etcd accepts the directory")
        shutil.rmtree(member.data / "member.etcd")
        cluster.replace(member).wait_logged()
    cluster.check()


def leader_second(cluster):
    host_by_host(cluster, 1)
    a, _, c = cluster.members
    a.ctl("member", "remove", f"{a.listed()['c']['ID']:x}")
    c.expect_exit(0)
    shutil.rmtree(c.data)
    cluster.join(c).wait_logged()
    cluster.check()


def leader_last(cluster):
    host_by_host(cluster, 2)


def put_back(cluster):
    a, b, c = cluster.add("abc")
    cluster.start()
    for stop in (signal.SIGTERM, signal.SIGKILL):
        a.server.stop()
        before = digests(a.data)
        cluster.replace(a).wait_logged(WAITING)
        cluster.check()
        a.server.stop(stop)
        after = {name: it for name, it in digests(a.data).items() if stop == signal.SIGTERM or name.startswith("member/")}
        expect_equal(after, before, "the directory of a member that waited")
        cluster.replace(a, program=cluster.program).wait_logged()
        cluster.check()
    # The member that is replaced last lacks writes, so the one that waits must be the source.
    b.server.stop()
    cluster.check(a, c)
    cluster.replace(a, stop=signal.SIGKILL).wait_logged(WAITING)
    cluster.replace(b)
    a.wait_logged("with this member's data")
    cluster.check(a, b)


def five_members(cluster):
    """With a cluster key file in place of trust, and the WAL on another disk."""
    cluster.trusts_network = False
    run(cluster.chainfire, "keygen", "--out=.")
    for member in cluster.add("abcde"):
        member.flags["wal_dir"], member.environment = f"{member.name}.wal", ["ETCD_CLUSTER_KEY=cluster-key.toml"]
    cluster.start()
    for command in ("user add root:secret", "user grant-role root root", "auth enable"):
        cluster.members[0].ctl(*command.split())
    for member in cluster.members:
        member.client_flags = ["--user=root:secret"]
    for place, member in enumerate(cluster.members):
        cluster.replace(member, stop=signal.SIGKILL).wait_logged(WAITING if place < 2 else "ready node=")
        cluster.check(member)
    # The manual's clean-up.
    for member in cluster.members:
        shutil.rmtree(member.data / "member.etcd")
        run("rm", *Path(member.flags["wal_dir"]).glob("*.wal"))
    cluster.check()
    cluster.replace_all()
    cluster.check()


def auto_tls(cluster):
    for member in cluster.add("abc"):
        member.flags |= {"peer_auto_tls": "true", "auto_tls": "true"}
        member.listen_for_peers("https")
        member.listen_for_clients("https")
        member.client_flags = ["--insecure-transport=false", "--insecure-skip-tls-verify"]
    cluster.start()
    for member in cluster.members:
        # The check downloads no snapshot from a server that it cannot verify.
        member.server.stop()
        expect("warning" not in (plan := cluster.plan(member)), plan)
        cluster.replace(member).wait_logged()
        cluster.check(member)
    cluster.replace_all()
    cluster.check()


def restore(cluster, names):
    """First etcd's own snapshot, then Chainfire's, without and with a bump."""
    first = cluster.add(names)[0]
    cluster.start()
    for bump in (0, 0, 1_000_000_000):
        cluster.check()
        first.ctl("snapshot", "save", "backup.db")
        first.ctl("put", "k/later", "is not in the snapshot")
        dumps = []
        for program in (cluster.program, None):
            cluster.kill()
            for member in cluster.members:
                shutil.rmtree(member.data)
                flags = [f"--name={member.name}", f"--data-dir={member.data}", f"--initial-cluster={cluster.initial()}", f"--initial-advertise-peer-urls={member.peer_url}"]
                flags += [f"--bump-revision={bump}", "--mark-compacted"] if bump else []
                run("etcdutl", "snapshot", "restore", "backup.db", *flags)
            cluster.replace_all(program)
            wait_for("client URLs", lambda: all(it.get("clientURLs") for it in first.listed().values()))
            dumps.append(client_of(first).dump())
        expect_same(dumps[1], dumps[0])
    cluster.check()


def restore_one(cluster):
    restore(cluster, "a")
    (member,) = cluster.members
    command = [cluster.chainfire, "--endpoints", f"{member.address}:2380", "--credentials", member.data / "root-credentials.toml"]
    # The importer shares the reader, and must accept the record that the bump adds.
    run(*command, "import", "--dry-run", "--allow-new-revisions", "--from-etcd-snapshot", member.data / "member.etcd/snap/db")


def restore_with_password(cluster):
    (member,) = cluster.add("a")
    cluster.replace(member).wait_logged()
    for command in ("user add root:secret", "user grant-role root root", "auth enable"):
        member.ctl(*command.split())
    member.client_flags = ["--user=root:secret"]
    cluster.check()
    member.ctl("snapshot", "save", "backup.db")
    run("etcdutl", "snapshot", "restore", "backup.db", "--data-dir=restored")
    member.restart(data_dir="restored")
    cluster.check()
    refused(Client(member.address).call, "UserList")


def restore_three(cluster):
    restore(cluster, "abc")


def read_only(cluster):
    a, b, _ = cluster.add("abc")
    cluster.start()
    cluster.replace_all()
    command = [cluster.chainfire, "--endpoints", f"{a.address}:2380", "--credentials", a.data / "root-credentials.toml"]
    client = client_of(b)
    with Workload.running([client_of(it, timeout_s=2) for it in cluster.members]):
        refused(run, *command, "snapshot", "save", "missing/file", "--read-only", saying="accepts writes again")
        client.call("Put", key=b"leased", lease=client.call("LeaseGrant", TTL=4)["ID"])
        saved = run(*command, "snapshot", "save", "for-etcd.db", "--format=etcd", "--no-auth", "--read-only")
        for write in ("put k v", "del leased", "lease grant 9", "compact 2", "role add r", "user add u:p"):
            refused(b.ctl, *write.split(), saying="read-only")
        cluster.replace(cluster.leader(), stop=signal.SIGKILL).wait_logged()
        expect("the cluster is read-only" in cluster.doctor(a).stdout, "doctor is silent")
        revision = int(saved.split()[1])
        expect_throughout(5, lambda: client.call("Range", key=b"leased")["header"]["revision"] == revision, "the store changed")
        run(*command, "read-only", "off")
        wait_for("the lease to expire", lambda: not client.call("Range", key=b"leased").get("kvs"))
    wait_for("the audit log", lambda: "read_only" in "".join(it.read_text() for it in Path().glob("*.etcd/audit-admin.log")))
