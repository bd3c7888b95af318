"""Three members with every kind of credential enabled, and the holders of those credentials."""

import base64
import itertools
import json
import time
from pathlib import Path

from tests.credentials.calls import HTTP_PORT, PEER_PORT, TLS_PORT, Credential, Http
from tests.deployments.clients import sign
from tests.harness.certificates import certificate
from tests.harness.checks import expect
from tests.harness.node import access_key
from tests.harness.process import run
from tests.harness.waiting import wait_for
from tests.harness.web import Gateway, b64

NUMBERS = itertools.count(1)
LONG_S = 3600
CA_CONFIG = "[ca]\ndefault_ca=x\n[x]\ndatabase=index\nrand_serial=yes\nunique_subject=no\nnew_certs_dir=.\ndefault_md=sha256\npolicy=p\n[p]\ncommonName=supplied\n"


def authority(*arguments, **options):
    run("openssl", "ca", "-batch", "-config", "ca.conf", "-cert", "clients.crt", "-keyfile", "clients.key", *arguments, **options)


class Site:
    """Credentials are used on `member`, and ended through `other`. Signed HTTP goes to `plain`, which has no TLS."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.other, self.member, self.plain = cluster.add("abc")
        self.host = self.member.address
        for name, text in (("index", ""), ("ca.conf", CA_CONFIG), ("jwt", "k" * 64)):
            Path(name).write_text(text)
        certificate("ca")
        certificate("clients")
        certificate("server", f"IP:{self.host}", ca="ca")
        authority("-gencrl", "-crldays", 1, "-out", "crl")
        run(cluster.chainfire, "keygen", "--out", ".")
        for member in cluster.members:
            member.flags |= {"bcrypt_cost": 4, "cluster_key": "cluster-key.toml", "auth_token": self.token_flag(LONG_S)}
        Path("settings").write_text(f'listen_http = "{self.plain.address}:{HTTP_PORT}"\n[http]\nrequest_timeout_ms = 60000\n')
        self.plain.flags["chainfire_config"] = "settings"
        self.member.use_files("", "server", "clients")
        self.member.flags["listen_client_urls"] += f",https://0.0.0.0:{TLS_PORT}"
        self.member.flags |= {"client_cert_auth": "true", "client_crl_file": "crl"}
        cluster.start()
        self.root = Gateway(f"{self.other.address}:2379")
        self.root("auth/user/add", name="root", password="r")

    @staticmethod
    def token_flag(ttl_s):
        return f"jwt,priv-key=jwt,sign-method=HS256,ttl={ttl_s}s"

    def enable_auth(self):
        self.root("auth/enable")
        self.root.headers = Gateway(self.root.address, ("root", "r")).headers
        return self

    def restart(self):
        self.cluster.kill()
        self.cluster.start()
        self.root.headers = Gateway(self.root.address, ("root", "r")).headers

    def revision(self, member=None):
        """Returns the auth revision of a member, once it has applied every change."""
        api = Gateway(f"{(member or self.member).address}:2379")
        api.headers = self.root.headers
        wait_for("a read", api.revision)
        return int(api("auth/status")["authRevision"])

    def settle(self):
        self.revision(self.member)
        self.revision(self.plain)

    def command(self, *arguments, credentials="root-credentials.toml"):
        flags = ("--endpoints", f"{self.other.address}:{PEER_PORT}", "--timeout", "60s", "--credentials", credentials)
        return run(self.cluster.chainfire, *flags, *arguments)

    def change_tls_files(self, change):
        def reloads():
            return self.member.server.log.read_text().count("reloaded the certificate")

        before = reloads()
        change()
        wait_for("a reload", lambda: reloads() > before)


class Holder:
    """A new user, who may use the keys that begin with its name. `issue` gives it a credential."""

    is_administrator = False
    rotation_restarts = False
    signs = False

    def __init__(self, site):
        self.site, self.name = site, f"u{next(NUMBERS):03}"
        self.host = site.plain.address if self.signs else site.host
        self.role = "root" if self.is_administrator else self.name
        keys = {"key": b64(self.name.encode()), "range_end": b64(f"{self.name}~".encode())}
        site.root("auth/user/add", name=self.name, password="p")
        site.root("auth/role/add", name=self.name)
        site.root("auth/role/grant", name=self.name, perm={"permType": "READWRITE", **keys})
        site.root("auth/user/grant", user=self.name, role=self.role)

    def create_key(self):
        self.site.command("key", "create", self.name, "--out", f"{self.name}.toml")
        return access_key(f"{self.name}.toml")

    def new_password(self):
        self.site.root("auth/user/changepw", name=self.name, password="q")

    def user_removed(self):
        self.site.root("auth/user/delete", name=self.name)

    def role_removed(self):
        self.site.root("auth/user/revoke", name=self.name, role=self.role)

    def revocation(self):
        self.site.command("user", "disable", self.name)


class PasswordToken(Holder):
    rotation_restarts = True

    def login(self):
        return self.name, "p"

    def issue(self, life_s):
        member, flag = self.site.member, self.site.token_flag(life_s)
        if member.flags["auth_token"] != flag:
            member.flags["auth_token"] = flag
            member.restart()
        return Credential(token=Gateway(f"{member.address}:2379", self.login()).headers["Authorization"])

    def rotation(self):
        for _ in range(3):
            self.site.command("keygen", "rotate", "cluster-key.toml", "--force")
        self.site.restart()


class KeyToken(PasswordToken):
    def login(self):
        self.key = self.create_key()
        return self.key

    def revocation(self):
        self.site.command("key", "deactivate", self.key[0])


class Jwt(Holder):
    rotation_restarts = True

    def issue(self, life_s):
        revision = self.site.revision()
        return Credential(token=sign("HS256", "jwt", username=self.name, revision=revision, exp=time.time() + life_s))

    def rotation(self):
        Path("jwt").write_text(self.name * 16)
        self.site.restart()


class Certificate(Holder):
    def issue(self, life_s):
        certificate(self.name)
        end = time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + life_s))
        request = run("openssl", "req", "-new", "-key", f"{self.name}.key", "-subj", f"/CN={self.name}")
        Path("extensions").write_text("extendedKeyUsage=clientAuth")
        authority("-in", "/dev/stdin", "-enddate", end, "-extfile", "extensions", "-out", f"{self.name}.crt", input=request)
        return Credential(certificate=self.name)

    def revocation(self):
        authority("-revoke", f"{self.name}.crt")
        self.site.change_tls_files(lambda: authority("-gencrl", "-crldays", 1, "-out", "crl"))

    def rotation(self):
        self.site.change_tls_files(lambda: certificate("clients"))


class AccessKey(Holder):
    signs = True

    def issue(self, life_s):
        self.key = dict(zip(("id", "secret"), self.create_key(), strict=True))
        if life_s < LONG_S:
            root = Credential(key=dict(zip(("id", "secret"), access_key("root-credentials.toml"), strict=True)))
            (call := Http(self.host, root, "/v1/access-keys", {"user": self.name, "ends_in_seconds": life_s})).send()
            expect("access_key_id" in (created := json.loads(call.receive())), created)
            self.key = {"id": created["access_key_id"], "secret": created["secret_access_key"]}
        return Credential(key=self.key)

    def revocation(self):
        self.site.command("key", "deactivate", self.key["id"])

    def rotation(self):
        self.site.command("key", "rotate", self.name, "--out", f"{self.name}-next.toml")


class Session(AccessKey):
    def issue(self, life_s):
        self.key = dict(zip(("id", "secret"), self.create_key(), strict=True))
        arguments = ("ui", "--print", "--for", f"{life_s}s", "--http-endpoint", f"{self.host}:{HTTP_PORT}")
        link = self.site.command(*arguments, credentials=f"{self.name}.toml")
        session = json.loads(base64.urlsafe_b64decode(link.strip().partition("#key=")[2] + "=="))
        return Credential(key=session, is_session=True)


class AdministratorSession(Session):
    is_administrator = True
