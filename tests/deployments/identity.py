"""Whom etcd refuses although the caller has a certificate or a token."""

import json
import shutil
import time
from pathlib import Path

from tests.deployments.trust import gets_key, tls
from tests.harness import etcd
from tests.harness.certificates import certificate, identity
from tests.harness.checks import CheckError, expect, expect_equal, refused
from tests.harness.cluster import Cluster, Member
from tests.harness.node import access_key
from tests.harness.process import run
from tests.harness.waiting import wait_for
from tests.harness.web import Gateway, b64, http_get

KEY = b64(b"k")
CA_CONFIG = """[ca]
default_ca=x
[x]
database=index
rand_serial=yes
new_certs_dir=.
default_md=sha256
policy=p
[p]
commonName=supplied
[authority]
basicConstraints=CA:TRUE
"""


def enable_auth(member: Member) -> None:
    for command in ("user add root:r", "user grant-role root root", "auth enable"):
        member.ctl(*command.split())


def openssl_ca(name: str, *arguments: object) -> None:
    Path("index").touch()
    Path("ca.conf").write_text(CA_CONFIG)
    run("openssl", "ca", "-batch", "-config", "ca.conf", "-cert", f"{name}.crt", "-keyfile", f"{name}.key", *arguments)


def audited(member: Member, log: str) -> list[str]:
    """The names in the certificates of those who have asked the member for the cluster key."""
    lines = map(json.loads, (member.data / f"audit-{log}.log").read_text().splitlines())
    return [line["key_id"] for line in lines if line["action"] == "cluster_key_send"]


def common_names(cluster: Cluster) -> None:
    """A common name is a user only with --client-cert-auth, and only over gRPC."""
    certificate("ca")
    certificate("root", ca="ca")
    (a,) = cluster.add("a")
    a.use_tls()
    a.client_flags = identity("root")
    cluster.start()
    enable_auth(a)
    refused(a.ctl, "put", "k", "v", saying="user name is empty")
    a.ctl("--user=root:r", "put", "k", "v")

    a.restart(client_cert_auth="true")
    a.ctl("put", "k", "v")
    files = ("--cacert", "ca.crt", "--cert", "root.crt", "--key", "root.key")
    refused(a.curl, "--fail", *files, "--data", json.dumps({"key": KEY}), f"{a.url}/v3/kv/range", saying="error: 400")


def issuers(cluster: Cluster) -> None:
    """A user's certificate in the CA file vouches only for itself, and an expired CA for nobody."""
    certificate("ca")
    certificate("bob", ca="ca")
    certificate("other")
    certificate("ann", ca="other")
    certificate("by-ann", ca="ann")
    certificate("former")
    run("openssl", "req", "-new", "-key", "former.key", "-subj", "/CN=former", "-out", "former.csr")
    certificate("by-former", ca="former")
    dates = ("-startdate", "200101000000Z", "-enddate", "210101000000Z")
    openssl_ca("former", "-selfsign", "-in", "former.csr", *dates, "-extensions", "authority", "-notext", "-out", "expired.crt")
    Path("all.crt").write_text("".join(Path(f"{name}.crt").read_text() for name in ("ann", "expired", "ca")))
    (a,) = cluster.add("a")
    a.use_tls()
    cluster.start(trusted_ca_file="all.crt", peer_trusted_ca_file="all.crt")
    for port in (2379, 2380):
        names = ("bob", "ann", "by-ann", "by-former")
        accepted = [name for name in names if http_get(a.address, port, "/version", tls(name))[0] == 200]
        expect_equal(accepted, ["bob", "ann"], f"port {port}")


def tokens_end(cluster: Cluster) -> None:
    a, _, _ = cluster.add("abc")
    cluster.start(bcrypt_cost=4)
    a.ctl("user", "add", "ann:p")
    a.ctl("user", "grant-role", "ann", "root")
    enable_auth(a)
    address = f"{a.address}:2379"
    logins = (("root", "r"), ("ann", "p"))
    earlier = [Gateway(address, login) for login in logins]
    with earlier[1].post("watch", {"create_request": {"key": KEY}}) as watch:
        expect("created" in watch.readline().decode(), "no watch")
        earlier[0]("auth/disable")
        Gateway(address)("kv/put", key=KEY)
        expect("events" in watch.readline().decode(), "auth disable has ended a watch")
    Gateway(address)("auth/enable")

    def expect_ended() -> None:
        for member in cluster.members:
            for login, api in zip(logins, earlier, strict=True):
                api.address = f"{member.address}:2379"
                wait_for("a new login", lambda it=api.address, login=login: Gateway(it, login).revision())
                expect("invalid auth token" in api.refusal("kv/range", key=KEY), f"{login} on {member.name}")

    expect_ended()
    cluster.kill()
    cluster.start(bcrypt_cost=4)
    expect_ended()

    wait_for("a login", lambda: Gateway(address, logins[0]))("auth/user/changepw", name="ann", password="")
    for password in ("", "p"):
        refused(Gateway, address, ("ann", password), saying="authentication failed")


def jwt_expires_in_use(cluster: Cluster) -> None:
    (a,) = cluster.add("a")
    Path("jwt").write_text("k" * 64)
    cluster.start(auth_token="jwt,priv-key=jwt,sign-method=HS256,ttl=3s")
    Gateway(f"{a.address}:2379")("auth/user/add", name="root", password="r")
    a.ctl("user", "grant-role", "root", "root")
    a.ctl("auth", "enable")
    api = Gateway(f"{a.address}:2379", ("root", "r"))
    end = time.time() + 5

    def is_over() -> bool:
        is_late = time.time() > end
        try:
            api.revision()
        except CheckError as error:
            return "invalid auth token" in str(error)
        if is_late:
            raise AssertionError("the token has outlived its TTL")
        return False

    wait_for("the expiry", is_over)


