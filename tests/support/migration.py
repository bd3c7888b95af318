"""A real etcd with a random history, and a Chainfire cluster to import it into."""

import base64
import contextlib
import hashlib
import json
import subprocess
import tempfile
import threading
import time
import tomllib
import urllib.error
import urllib.request
from pathlib import Path

import launch

PATIENCE_S = 120
IMPORT_TIMEOUT_S = 900
PASSWORDS = {"root": "password", "app@example.org": "päss word", "long": "p" * 72}
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def b64(data):
    return base64.b64encode(data).decode()


EVERYTHING = {"key": b64(b"\0"), "range_end": b64(b"\0")}


def eventually(what, condition):
    until = time.monotonic() + PATIENCE_S
    while time.monotonic() < until:
        with contextlib.suppress(OSError, RefusedError):
            if found := condition():
                return found
        time.sleep(0.02)
    raise AssertionError(f"timed out: {what}")


class RefusedError(Exception):
    """The server's error."""


class Api:
    """etcd's JSON API at one address."""

    def __init__(self, address, user=None, password=None):
        self.address, self.headers = address, {}
        if user:
            login = self("auth/authenticate", name=user, password=password or PASSWORDS[user])
            self.headers = {"Authorization": login["token"]}

    def open(self, path, body):
        url = f"http://{self.address}/v3/{path}"
        request = urllib.request.Request(url, json.dumps(body).encode(), self.headers)
        try:
            return OPENER.open(request, timeout=PATIENCE_S)
        except urllib.error.HTTPError as error:
            raise RefusedError(f"{path}: {error.read().decode()}") from None

    def __call__(self, path, **body):
        with self.open(path, body) as response:
            return json.load(response)

    def refusal(self, path, **body):
        try:
            self(path, **body)
        except RefusedError as error:
            return str(error)
        raise AssertionError(f"{path} was not refused")

    def revision(self):
        return int(self("kv/range", key=b64(b"?"))["header"]["revision"])

    def leases(self):
        return sorted(int(lease["ID"]) for lease in self("lease/leases").get("leases", []))

    def events(self, start):
        """Every event from a revision to the current one."""
        found, last = [], self.revision()
        with self.open("watch", {"create_request": {**EVERYTHING, "start_revision": start}}) as lines:
            while not found or int(found[-1]["kv"]["mod_revision"]) < last:
                result = json.loads(lines.readline())["result"]
                assert not result.get("canceled"), result
                found += result.get("events", [])
        return found

    def dump(self):
        """Everything that a client can see, by name."""
        found = {"revision": self.revision(), "auth": self("auth/status").get("enabled")}
        for pair in self("kv/range", **EVERYTHING).get("kvs", []):
            value = hashlib.sha256(pair.get("value", "").encode()).hexdigest()
            found["key", pair["key"]] = {**pair, "value": value}
        for lease in self.leases():
            status = self("lease/timetolive", ID=str(lease), keys=True)
            found["lease", lease] = status["grantedTTL"], sorted(status.get("keys", []))
        for user in self("auth/user/list")["users"]:
            found["user", user] = self("auth/user/get", name=user).get("roles")
        for role in set(self("auth/role/list")["roles"]) - {"root"}:
            permissions = self("auth/role/get", role=role).get("perm", [])
            found["role", role] = sorted(sorted(one.items()) for one in permissions)
        return found


