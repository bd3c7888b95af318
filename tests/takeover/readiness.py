"""A waiting member is ready only if the clients of each listener are served, and the check foresees that."""

import signal

from tests.harness.checks import expect, refused
from tests.harness.process import run
from tests.harness.waiting import TIMEOUT_S, wait_for
from tests.takeover.members import METRICS, WAITING, client_of, is_ready

LOCAL = "http://127.0.0.1:2378"


def local_ctl(member, *arguments):
    return run(*member.host.command("etcdctl", f"--endpoints={LOCAL}", *arguments))


def own_certificates(cluster):
    """Each certificate names one host, and a local listener has no TLS."""
    a, b, _ = cluster.add_with_tls("abc")
    for member in cluster.members:
        member.flags["listen_client_urls"] += f",{LOCAL}"
    cluster.start(bcrypt_cost=4)
    expect("warning" not in (plan := cluster.plan(a)), plan)
    cluster.replace(a, stop=signal.SIGKILL).wait_logged()
    cluster.check(a)
    local_ctl(a, "put", "local", "client")
    expect('"true"' in a.curl(f"{LOCAL}/health"), "HTTP is not served")
    refused(a.curl, "--cacert", "ca.crt", f"{a.url}/health")
    refused(a.curl, f"http://{a.address}:2379/health")
    # From here on, the certificate of the waiting member is an administrator's, and a client's is not.
    client = client_of(a, certificate="c")
    client.call("Put", key=b"open")
    for command in ("user add root:secret", "user grant-role root root", "user add a:a", "user grant-role a root", "auth enable"):
        b.ctl(*command.split())
    a.wait_logged("authentication is enabled")
    expect(not is_ready(a), "ready although its clients fail")
    wait_for("etcd to see the client", lambda: refused(lambda: client.call("Put", key=b"closed"), saying="permission denied"))
    refused(a.curl, f"{LOCAL}/health")
    a.server.stop()
    expect("not ready before the changeover" in (plan := cluster.plan(a)), plan)


def certificate_of_a_user(cluster):
    """Authentication is disabled, but would give the waiting member's clients the rights of its certificate."""
    a, b, _ = cluster.add_with_tls("abc")
    cluster.start()
    b.ctl("user", "add", "a", "--no-password")
    a.ctl("get", "k")
    a.server.stop(signal.SIGTERM)
    expect('names the user "a"' in (plan := cluster.plan(a)), plan)
    cluster.replace(a).wait_logged("names the user")
    expect(not is_ready(a), "ready although its clients fail")


def separate_http(cluster):
    """Also with a learner, which is the first by its address."""
    learner, a, b, c = cluster.add("labc")
    cluster.members.remove(learner)
    for member in (learner, a, b, c):
        member.flags |= METRICS | {"listen_client_http_urls": "http://0.0.0.0:2382"}
    cluster.start()
    wait_for("a learner", lambda: a.ctl("member", "add", "l", "--learner", f"--peer-urls={learner.peer_url}"))
    cluster.members.append(learner)
    learner.start(initial_cluster=cluster.initial(), initial_cluster_state="existing").wait_logged()
    expect("step 4      replace l;" in (plan := cluster.plan(a)) and "warning" not in plan, plan)
    cluster.replace(a).wait_logged()
    cluster.check(a)
    expect("revision" in a.curl("--data", '{"key":"YQ=="}', "http://127.0.0.1:2382/v3/kv/put"), "JSON is not served")
    # Both still respond to the waiting member.
    with b.host.cut_off_from([c.host]):
        wait_for("the member to notice", lambda: not is_ready(a))
    wait_for("readiness", lambda: is_ready(a))
    cluster.replace(a, listen_client_http_urls="http://127.0.0.1:2383").wait_logged("of port 2383 cannot be forwarded")
    expect(not is_ready(a), "ready although a listener serves nobody")


def removed(cluster):
    """As by a preStop hook, while the member is stopped, and while it waits."""
    a, b, c, d, _ = cluster.add("abcde")
    cluster.start(strict_reconfig_check="false")

    def remove(member):
        number = d.listed()[member.name]["ID"]
        wait_for("the removal", lambda: member.name not in d.listed() or d.ctl("member", "remove", f"{number:x}"))

    remove(a)
    a.server.process.wait(TIMEOUT_S)
    b.server.stop(signal.SIGTERM)
    remove(b)
    for member in (a, b):
        cluster.expect_problem(member, "was removed")
        cluster.replace(member).expect_exit(0, "removed from the cluster")
        expect("ready to serve" not in member.server.log.read_text(), "it has announced readiness")
    cluster.replace(c).wait_logged(WAITING)
    expect("has begun" in cluster.dry_run(c).stderr, "the check takes a waiting member for etcd")
    remove(c)
    c.expect_exit(0, "removed from the cluster")
    cluster.check(d)


def moved(cluster):
    """A member gets another peer URL while the first one waits."""
    a, b, c = cluster.add("abc")
    cluster.start()
    cluster.replace(a).wait_logged()
    b.listen_for_peers("http", 2390)
    b.ctl("member", "update", f"{b.listed()['b']['ID']:x}", f"--peer-urls={b.peer_url}")
    b.flags["initial_cluster"] = cluster.initial()
    cluster.replace(b).wait_logged("ready node=")
    cluster.check(a, b)
    cluster.replace(c).wait_logged()
    cluster.check()


def v2_keys(cluster):
    """The check finds them while etcd runs, and its advice works."""
    a, *_ = cluster.add("abc")
    cluster.start(enable_v2="true")
    a.curl("--fail", "-XPUT", "--data", "value=1", f"{a.url}/v2/keys/old")
    cluster.expect_problem(a, "on every member with --snapshot-count 1")
    a.curl("--fail", "-XDELETE", f"{a.url}/v2/keys/old")
    for member in cluster.members:
        member.restart(snapshot_count=1)
    cluster.check()
    for member in cluster.members:
        cluster.plan(member)
    cluster.replace_all()
    cluster.check()


def foresight(cluster):
    """The check of a running member finds what would stop its start."""
    a, *_ = cluster.add_with_tls("abc")
    cluster.start(snapshot_count=5)
    client_of(a).fill(3000)
    for changes, saying in (
        ({"listen_metrics_urls": "http://192.0.2.253:2381"}, "192.0.2.253:2381"),
        ({"peer_key_file": "b.key"}, "b.key"),
        ({"peer_trusted_ca_file": "a.crt"}, "certificate"),
        ({"force_new_cluster": "true"}, "the other members still run"),
    ):
        cluster.expect_problem(a, saying, **changes)
    space_mib = float(cluster.plan(a).split("\nspace")[1].split()[0])
    expect("% of the limit" in (plan := cluster.plan(a, quota_backend_bytes=int(space_mib * 1.2 * 2**20))), plan)
    run("mount", "--bind", "-o", "ro", a.data, a.data)
    cluster.expect_problem(a, "cannot rename")
    run("umount", a.data)
    for pattern in ("snap/*.snap", "wal/*.wal"):
        with (path := max(a.data.glob(f"member/{pattern}"))).open("r+b") as file:
            file.seek(200)
            file.write(b"damage")
        cluster.expect_problem(a, path.name)