def http_listener(cluster: Cluster) -> None:
    """A listener of --listen-client-http-urls serves no gRPC."""
    (a,) = cluster.add("a")
    cluster.start(listen_client_http_urls="http://0.0.0.0:2382", enable_grpc_gateway="false")
    cluster.check()
    expect_equal(http_get(a.address, 2382, "/health")[0], 200, "/health")
    refused(run, "etcdctl", f"--endpoints=http://{a.address}:2382", "--command-timeout=2s", "get", "k")


def key_for_members(cluster: Cluster) -> None:
    """The peer CA also signs users' certificates, and members connect with one that names no host."""
    cluster.trusts_network = False
    certificate("ca")
    certificate("dialer", ca="ca")
    a, b, c = cluster.add("abc")
    certificate("ann", ca="ca")
    certificate("revoked", f"IP:{b.address}", ca="ca")
    openssl_ca("ca", "-revoke", "revoked.crt")
    openssl_ca("ca", "-gencrl", "-crldays", 1, "-out", "crl")

    def configure(member: Member) -> Member:
        member.use_tls()
        member.flags |= {"peer_client_cert_file": "dialer.crt", "peer_client_key_file": "dialer.key", "client_crl_file": "crl"}
        return member

    for member in cluster.members:
        configure(member)
    cluster.start()
    cluster.check()
    expect_equal([name for name in ("ann", "revoked", "dialer", "c") if gets_key(a, tls(name))], ["c"], "who gets the key")
    wait_for("the audit log", lambda: "c" in audited(a, "admin") and {"ann", "revoked"} <= set(audited(a, "refused")))
    expect("dialer" in audited(a, "admin"), "the bootstrap is not audited")

    d = configure(*cluster.add("d"))
    d.start(initial_cluster=cluster.initial(), initial_cluster_state="existing").expect_exit(1, "no member was added at")
    expect_equal(list(d.data.glob("*.toml")), [], "the files of a node that was not added")
    # It sorts first, so it would generate a key if no member had one.
    shutil.rmtree(d.data)
    d.start(name="0", initial_cluster=f"0={d.peer_url},c={c.peer_url}").wait_logged("waiting for the cluster key")
    c.server.stop()
    d.wait_logged("waiting for the other members")
    expect_equal(list(d.data.glob("*.toml")), [], "the files of a node that is not listed")
    d.server.stop()
    c.start().wait_logged()
    cluster.join(d).wait_logged()
    cluster.check()


def upgrade_check(cluster: Cluster) -> None:
    certificate("ca")
    certificate("ann", ca="ca")
    (a,) = cluster.add("a")
    a.use_tls()
    cluster.start()

    def check(**changes: object) -> str:
        return run(cluster.program, "--check", *etcd.arguments(a.flags | changes))

    expect("add --client-cert-auth" in check(), check())
    expect("a JSON request" in check(client_cert_auth="true"), "JSON clients are not named")
    expect('"ann" in ann.crt has signed are refused' in check(trusted_ca_file="ann.crt"), "the issuer is not named")
    certificate("by-ann", f"IP:{a.address}", ca="ann")
    files = {"peer_cert_file": "by-ann.crt", "peer_key_file": "by-ann.key", "peer_trusted_ca_file": "ann.crt"}
    refused(lambda: check(**files), saying="cannot be upgraded")


def rotation_after_exposure(cluster: Cluster) -> None:
    """The manual's procedure, on a key that the members have generated."""
    cluster.trusts_network = False
    certificate("ca")
    a, _, _ = cluster.add("abc")
    for member in cluster.members:
        member.use_tls()
    cluster.start(bcrypt_cost=4)
    enable_auth(a)
    for member in cluster.members:
        member.client_flags.append("--user=root:r")
    for name in ("cluster-key.toml", "root-credentials.toml"):
        shutil.copy(a.data / name, f"old-{name}")

    def command(*arguments: object) -> str:
        return run(*a.host.command(cluster.chainfire, f"--data-dir={a.data}", *arguments))

    def distribute(file: Path, name: str) -> None:
        for member in cluster.members:
            if member.data / name != file:
                shutil.copy(file, member.data / name)

    def rotate() -> None:
        wait_for("a step", lambda: command("keygen", "rotate", a.data / "cluster-key.toml"))
        distribute(a.data / "cluster-key.toml", "cluster-key.toml")
        for member in cluster.members:
            member.restart()
        cluster.check()

    rotate()
    rotate()
    a.wait_logged("every secret is sealed under the new master key")
    old_id, _ = access_key("old-root-credentials.toml")
    refused(command, "keygen", "rotate", a.data / "cluster-key.toml", saying=f"{old_id} derives from the old keys")
    command("key", "rotate", "root", "--out", "new-root.toml")
    distribute(Path("new-root.toml"), "root-credentials.toml")
    command("key", "remove", old_id)
    rotate()

    expect("user root" in command("whoami"), "the new credentials do not work")
    refused(command, "--credentials=old-root-credentials.toml", "whoami", saying="does not accept this key")
    refused(command, "key", "recover-root", "--cluster-key=old-cluster-key.toml", "--out=stolen.toml", saying="rotation")
    (d,) = cluster.add("d")
    d.use_tls()
    d.client_flags.append("--user=root:r")
    cluster.join(d).wait_logged()
    cluster.check(d)
