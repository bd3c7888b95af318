"""The signature algorithms and curves of Go's TLS, with OpenSSL as the client."""

import itertools
import subprocess
from pathlib import Path

from tests.harness.checks import expect_equal
from tests.harness.process import run
from tests.harness.waiting import TIMEOUT_S

HASHES = ("SHA256", "SHA384", "SHA512")
CURVES = ("P-256", "P-384", "P-521")
KEYS = {
    **{it: f"EC -pkeyopt ec_paramgen_curve:{it}" for it in CURVES},
    **{f"RSA-{it}": f"RSA -pkeyopt rsa_keygen_bits:{it}" for it in (1024, 2048, 2560)},
    "RSA-e3": "RSA -pkeyopt rsa_keygen_pubexp:3",
    "ED25519": "ED25519",
}
PSS = ("-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:digest")


def issue(name, key, ca, *options):
    Path(f"{name}.key").write_text(Path(f"{key}.key").read_text())
    request = ("openssl", "req", "-x509", "-key", f"{name}.key", "-subj", f"/CN={name}", "-out", f"{name}.crt")
    run(*request, "-CA", f"{ca}.crt", "-CAkey", f"{ca}.key", "-addext", "basicConstraints=CA:FALSE", *options)


def handshakes(key):
    """The options for each scheme with which both ends can sign."""
    if key in CURVES:
        schemes = [f"ECDSA+{HASHES[CURVES.index(key)]}"]
    elif key == "ED25519":
        schemes = ["ed25519"]
    else:
        schemes = [f"{family}+{digest}" for family in ("RSA", "RSA-PSS") for digest in HASHES]
    return [("-tls1_3",), *(("-tls1_2", "-sigalgs", it, "-client_sigalgs", it) for it in schemes)]


def tls_algorithms(cluster):
    (a,) = cluster.add("a")
    for name, algorithm in KEYS.items():
        for file in (name, f"other-{name}"):
            run("openssl", "genpkey", "-algorithm", *algorithm.split(), "-out", f"{file}.key")
            run("openssl", "req", "-x509", "-key", f"{file}.key", "-subj", f"/CN={name}", "-out", f"{file}.crt")
    Path("ca.crt").write_text("".join(Path(f"{it}.crt").read_text() for it in KEYS))
    a.use_files("", "server")
    a.listen_for_clients("https")
    wrong = []

    def check(subject, *options, is_served=True):
        command = ["openssl", "s_client", "-quiet", "-connect", f"{a.address}:2379", "-cipher", "DEFAULT@SECLEVEL=0"]
        command += ["-cert", "client.crt", "-key", "client.key", *options]
        request = b"GET /version HTTP/1.0\r\n\r\n"
        result = subprocess.run(command, input=request, capture_output=True, check=False, timeout=TIMEOUT_S)
        if (b"etcdserver" in result.stdout) != is_served:
            wrong.append(" ".join((subject, *options)))

    for key in (*CURVES, "ED25519", "RSA-e3", "RSA-2560", "RSA-2048"):
        for name in ("server", "client"):
            issue(name, f"other-{key}", "P-256", "-addext", f"subjectAltName=IP:{a.address}")
        a.restart()
        for options in handshakes(key):
            check(key, *options)
    for version, curve in itertools.product(("-tls1_2", "-tls1_3"), (*CURVES, "X25519")):
        check("key exchange", version, "-groups", curve, is_served=curve != "P-521" or not cluster.is_chainfire)

    signatures = [(ca, f"-{digest}") for ca in (*CURVES, "RSA-2048", "RSA-e3") for digest in HASHES]
    for ca, *options in (*signatures, *(("RSA-2048", f"-{it}", *PSS) for it in HASHES), ("ED25519",)):
        for signer in (ca, f"other-{ca}"):
            issue("client", "RSA-2560", signer, *options)
            check(f"signed by {signer} {options}", is_served=signer == ca)
    for key, ca, *options in (("P-256", "RSA-2048", "-sha1"), ("RSA-1024", "P-256"), ("P-256", "RSA-1024")):
        issue("client", key, ca, *options)
        check(f"{key} signed by {ca}", is_served=not options and not cluster.is_chainfire)
    expect_equal(wrong, [], f"{len(wrong)} handshakes")
    if cluster.is_chainfire:
        a.server.stop()
        issue("server", "RSA-1024", "P-256")
        a.start().expect_exit(1, "2,048")
