"""Scenarios that need etcd and etcdctl: exact imports, `auth enable` and takeovers."""

import shutil
import subprocess

from tests.harness import etcd
from tests.harness.waiting import wait_for
from tests.harness.web import Gateway
from tests.releases.make.contents import record, write_history
from tests.releases.make.nodes import Site, address

# The source of an import uses the ports of node e.
SOURCE = "e"
# The crash points of a takeover. A member is fenced first as a voter, and then as the winner.
TAKEOVER_STEPS = ["converted", "recorded", "before_fence", "fenced", "fenced:2", "filled", "created"]


def etcdctl(site: Site, name: str, line: str, *, user: str = "root:root") -> bool:
    """Run etcdctl against a node or the source, and return whether it succeeded."""
    command = ["etcdctl", f"--endpoints={address(name, 3)}", f"--user={user}", *line.split()]
    return subprocess.run(command, cwd=site.root, capture_output=True, check=False).returncode == 0


def change(site: Site, name: str, lines: list[str], *, user: str = "root:root") -> None:
    """Run etcdctl commands that must succeed."""
    for line in lines:
        if not etcdctl(site, name, line, user=user):
            raise RuntimeError(line)


def enable_authentication(site: Site, name: str) -> None:
    """Add leases, root, and alice with a role; then run `auth enable`."""
    for lease in [7, 8]:
        Gateway(address(name, 3))("lease/grant", ID=lease, TTL=lease * 100_000)
    lines = ["put leased value --lease=7", "user add root:root", "user grant-role root root"]
    lines += ["role add app", "role grant-permission app --prefix readwrite app/"]
    lines += ["user add alice:fixture", "user grant-role alice app", "auth enable"]
    change(site, name, lines, user="")


def etcd_flags(name: str, data_dir: str) -> list[str]:
    """Return etcd's flags for a cluster of one member."""
    return etcd.arguments(etcd.member_flags(name, data_dir, address(name, 3), address(name, 1)))


def start_source(site: Site) -> list[str]:
    """Start and fill etcd, and start node a. Return the command that imports one into the other."""
    site.spawn(["etcd", *etcd_flags(SOURCE, "run/etcd"), "--bcrypt-cost=4"], "etcd")
    wait_for("etcd", lambda: etcdctl(site, SOURCE, "put hot first", user=""))
    enable_authentication(site, SOURCE)
    change(site, SOURCE, [f"put app/{number % 3} {number}" for number in range(5)])
    site.configure("a", f'initial_cluster = "a={address("a", 1)}"')
    site.start("a")
    source = f"--from-etcd http://{address(SOURCE, 3)} --etcd-user root:root"
    return site.command(f"import {source} --exact")


def end_with_later_source(site: Site) -> None:
    """Save a later state of etcd, and record what importing it into a copy of a results in."""
    change(site, SOURCE, ["put hot later", "del app/1", "put app/9 new", "snapshot save etcd.db"])
    shutil.copytree(site.root / "a", site.root / "run/kept")
    site.start("a")
    site.run("import --exact --from-etcd-snapshot etcd.db")
    record(site)
    site.stop("a")
    shutil.rmtree(site.root / "a")
    (site.root / "run/kept").rename(site.root / "a")


def importing(site: Site) -> None:
    """Kill a node during an exact import. The last step is only in its journal."""
    importer = site.spawn([*start_source(site), "--follow"], "client")
    site.wait_until_written("a/state/*/data.mdb", "@etcd-auth-enabled")
    flushing = site.hold("a", "state.before_commit")
    change(site, SOURCE, ["put followed yes"])
    wait_for("the change", lambda: site.run("get followed")["count"])
    importer.kill()
    site.stop("a")
    flushing.unlink()
    end_with_later_source(site)


def imported(site: Site) -> None:
    """Stop a node after an exact import, and save its snapshot."""
    subprocess.run(start_source(site), cwd=site.root, check=True)
    site.run("snapshot save saved.snap")
    site.stop("a", kill=False)
    end_with_later_source(site)


def start_as_etcd(site: Site, crash_point: str = "none") -> None:
    """Start node a with etcd's flags."""
    (site.root / "native.toml").write_text(f'listen_client = "{address("a")}"\n')
    (site.root / "run/a").mkdir(exist_ok=True)
    program = ["env", f"CHAINFIRE_CRASH_POINT={crash_point}", str(site.binary), "etcd"]
    own = ["--cluster-key=keys/cluster-key.toml", "--chainfire-config=native.toml"]
    site.nodes["a"] = site.spawn([*program, *etcd_flags("a", "a"), *own], "a")


def authenticated(site: Site) -> None:
    """Stop `chainfire etcd` after `auth enable`, and save its snapshot with etcdctl."""
    start_as_etcd(site)
    wait_for("the root user", lambda: site.attempt("whoami").returncode == 0)
    write_history(site, 6)
    enable_authentication(site, "a")
    change(site, "a", ["snapshot save etcd.db"])
    record(site)
    site.stop("a", kill=False)


def takeover(site: Site) -> None:
    """Kill a takeover at each of its steps, and after its end. The directories are in steps/."""
    source, node, steps = site.root / "run/etcd", site.root / "a", site.root / "steps"
    site.nodes["a"] = site.spawn(["etcd", *etcd_flags("a", str(source)), "--bcrypt-cost=4"], "etcd")
    wait_for("etcd", lambda: etcdctl(site, "a", "put hot first", user=""))
    enable_authentication(site, "a")
    change(site, "a", [f"put app/{number % 3} {number}" for number in range(5)])
    change(site, "a", ["del app/1", "compact 6", "del app/2", "put app/1 again"])
    site.stop("a")
    # etcd preallocates 64 MB for each of these files.
    for path in source.glob("member/wal/*"):
        path.write_bytes(path.read_bytes().rstrip(b"\0") + bytes(4096))
    steps.mkdir()
    for step in TAKEOVER_STEPS:
        shutil.copytree(source, node)
        start_as_etcd(site, f"takeover.{step}")
        site.wait_until_written("run/a.log", "crash point")
        site.stop("a")
        node.rename(steps / step.replace(":", "-"))
    source.rename(node)
    start_as_etcd(site)
    wait_for("the root user", lambda: site.attempt("whoami").returncode == 0)
    record(site)
    site.stop("a")
    node.rename(steps / "serving")
