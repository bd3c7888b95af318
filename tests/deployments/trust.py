"""Who is served, and who gets the cluster key."""

import shutil
import socket
import ssl
from pathlib import Path

from tests.harness.certificates import certificate, identity
from tests.harness.checks import expect, expect_equal, refused
from tests.harness.process import run
from tests.harness.waiting import TIMEOUT_S, wait_for
from tests.harness.web import http_get


def tls(name=None, version=ssl.TLSVersion.TLSv1_3):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode, context.maximum_version = False, ssl.CERT_NONE, version
    if name:
        context.load_cert_chain(f"{name}.crt", f"{name}.key")
    return context


def gets_key(member, context=None):
    try:
        plain = socket.create_connection((member.address, 2380), TIMEOUT_S)
        with context.wrap_socket(plain) if context else plain as stream:
            stream.sendall(b"\x94CHFKEY\n")
            stream.settimeout(TIMEOUT_S if context or member.peer_url.startswith("http:") else 1)
            response = stream.makefile("rb")
            return b"master_key" in response.read(int.from_bytes(response.read(2)))
    except OSError:
        return False


def peer_ca(cluster):
    cluster.trusts_network = False
    certificate("ca")
    certificate("stranger")
    for member in cluster.add("abc"):
        member.use_tls()
    cluster.start()
    cluster.check()
    a = cluster.members[0]
    expect(gets_key(a, tls("b")), "a member is refused the key")
    for context in (None, tls(), tls("stranger")):
        expect(not gets_key(a, context), "a stranger has the key")
        for port in (2379, 2380):
            expect_equal(http_get(a.address, port, "/version", context)[0], 0, "a stranger")
    for command in ("user add root:secret", "auth enable"):
        a.ctl(*command.split())
    refused(a.ctl, "auth", "status", saying="user name is empty")
    for member in cluster.members:
        member.client_flags.append("--user=root:secret")
    # Each restore leaves root with an access key that no longer works, and root may have only two.
    for generation in (1, 2):
        a.ctl("snapshot", "save", "backup")
        cluster.kill()
        for member in cluster.members:
            shutil.rmtree(member.data)
            restore = ["snapshot", "restore", "backup", "--new-cluster", f"--generation={generation}", "--name", member.name]
            restore += ["--data-dir", member.data, f"--initial-cluster={cluster.initial()},a=https://{a.address}:2390"]
            own = "--initial-advertise-peer-urls"
            refused(run, cluster.chainfire, *restore, own, "https://no-port", saying=f"{own}: ")
            if member is not a:
                refused(run, cluster.chainfire, *restore, own, a.peer_url, saying='is listed for "a"')
            expect(not member.data.exists(), "a refused restore left a directory")
            printed = run(cluster.chainfire, *restore, own, member.peer_url)
            expect(f"chainfire etcd --data-dir {member.data} --name {member.name}" in printed and "serve" not in printed, printed)
        cluster.start(initial_cluster=None)
        cluster.check()
        refused(a.ctl, "--user=root:wrong", "get", "k", saying="authentication failed")
        files = ("--tls-ca=ca.crt", "--tls-cert=a.crt", "--tls-key=a.key")
        Path("a.key").chmod(0o600)
        wait_for("doctor", lambda files=files: cluster.doctor(a, *files).returncode == 0)


def key_file(cluster):
    run(cluster.chainfire, "keygen", "--out", "keys")
    Path("keys/cluster-key.toml").chmod(0o644)
    a, _, _ = cluster.add("abc")
    cluster.start(cluster_key="keys/cluster-key.toml")
    cluster.check()
    expect(not gets_key(a), "a stranger has the key")
    cluster.join(*cluster.add("d")).expect_exit(1, "--cluster-key")
    a.server.stop()
    a.start().expect_exit(1, "--cluster-key")


def untrusted_network(cluster):
    cluster.trusts_network = False
    (a,) = cluster.add("a")
    cluster.start()
    refused(a.ctl, "get", "k", saying="ETCD_TRUST_NETWORK")
    a.wait_logged("ETCD_TRUST_NETWORK=true serves")
    expect(not gets_key(a), "a stranger has the key")
    expect_equal(http_get(a.address, 2380, "/members")[0], 403, "/members")
    a.listen_for_peers("https")
    a.restart(peer_auto_tls="true")
    expect(not gets_key(a, tls()), "a stranger has the key")
    a.listen_for_peers("http")
    a.trusts_network = True
    a.restart()
    cluster.check()
    expect(gets_key(a), "the network is not trusted")
    expect("ETCD_TRUST_NETWORK" in cluster.doctor(a).stdout, "doctor does not warn")


def auto_tls(cluster):
    for member in cluster.add("abc"):
        member.listen_for_clients("https")
        member.listen_for_peers("https")
        member.client_flags = ["--insecure-skip-tls-verify", "--insecure-transport=false"]
    cluster.start(auto_tls="true", peer_auto_tls="true")
    cluster.check()


def one_certificate(cluster):
    cluster.trusts_network = False
    certificate("all", *[f"IP:{member.address}" for member in cluster.add("abc")])
    for member in cluster.members:
        member.use_tls("all", ca="all")
    cluster.start()
    cluster.check()


def restrictions(cluster):
    certificate("ca")
    (a,) = cluster.add("a")
    a.use_tls()
    for name, host in (("good", "*.etcd"), ("revoked", "x.etcd"), ("other", "x.y.etcd")):
        certificate(name, f"DNS:{host}", "IP:192.0.2.254", ca="ca")
    certificate("old", ca="ca", version_1=True)
    Path("index").touch()
    Path("ca.conf").write_text("[ca]\ndefault_ca=x\n[x]\ndatabase=index\ndefault_md=sha256\n")
    authority = ("openssl", "ca", "-config", "ca.conf", "-cert", "ca.crt", "-keyfile", "ca.key")
    run(*authority, "-revoke", "revoked.crt", "-crl_reason", "keyCompromise")
    run(*authority, "-gencrl", "-crldays", 1, "-out", "crl.pem")
    run("openssl", "crl", "-in", "crl.pem", "-outform", "DER", "-out", "crl.der")
    # Another CA with the same name.
    shutil.copy("ca.crt", "real.crt")
    certificate("ca")
    certificate("forged", ca="ca", version_1=True)
    shutil.copy("real.crt", "ca.crt")

    def accepted(port, *version):
        names = ("good", "revoked", "other", "old", "forged")
        return [it for it in names if http_get(a.address, port, "/version", tls(it, *version))[0] == 200]

    cluster.start(client_crl_file="crl.der", peer_crl_file="crl.der", peer_cert_allowed_cn="good,revoked")
    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
        expect_equal(accepted(2379, version), ["good", "other", "old"], "clients")
    expect_equal(accepted(2380), ["good"], "peers")
    a.ctl(*identity("old"), "put", "k", "v")
    a.restart(client_cert_allowed_hostname="x.etcd", peer_cert_allowed_hostname="x.y.etcd", tls_max_version="TLS1.2")
    expect_equal((accepted(2379), accepted(2380)), (["good", "revoked"], ["other"]), "hosts")
    with tls("good").wrap_socket(socket.create_connection((a.address, 2379))) as stream:
        expect_equal(stream.version(), "TLSv1.2", "--tls-max-version")
