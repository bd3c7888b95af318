"""Listeners, probes, alarms and the log."""

import json
import socket
from pathlib import Path

from tests.harness.checks import expect, expect_equal, refused
from tests.harness.etcd import peer_flags
from tests.harness.process import run
from tests.harness.waiting import TIMEOUT_S, wait_for
from tests.harness.web import http_get


def listeners(cluster):
    (a,) = cluster.add("a")
    a.flags["listen_client_urls"] += f",unix://{Path.cwd()}/socket"
    a.flags |= {"cors": "http://good.test", "host_whitelist": "localhost,::1"}
    cluster.start()
    cluster.kill()
    cluster.start()
    run("etcdctl", f"--endpoints=unix://{Path.cwd()}/socket", "put", "k", "v")
    if "::1" in run(*a.host.command("ip", "address")):
        expect_equal(a.curl("http://[::1]:2379/livez"), "ok\n", "IPv6")
    else:
        print("NOT CHECKED: IPv6")
    expect_equal(http_get(a.address, 2379, "/version")[0], 421, "a host that is not listed")
    read = ("-i", "http://localhost:2379/v3/kv/range", "-d", '{"key":"aw=="}', "-H")
    good, bad = (a.curl(*read, f"Origin: http://{it}.test").lower() for it in ("good", "bad"))
    expect("allow-origin: http://good.test" in good and "kvs" in good, good)
    expect("allow-origin" not in bad, bad)
    Path("empty").write_bytes(bytes(5))
    for authority in ("a:2379,b:2379", "#initially=[a:1;b:2]", "127.0.0.1%3A2379", "http://a:1", "a:1," * 200):
        call = ("-i", "--http2-prior-knowledge", "-HContent-Type:application/grpc", f"-HHost:{authority}")
        response = a.curl(*call, "--data-binary", "@empty", f"{a.url}/etcdserverpb.Maintenance/Status")
        expect("grpc-status: 0" in response, f"{authority}: {response}")
    if cluster.is_chainfire:
        a.restart()
        with socket.create_connection((a.address, 2379), TIMEOUT_S) as stream:
            # A DATA frame on stream 0.
            stream.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes(9))
            a.wait_logged("protocol error")
        expect("\nchainfire_etcd_protocol_errors_total 1\n" in a.curl("localhost:2379/metrics"), "not counted")
        a.restart()
        refused(a.curl, "https://localhost:2379/version")
        a.wait_logged("this listener has no TLS")


def unix_peers(cluster):
    """The third member is added with a wrong URL, which is corrected before it starts."""

    def add(name):
        (member,) = cluster.add(name)
        member.peer_url = f"unix://{name}.socket:1"
        member.flags |= peer_flags(member.peer_url)
        return member

    a, b = add("a"), add("b")
    cluster.start()
    cluster.check()
    c = add("c")
    added = wait_for("member add", lambda: a.query("member", "add", "c", "--peer-urls=unix://wrong:1"))["member"]
    b.ctl("member", "update", f"{added['ID']:x}", f"--peer-urls={c.peer_url}")
    c.start(initial_cluster=cluster.initial(), initial_cluster_state="existing").wait_logged()
    cluster.check()
    listed = wait_for("the new member", lambda: a.listed().get("c"))
    expect_equal((listed["ID"], listed["peerURLs"]), (added["ID"], [c.peer_url]), "the new member")
    cluster.kill()
    cluster.start()
    cluster.check()


def root_role(cluster):
    a, b, c = cluster.add("abc")
    cluster.start()
    for command in ("user add root:r", "user grant-role root root", "auth enable"):
        a.ctl(*command.split())
    cluster.kill()
    cluster.start()
    if cluster.is_chainfire:
        wait_for("the status without a user", lambda: "Authentication Status: true" in a.ctl("auth", "status"))
    for member in cluster.members:
        member.client_flags = ["--user=root:r"]
    expect_equal(b.ctl("role", "list").split(), [], "the roles before root is added")
    c.ctl("role", "add", "root")
    refused(a.ctl, "role", "add", "root", saying="already exists")
    b.ctl("role", "grant-permission", "root", "read", "/", "--prefix")
    expect_equal(a.ctl("role", "list").split(), ["root"], "the roles")
    cluster.check()


