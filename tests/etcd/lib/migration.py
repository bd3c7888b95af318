"""A real etcd with a random history, and a Chainfire cluster to import it into."""

import contextlib
import hashlib
import json
import subprocess
import tempfile
import threading

from tests.harness.node import Node, access_key, serving
from tests.harness.process import environment
from tests.harness.waiting import TIMEOUT_S, wait_for
from tests.harness.web import EVERYTHING, Gateway, b64

IMPORT_TIMEOUT_S = 900
PASSWORDS = {"root": "password", "app@example.org": "päss word", "long": "p" * 72}


class Api(Gateway):
    def __init__(self, address, user=None, password=None):
        super().__init__(address, user and (user, password or PASSWORDS[user]))

    def leases(self):
        return sorted(int(lease["ID"]) for lease in self("lease/leases").get("leases", []))

    def events(self, start):
        """Every event from a revision to the current one."""
        found, last = [], self.revision()
        with self.post("watch", {"create_request": {**EVERYTHING, "start_revision": start}}) as lines:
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
        self.node, self.rng = Node("etcd", directory), rng
        self.program = program
        self.keys = [rng.randbytes(rng.choice([1, 3, 20, 1974])) for _ in range(60)]
        self.keys = [key for key in self.keys if not b"lock".startswith(key[:4])]
        self.leases = []

    def start(self, *flags, user="root"):
        self.node.start_etcd([self.program], *flags, bcrypt_cost=4, max_txn_ops=10_000, max_request_bytes=8_000_000)
        self.api = wait_for("etcd to serve", lambda: Api(self.node.etcd, user))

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
        path.write_bytes(b"".join(self.api.snapshot()))
        return path


class Store:
    """A new Chainfire cluster."""

    def __init__(self, binary, endpoints, credentials, etcd_address, nodes=()):
        self.address, self.nodes = etcd_address, nodes
        self.base = [binary, "--endpoints", endpoints, "--credentials", credentials]

    def api(self):
        """Logs in with root's access key."""
        return Api(self.address, *access_key(self.base[-1]))

    def run(self, *arguments, code=0):
        done = subprocess.run(
            [*self.base, *map(str, arguments)], env=environment(), text=True, check=False,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=TIMEOUT_S,
        )  # fmt: skip
        assert done.returncode == code, (arguments, done.returncode, done.stdout)
        return done.stdout

    @contextlib.contextmanager
    def importing(self, arguments, until):
        """An import that has printed a line which starts with `until`."""
        with subprocess.Popen(
            [*self.base, "import", *map(str, arguments)], env=environment(), text=True,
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
    with tempfile.TemporaryDirectory() as top, serving(binary, top, names, *flags) as nodes:
        keys = top if len(nodes) > 1 else nodes[0].data
        endpoints = ",".join(node.client for node in nodes)
        yield Store(binary, endpoints, f"{keys}/root-credentials.toml", nodes[0].etcd, nodes)
