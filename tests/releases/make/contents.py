"""Writing the contents of a fixture, and recording them through the same build."""

import hashlib
import json
import random

from tests.harness.node import access_key
from tests.harness.web import Gateway
from tests.releases.make.nodes import ROOT, Site, address

# Longer strings are recorded as their SHA-256.
STRING_LENGTH_MAX = 256


def transact(site: Site, requests: list[str]) -> None:
    """Run requests as one transaction."""
    site.run("txn", ("\n" + "\n".join(requests) + "\n\n\n").encode())


def write_bulk(site: Site, prefix: str) -> None:
    """Write more keys than one step of a staged delete removes."""
    for batch in range(9):
        transact(site, [f"put {prefix}{batch}/{key} v" for key in range(128)])


def write_history(site: Site, seed: int) -> None:
    """Write random puts, deletes and transactions."""
    rng = random.Random(seed)
    for _ in range(6):
        key = f"app/{rng.randrange(5)}"
        site.run(f"put {key} --prev-kv", rng.randbytes(rng.choice([1, 20, 100, 2500])))
        transact(site, [f"put hot {rng.random()}", f"del app/{rng.randrange(9)}"])
        site.run(f"put hot {rng.random()}")


def write_all(site: Site) -> None:
    """Use every kind of record, and the rules that differ between releases."""
    site.run("put early kept")
    write_bulk(site, "bulk/")
    if not site.has_etcd:
        # Visits more keys than later releases allow.
        transact(site, ["get bulk/ --prefix --count-only"] * 60 + ["put visited all"])
    site.run(f"compact {site.run('del bulk/ --prefix')['revision']}")
    for line in ["role add app", "role grant app readwrite app/ --prefix", "role add gone"]:
        site.run(line)
    if not site.has_etcd:
        # An empty range, which later releases refuse.
        site.run("role grant app read z b")
    for user in ["alice", "bob", "carol"]:
        site.run(f"user add {user}")
        site.run(f"user grant-role {user} app")
        site.run(f"key create {user} --out keys/{user}.toml")
        site.run(f"put app/{user} own", credentials=f"keys/{user}.toml")
    site.run(f"key deactivate {site.run('key create alice')['access_key_id']}")
    for line in ["user disable bob", "user remove carol", "role remove gone"]:
        site.run(line)
    site.attempt("put absent --ignore-value")
    site.run("put long", b"response " * 300)
    site.run("put long short --prev-kv")
    write_history(site, 1)
    if site.has_etcd:
        write_leases_and_password(site)


def write_leases_and_password(site: Site) -> None:
    """Write what the command line cannot."""
    gateway = Gateway(address("a", 3), access_key(site.root / ROOT))
    gateway("auth/user/changepw", name="alice", password="fixture")
    for lease in [7, 8]:
        gateway("lease/grant", ID=lease, TTL=lease * 100_000)
    site.run("put leased value --lease 7")


def shorten(value: object) -> object:
    """Replace long strings by their hashes."""
    if isinstance(value, dict):
        return {key: shorten(item) for key, item in value.items()}
    if isinstance(value, list):
        return [shorten(item) for item in value]
    if isinstance(value, str) and len(value) > STRING_LENGTH_MAX:
        return hashlib.sha256(value.encode()).hexdigest()
    return value


def record(site: Site) -> None:
    """Record commands that read everything, and their results, in expected.json."""
    revision = site.run("get hot")["revision"]
    lines = [f"get ! --from-key --rev {at}" for at in range(1, revision + 2)]
    lines += ["user list", "role list", "key list"]
    if site.has_etcd:
        lines += ["lease list", "lease timetolive 7 --keys", "lease timetolive 8"]
    reads = [(line, ROOT) for line in lines]
    for path in [f"keys/{user}.toml" for user in ["alice", "bob", "carol"]]:
        if (site.root / path).exists():
            reads += [("get app/ --prefix", path), ("get hot", path)]
    results = []
    for line, credentials in reads:
        done = site.attempt(line, credentials=credentials)
        output = None if done.returncode else shorten(json.loads(done.stdout))
        results.append({"command": line, "credentials": credentials, "output": output})
    (site.root / "expected.json").write_text(json.dumps(results, indent=1))