def monitoring(cluster):
    a, b, c = cluster.add("abc")
    cluster.start(listen_metrics_urls="http://0.0.0.0:2381", quota_backend_bytes=1 << 20)
    cluster.check()

    def post(path, **request):
        return json.loads(a.curl(f"{a.url}/v3/maintenance/{path}", "-d", json.dumps(request)))

    wait_for("the storage version", lambda: post("status").get("storageVersion") == "3.6.0")
    expect_equal(post("status")["dbSizeQuota"], str(1 << 20), "the quota")
    expect_equal(post("hashkv", revision=2)["hash_revision"], "2", "the hashed revision")
    members = json.loads(http_get(a.address, 2380, "/members")[1])
    expect_equal({it["id"] for it in members}, {it["ID"] for it in a.listed().values()}, "/members")
    expect("\netcd_server_is_learner 0\n" in http_get(a.address, 2381, "/metrics")[1], "a series")
    a.ctl("put", "gone", "v")
    a.ctl("del", "gone")
    for series in ("mvcc_put_total 4", "mvcc_delete_total 1", "debugging_mvcc_keys_total 3"):
        expect(f"\netcd_{series}\n" in http_get(a.address, 2381, "/metrics")[1], series)
    if cluster.is_chainfire:
        series = '\netcd_server_request_duration_seconds_count{success="true",type="DeleteRange"} 1\n'
        wait_for(series, lambda: series in http_get(a.address, 2381, "/metrics")[1])
    for line in a.server.log.read_text().splitlines():
        expect(line.startswith("ready ") or {"level", "ts", "caller", "msg"} <= json.loads(line).keys(), line)
    for alarm, error in (("NOSPACE", "database space exceeded"), ("CORRUPT", "corrupt cluster")):
        post("alarm", action="ACTIVATE", memberID=7, alarm=alarm)
        b.restart()
        expect(alarm in b.ctl("alarm", "list"), "the alarm is not listed")
        refused(b.ctl, "put", "k", "v", saying=error)
        c.ctl("alarm", "disarm")
        cluster.check()
    b.server.stop()
    if cluster.is_chainfire:
        refused(a.ctl, "member", "remove", f"{a.listed()['c']['ID']:x}", saying="start the other voters first\"")
    c.server.stop()
    for port in (2379, 2381):
        wait_for("unreadiness", lambda port=port: http_get(a.address, port, "/readyz/linearizable_read")[0] == 503)
        expect_equal(http_get(a.address, port, "/readyz?exclude=linearizable_read"), (200, "ok\n"), "exclude")
        expect_equal(http_get(a.address, port, "/livez?verbose")[1], "[+]serializable_read ok\nok\n", "verbose")
    refused(a.ctl, "member", "list", "--command-timeout=1s")


def import_of_a_prefix(cluster):
    source, target = cluster.add("ab")
    source.program = "etcd"
    for member in cluster.members:
        member.start().wait_logged()
    for command in (
        "put t/a 1", "put u/a 2", "user add root:r", "user add ann:a", "role add t",
        "role grant-permission t read t/ --prefix", "user grant-role ann t", "auth enable",
    ):  # fmt: skip
        source.ctl(*command.split())
    connection = ["--endpoints", f"{target.address}:2380", "--credentials", "b.etcd/root-credentials.toml"]
    run(cluster.chainfire, *connection, "import", "--from-etcd", source.url, "--etcd-user=ann:a", "--prefix=t/")
    expect_equal(target.ctl("get", "", "--prefix").split(), ["t/a", "1"], "imported")
