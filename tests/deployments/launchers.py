"""What the programs that launch etcd pass to it, and what they look for."""

import re
import shutil
import signal
import socket
import ssl
from pathlib import Path

from tests.deployments.trust import tls
from tests.harness.certificates import certificate
from tests.harness.checks import expect, expect_equal, refused
from tests.harness.process import run
from tests.harness.waiting import TIMEOUT_S, expect_throughout, wait_for
from tests.harness.web import Gateway, b64, http_get

IS_MEMBER = "established TCP streaming connection with remote peer"
IS_NO_MEMBER = "the member has been permanently removed from the cluster|ignored streaming request; ID mismatch"


def any_peer_port(cluster):
    """Kubernetes' integration tests let the system choose the peer port."""
    for member, advertised in zip(cluster.add("ab"), (None, "http://127.0.0.1:0"), strict=True):
        member.flags |= {"listen_peer_urls": "http://127.0.0.1:0", "initial_advertise_peer_urls": advertised}
        member.start().wait_logged()
        member.ctl("put", "k", "v")
        member.restart()
        expect_equal(member.ctl("get", "k").split(), ["k", "v"], "after a restart")
        expect_equal(member.listed()[member.name]["clientURLs"], [member.url], "the member")


def configuration_file(cluster):
    members = cluster.add("abc")
    initial = ",".join(f"{it.name * 300}={it.peer_url.upper()}" for it in members)
    for member in members:
        Path(f"{member.name}.yaml").write_text(f"""
            name: overridden
            name: {member.name * 300}
            Data-Dir: {member.data}
            shared: &shared {{initial-cluster: "{initial}"}}
            <<: *shared
            listen-client-urls: {member.url.upper()}
            advertise-client-urls: {member.url.upper()}
            listen-peer-urls: {member.peer_url.upper()}
            initial-advertise-peer-urls: {member.peer_url.upper()}
            socket-options: {{reuse-address: true, reuse-port: true}}
            force-new-cluster: off
            auto-compaction-mode: revision
            auto-compaction-retention: 5m
        """)
    for _ in range(2):
        for member in members:
            member.start(config_file=f"{member.name}.yaml")
        for member in members:
            member.wait_logged()
        cluster.check()
        for member in members:
            listed = member.listed()[member.name * 300]
            expect_equal(listed["peerURLs"] + listed["clientURLs"], [member.peer_url, member.url], "the URLs")
            expect((member.data / "member/wal").is_dir(), "RKE2 would not find the member")
            expect((member.data / "member/snap/db").exists(), "a launcher would join again")
        cluster.kill()


def guard(cluster):
    """etcd refuses a node's directory, even after an operator deletes what etcd complains about."""
    (a,) = cluster.add("a")
    cluster.start()
    cluster.check()
    cluster.kill()
    for deleted, flags in ((None, {}), (None, {"wal_dir": "wal"}), ("wal", {}), ("snap", {})):
        shutil.rmtree("copy", ignore_errors=True)
        run("cp", "--archive", a.data, "copy")
        if deleted:
            shutil.rmtree(f"copy/member/{deleted}")
        a.program = "etcd"
        for forces in ("false", "true"):
            a.start(data_dir="copy", force_new_cluster=forces, **flags)
            expect(a.server.process.wait(TIMEOUT_S) != 0, a.server.log_tail())
            expect(re.search("is a directory|file not found", a.server.log.read_text()), a.server.log_tail())
    a.program = cluster.program
    # etcd has created a database in the last copy.
    a.start(data_dir="copy").expect_exit(1, "move 'member' out of copy")
    shutil.rmtree("copy/member")
    Path("copy/member").touch()
    a.start(data_dir="copy").wait_logged()
    expect(a.ctl("get", "k/000"), "the key is gone")


def membership_in_the_log(cluster):
    """Bitnami's entry point starts a member, and reads from its log whether to keep its data."""
    a, _, c = cluster.add("abc")
    cluster.start()
    cluster.check()

    def verdict():
        c.server.stop(signal.SIGTERM)
        c.start(initial_cluster_state="existing")
        return wait_for("a verdict", lambda: re.search(f"{IS_MEMBER}|{IS_NO_MEMBER}", c.server.log.read_text()))[0]

    c.server.stop(signal.SIGTERM)
    run("cp", "--archive", c.data, "older")
    expect_equal(verdict(), IS_MEMBER, "a member")
    cluster.check()
    c.server.stop(signal.SIGTERM)
    c.data.rename("newer")
    Path("older").rename(c.data)
    (c.data / "state/CURRENT").write_text("7 00000000\n")
    expect(verdict() != IS_MEMBER, "a member on a corrupt and outdated directory")
    c.server.stop(signal.SIGTERM)
    shutil.rmtree(c.data)
    Path("newer").rename(c.data)
    wait_for("the removal", lambda: a.ctl("member", "remove", f"{a.listed()['c']['ID']:x}"))
    expect(verdict() != IS_MEMBER, "a removed member")
    wait_for("member add", lambda: a.ctl("member", "add", "c", f"--peer-urls={c.peer_url.upper()}"))
    expect(verdict() != IS_MEMBER, "a member that was added again, on its old data")