class Etcd:
    """A real etcd, and the random history that it is given."""

    def __init__(self, program, directory, rng):
        self.node, self.rng = launch.Node("etcd", directory), rng
        client, peer = f"http://{self.node.etcd}", f"http://{self.node.peer}"
        self.command = [
            program, "--data-dir", self.node.data, "--bcrypt-cost", "4",
            "--max-txn-ops", "10000", "--max-request-bytes", "8000000",
            "--listen-client-urls", client, "--advertise-client-urls", client,
            "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
            "--initial-cluster", f"default={peer}",
        ]  # fmt: skip
        self.keys = [rng.randbytes(rng.choice([1, 3, 20, 1974])) for _ in range(60)]
        self.keys = [key for key in self.keys if not b"lock".startswith(key[:4])]
        self.leases = []

    def start(self, *flags, user="root"):
        self.node.start([*self.command, *flags])
        self.api = eventually("etcd starts", lambda: Api(self.node.etcd, user))
        eventually("etcd serves", self.api.revision)

    def put(self, key, size):
        lease = self.rng.choice([0, 0, *self.leases])
        return {"key": b64(key), "value": b64(self.rng.randbytes(size)), "lease": str(lease)}

    def transaction(self, puts, size):
        keys = (b"txn/%d" % n for n in self.rng.sample(range(2 * puts), puts))
        self.api("kv/txn", success=[{"request_put": self.put(key, size)} for key in keys])

    def change(self, steps):
        rng, api = self.rng, self.api
        for _ in range(steps):
            kind, key = rng.randrange(20), rng.choice(self.keys)
            if kind < 11:
                api("kv/put", **self.put(key, rng.choice([0, 10, 5000])))
            elif kind < 14:
                api("kv/deleterange", key=b64(key))
            elif kind == 14:
                digit = rng.randrange(1, 10)
                api("kv/deleterange", key=b64(b"txn/%d" % digit), range_end=b64(b"txn/%d~" % digit))
            elif kind == 15:
                self.transaction(rng.randrange(1, 200), 8)
            elif kind < 19 or not self.leases:
                self.leases.append(rng.choice([-1, 1]) * rng.randrange(1, 1 << 62))
                api("lease/grant", ID=str(self.leases[-1]), TTL=rng.randrange(3600, 9000))
            else:
                api("lease/revoke", ID=str(self.leases.pop(rng.randrange(len(self.leases)))))

    def add_large(self):
        """A transaction and a value that one request cannot hold."""
        self.transaction(400, 4000)
        self.api("kv/put", key=b64(b"large"), value=b64(self.rng.randbytes(3_000_000)))

    def add_users(self):
        api = self.api
        api("auth/role/add", name="app")
        for kind, key, end in [("READWRITE", b"app/", b"app0"), ("READ", b"\xff\x00", b"")]:
            permission = {"permType": kind, "key": b64(key), "range_end": b64(end)}
            api("auth/role/grant", name="app", perm=permission)
        for user, password in PASSWORDS.items():
            api("auth/user/add", name=user, password=password)
            api("auth/user/grant", user=user, role="root" if user == "root" else "app")
        api("auth/user/add", name="certificate", options={"no_password": True})
        api("auth/enable")
        self.api = Api(self.node.etcd, "root")

    def add_lock(self):
        """The keys of a lock whose holder sorts after its waiters."""
        for lease in (9, 5, 7):
            self.api("lease/grant", ID=lease, TTL=3600)
            self.api("kv/put", key=b64(b"lock/%x" % lease), lease=lease)

    def compact_away_the_last_revisions(self):
        self.api("kv/put", key=b64(b"gone"))
        self.api("kv/deleterange", key=b64(b"gone"))
        self.api("kv/compaction", revision=self.api.revision(), physical=True)

    def save(self, path):
        with self.api.open("maintenance/snapshot", {}) as lines:
            blobs = [json.loads(line)["result"].get("blob", "") for line in lines]
        path.write_bytes(b"".join(map(base64.b64decode, blobs)))
        return path


class Store:
    """A new Chainfire cluster."""

    def __init__(self, binary, endpoints, credentials, etcd_address, nodes=()):
        self.address, self.nodes = etcd_address, nodes
        self.base = [binary, "--endpoints", endpoints, "--credentials", credentials]

    def api(self):
        """Logs in with root's access key."""
        key = tomllib.loads(Path(self.base[-1]).read_text())
        return Api(self.address, key["access_key_id"], key["secret_access_key"])

    def run(self, *arguments, code=0):
        done = subprocess.run(
            [*self.base, *map(str, arguments)], env=launch.environment(), text=True, check=False,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=PATIENCE_S,
        )  # fmt: skip
        assert done.returncode == code, (arguments, done.returncode, done.stdout)
        return done.stdout

    @contextlib.contextmanager
    def importing(self, arguments, until):
        """An import that has printed a line which starts with `until`."""
        with subprocess.Popen(
            [*self.base, "import", *map(str, arguments)], env=launch.environment(), text=True,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        ) as process:  # fmt: skip
            # Reads of its output have no timeout of their own.
            watchdog = threading.Timer(IMPORT_TIMEOUT_S, process.kill)
            watchdog.start()
            try:
                lines = [process.stdout.readline()]
                while until not in lines[-1]:
                    assert lines[-1], lines
                    lines.append(process.stdout.readline())
                yield process
            finally:
                watchdog.cancel()
                process.kill()

    def assert_equals(self, expected):
        found = Api(self.address, "root").dump()
        names = expected.keys() | found.keys()
        differing = [(n, expected.get(n), found.get(n)) for n in names if expected.get(n) != found.get(n)]
        assert not differing, (len(differing), differing[:3])
        for user in PASSWORDS:
            Api(self.address, user)
        assert "authentication failed" in Api(self.address).refusal(
            "auth/authenticate", name="root", password="wrong"
        )


@contextlib.contextmanager
def new_store(binary, names=("a",), flags=()):
    with tempfile.TemporaryDirectory() as top, launch.serving(binary, top, names, *flags) as nodes:
        keys = top if len(nodes) > 1 else nodes[0].data
        endpoints = ",".join(node.client for node in nodes)
        yield Store(binary, endpoints, f"{keys}/root-credentials.toml", nodes[0].etcd, nodes)