def visible_flags(cluster):
    (a,) = cluster.add("a")
    cluster.start(auto_compaction_mode="revision", auto_compaction_retention=10, election_timeout=5000, bcrypt_cost=5)
    api = Gateway(f"{a.address}:2379")
    for _ in range(30):
        api("kv/put", key=b64(b"k"))
    expect_throughout(12, lambda: api("kv/range", key=b64(b"k"), revision=2), "compacted before five minutes")
    expect_equal(api("lease/grant", TTL=1)["TTL"], "8", "the shortest lease")
    api("auth/user/add", name="ann", password="secret")
    expect(b"$2a$05$" in b"".join(api.snapshot()), "--bcrypt-cost")

    pings = {"grpc_keepalive_interval": "1s", "grpc_keepalive_timeout": "1s"}
    a.restart(enable_grpc_gateway="false", auto_compaction_retention="1s", **pings)
    expect("404" in api.refusal("kv/range", key=b64(b"k")), "the JSON API is on")
    expect_equal(http_get(a.address, 2379, "/health")[0], 200, "/health")
    wait_for("a compaction", lambda: refused(a.ctl, "get", "k", "--rev=2", saying="compacted"))
    with socket.create_connection((a.address, 2379), 50) as silent:
        silent.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4" + bytes(5))
        expect(b"\0\0\x08\x06\0" in silent.makefile("rb").read(), "closed without a ping")

    a.restart(max_learners=1 if cluster.is_chainfire else None)
    add = ("member", "add", "learner", "--learner")
    wait_for("a learner", lambda: a.ctl(*add, "--peer-urls=http://127.0.0.1:1"))
    refused(a.ctl, *add, "--peer-urls=http://127.0.0.1:2", saying="too many learner")


def p521(cluster):
    (a,) = cluster.add("a")
    certificate("ca", curve="P-521")
    certificate("forged", ca="ca", curve="P-521")
    certificate("ca", curve="P-521")
    certificate("a", f"IP:{a.address}", ca="ca", curve="P-521")
    certificate("p256", ca="ca")
    a.use_tls("a")
    cluster.start()
    cluster.check()
    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
        statuses = [http_get(a.address, 2379, "/version", tls(it, version))[0] for it in ("a", "p256", "forged")]
        expect_equal(statuses, [200, 200, 0], version.name)

    # A client has pinned the certificate that etcd generated.
    (b,) = cluster.add("b")
    b.listen_for_clients("https")
    b.flags |= {"listen_client_urls": b.url, "auto_tls": "true"}
    b.client_flags = [f"--cacert={b.data}/fixtures/client/cert.pem"]
    for b.program in ("etcd", cluster.program):
        b.restart()
        b.ctl("put", "k", "v")


def dashboard_series(cluster):
    """Every query of etcd's dashboard finds a series before the first client connects."""
    cluster.add("abc")
    cluster.start(listen_metrics_urls="http://0.0.0.0:2381")
    patterns = [
        "etcd_server_has_leader", "etcd_server_leader_changes_seen_total", "etcd_mvcc_db_total_size_in_bytes",
        "process_resident_memory_bytes", "etcd_network_peer_round_trip_time_seconds_bucket",
        'grpc_server_started_total.*"unary"', 'grpc_server_handled_total.*"Unavailable".*"unary"',
        *(f'grpc_server_{it}_total.*pb.{of}".*bidi_stream' for it in ("started", "handled") for of in ("Watch", "Lease")),
        *(f"etcd_disk_{it}_duration_seconds_bucket" for it in ("wal_fsync", "backend_commit")),
        *(f"etcd_network_{of}_{it}_bytes_total" for it in ("sent", "received") for of in ("client_grpc", "peer")),
        *(f"etcd_server_proposals_{it}" for it in ("pending", "failed_total", "committed_total", "applied_total")),
    ]  # fmt: skip
    for member in cluster.members:
        for pattern in patterns:
            wait_for(pattern, lambda it=pattern, at=member.address: re.search(f"\n{it}", http_get(at, 2381, "/metrics")[1]))
