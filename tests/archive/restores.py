"""Restores on a bad day: failing and unusual stores, small disks, Ctrl-C, rotated keys, and second attempts."""

import base64
import contextlib
import functools
import itertools
import json
import os
import random
import re
import shlex
import shutil
import signal
import socket
import statistics
import subprocess
import time
from pathlib import Path

from tests.aged.past import prefix
from tests.archive import s3
from tests.archive.archived import KEY, UNSEALED, pairs_of, revision_of
from tests.archive.gateway import Gateway
from tests.harness.certificates import certificate
from tests.harness.checks import expect, expect_equal, refused
from tests.harness.node import access_key, serving
from tests.harness.process import environment, run, spawn
from tests.harness.waiting import wait_for
from tests.takeover.members import client_of


@contextlib.contextmanager
def archiving(cluster, settings=""):
    """Run a node of `serve`. Yield a function that writes, waits for the archive, and returns its range."""

    def put():
        revision = json.loads(run(*cluster.cli, "--output=json", "put", "key", "value"))["revision"]
        return wait_for("the archive", lambda: next((it for it in ranges() if it["to"]["revision"] == revision), None))

    def ranges():
        return json.loads(run(cluster.chainfire, "snapshot", "list", cluster.url, "--output=json"))["ranges"]

    Path("node.toml").write_text(f'[backup]\narchive = "{cluster.url}"\n{settings}')
    if not Path("a").exists():
        with serving(cluster.chainfire, Path.cwd(), "a"):
            shutil.copy("a/cluster-key.toml", ".")
    with serving(cluster.chainfire, Path.cwd(), "a", "--config=node.toml", KEY) as (node,):
        cluster.cli = [cluster.chainfire, f"--endpoints={node.client}", "--credentials=a/root-credentials.toml"]
        yield put


def status(cluster, *flags, source=None, **variables):
    command = [cluster.chainfire, "snapshot", "status", source or cluster.url, *cluster.key_flags, "--output=json", *flags]
    done = subprocess.run(command, env=environment() | variables, capture_output=True, text=True, check=False)
    expect(done.returncode == 0, f"{flags}: {done.stderr}")
    return json.loads(done.stdout)


def start_restore(cluster, directory):
    (log := Path("restore.log").absolute()).unlink(missing_ok=True)
    return spawn([cluster.chainfire, "snapshot", "restore", cluster.url, *cluster.key_flags, f"--data-dir={directory}"], log)


def restore_in_outage(cluster):
    gateway = Gateway()
    with gateway.as_endpoint():
        with archiving(cluster) as put:
            put()
            revision = put()["to"]["revision"]
        faults = itertools.cycle([(503, "SlowDown"), (0, ""), (500, "InternalError"), (429, "")])
        gateway.refuse = lambda request: "/log/" in request.path and next(faults)
        gateway.requests.clear()
        restore = start_restore(cluster, "restored")
        restore.wait_ready(lambda: any(gateway.requests.count(it) > 12 for it in gateway.requests))
        restore.wait_logged("retrying for up to")
        gateway.refuse = lambda _: None
        expect_equal(restore.process.wait(), 0, restore.log_tail())
        expect(f"reached revision {revision} " in restore.log.read_text(), restore.log_tail())
        gateway.refuse = lambda request: "/part/" in request.path and (403, "InvalidObjectState")
        expect("credentials" not in refused(status, cluster, saying="Glacier"), "the credentials are blamed")
        gateway.refuse = lambda _: (0, "")
        refused(status, cluster, saying="cannot be reached")


def limited_store(cluster):
    """The store has no bulk delete and refuses checksums. Then it requires them, as with object lock."""
    gateway = Gateway()

    def refuse(request, with_checksum):
        if request.command == "PUT" and ("x-amz-checksum-sha256" in request.headers) == with_checksum:
            return 400, "InvalidRequest"
        return request.command == "POST" and (501, "NotImplemented")

    gateway.refuse = functools.partial(refuse, with_checksum=True)
    with gateway.as_endpoint():
        with archiving(cluster, "archive_keep_s = 4") as put:
            first = put()["to"]["revision"]
            wait_for("old objects to expire", lambda: put()["from"]["revision"] > first)
            gateway.refuse = functools.partial(refuse, with_checksum=False)
            last = put()["to"]["revision"]
        expect_equal(status(cluster)["revision"], last, "the restored revision")


def doubtful_answers(cluster):
    """The store answers 403 for a missing key. Then a proxy answers 404 for everything, and then objects expire."""
    gateway, signatures = Gateway(), set()

    def hide_missing(request):
        is_written = any(it.startswith("PUT") and it.endswith(request.path) for it in gateway.requests)
        return request.command == "GET" and "?" not in request.path and not is_written and (403, "AccessDenied")

    def misroute(request):
        if "/part/" in request.path:
            signatures.add(request.headers["Authorization"])
        return 0 < len(signatures) < 3 and (404, "")

    def expire(request):
        if "/part/" in request.path:
            for path in (request.path.replace("/part/", "/snapshot/").removesuffix("-0"), request.path):
                s3.request("DELETE", path[1:])

    gateway.refuse = hide_missing
    with gateway.as_endpoint():
        with archiving(cluster) as put:
            put()
            early = put()["from"]["revision"]
        # The changed setting causes a second snapshot.
        cluster.key_flags.append(UNSEALED)
        with archiving(cluster, "archive_seal = false") as put:
            wait_for("a snapshot", lambda: sum(it.startswith("PUT") and "/snapshot/" in it for it in gateway.requests) > 1)
            revision = put()["to"]["revision"]
        gateway.refuse = misroute
        expect_equal(status(cluster)["revision"], revision, "the restored revision")
        gateway.refuse = expire
        refused(status, cluster, f"--to-revision={early}", saying="expired during the restore")
        container = {"AWS_CONTAINER_CREDENTIALS_FULL_URI": gateway.url, "AWS_CONTAINER_AUTHORIZATION_TOKEN": "token"}
        refused(functools.partial(status, cluster, AWS_ACCESS_KEY_ID="", **container), saying="AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")


def two_addresses(cluster):
    """The first address of the store's name drops packets, because its listener's queue is full."""
    with Gateway().as_endpoint(), archiving(cluster) as put:
        put()
    gateway = Gateway(address="127.0.0.2")
    silent = ("127.0.0.1", gateway.server_port)
    Path("hosts").write_text("127.0.0.1 store.test\n127.0.0.2 store.test\n")
    own_hosts = ["unshare", "--mount", "sh", "-c", 'mount --bind hosts /etc/hosts && exec "$0" "$@"']
    variables = {"AWS_ENDPOINT_URL": f"http://store.test:{gateway.server_port}", "RESOLV_MULTI": "on"}
    with socket.create_server(silent, backlog=0), socket.create_connection(silent):
        run(*own_hosts, cluster.chainfire, "snapshot", "status", cluster.url, KEY, variables=variables)


def restore_beside_old_data(cluster, names, value_bytes):
    """As the chart does, restore a nearly full store beside its old directory, and let any others join.

    The mistake is a delete of everything, which also makes the old directory grow.
    """
    disks = [Path(f"disk-{name}") for name in names]
    Path("archive").mkdir()
    cluster.url = Path("archive").absolute().as_uri()
    Path("node.toml").write_text(f'[backup]\narchive = "{cluster.url}"')
    with contextlib.ExitStack() as mounts:
        for member, disk in zip(cluster.add(names), disks, strict=True):
            disk.mkdir()
            run("mount", "-t", "tmpfs", "-o", "size=128m", "tmpfs", disk)
            mounts.callback(run, "umount", "--lazy", disk)
            member.data = disk / "node"
            member.flags |= {"data_dir": member.data, "chainfire_config": "node.toml"}
        cluster.name_key(cluster.members)
        cluster.start()
        first, *others = cluster.members
        client = client_of(first)
        refused(lambda: [client.fill(min(100, 300_000 // value_bytes), value_bytes) for _ in range(1000)], saying="space exceeded")
        point = client.call("DeleteRange", key=b"fill/0", range_end=b"fill/1")["header"]["revision"]
        client.call("Compact", revision=point, physical=True)
        count = count_filled(client)
        # So small a disk cannot keep the log of such a burst until it is archived.
        cluster.command("snapshot", "archive")
        client.call("DeleteRange", **prefix(b"fill/"))
        cluster.wait_archived()
        cluster.kill()
        old = shutil.disk_usage(disks[0]).used
        for member in cluster.members:
            member.data = member.flags["data_dir"] = member.data.with_name("node-1")
        cluster.members = [first]
        flags = [f"--data-dir={first.data}", "--name=a", f"--initial-cluster={cluster.initial()}", f"--to-revision={point}"]
        run(cluster.chainfire, "snapshot", "restore", cluster.url, KEY, "--new-cluster", *flags, variables={"TMPDIR": str(Path.cwd())})
        cluster.start()
        cluster.check()
        for member in others:
            cluster.members.append(member)
            cluster.join(member).wait_logged()
        cluster.check()
        expect_equal([count_filled(client_of(it)) for it in cluster.members], [count] * len(names), "the restored keys")
        return f"{old >> 20} of 128 MiB used before, and {shutil.disk_usage(disks[0]).used >> 20} after"


def count_filled(client):
    return client.call("Range", **prefix(b"fill/"), count_only=True)["count"]


def full_single_member(cluster):
    return restore_beside_old_data(cluster, "a", 1000)


def full_cluster(cluster):
    return restore_beside_old_data(cluster, "abc", 30_000)


def cold_storage(cluster):
    """The first snapshot moves to Glacier. The leader names the cause, and still archives the log and a new snapshot."""
    gateway = Gateway()
    with gateway.as_endpoint():
        with archiving(cluster) as put:
            put()
        cold = next(it for it in gateway.requests if it.startswith("PUT") and "/snapshot/" in it).split()[-1]
        gateway.refuse = lambda request: request.path == cold and (403, "InvalidObjectState")
        with archiving(cluster) as put:
            wait_for("the cause", lambda: any("Glacier" in it.read_text() for it in Path().glob("*.log")))
            refused(lambda: status(cluster), saying="Glacier")
            refused(lambda: run(*cluster.cli, "snapshot", "archive"), saying="Glacier")
            revision = put()["to"]["revision"]
        expect_equal(status(cluster)["revision"], revision, "the restored revision")


def behind_proxy(cluster):
    certificate("ca")
    certificate("s3", "IP:127.0.0.1", "DNS:backups.s3.localhost", ca="ca")
    store, proxy = Gateway("s3"), Gateway()
    with Gateway().as_endpoint(), archiving(cluster) as put:
        revision = put()["to"]["revision"]
    login = "Basic " + base64.b64encode(b"user:p@ss").decode()
    proxy.refuse = lambda request: request.headers["Proxy-Authorization"] != login and (407, "")
    url, restore = proxy.url.replace("//", "//user:p%40ss@"), functools.partial(status, cluster, AWS_CA_BUNDLE="ca.crt")
    virtual = {"AWS_VIRTUAL_HOSTED_STYLE_REQUEST": "true"}
    with store.as_endpoint():
        for variables, is_used in ({"HTTPS_PROXY": url}, True), ({"https_proxy": url}, True), ({"HTTPS_PROXY": url, "no_proxy": "a, 127.0.0.0/8"}, False), (virtual, False):
            proxy.requests.clear()
            expect_equal((restore(**variables)["revision"], bool(proxy.requests)), (revision, is_used), str(variables))
        error = refused(lambda: restore(HTTPS_PROXY=url.replace("p%40ss", "hunter2")), saying="407; check HTTPS_PROXY")
        expect("hunter2" not in error, error)
        store.refuse = lambda _: (404, "NoSuchBucket")
        for host in ("s3.localhost", "backups.s3.localhost"):
            refused(functools.partial(restore, HTTPS_PROXY=url, AWS_ENDPOINT_URL=f"https://{host}:{store.server_port}", **virtual), saying="does not exist")
            expect(re.match(r"GET backups\.s3\.localhost:\d+ /\?", store.requests[-1]), store.requests[-1])


def typed_arguments(cluster):
    """Paths, copies, and times after the last write, as `date` prints them."""
    client = cluster.begin("a", directory="archive")
    revision = client.call("Put", key=b"key")["header"]["revision"]
    own = cluster.wait_archived()["url"].removeprefix("file://")
    cluster.kill()
    shutil.copytree(own, "copies/before the #2 upgrade")
    for source in ("archive", f"{own}/", "./copies/before the #2 upgrade"):
        expect_equal(status(cluster, source=source)["revision"], revision, source)
        expect("restorable" in cluster.command("snapshot", "list", source), source)
    cluster.command("snapshot", "rehearse", source, KEY)
    refused(cluster.command, "snapshot", "status", source, saying="--cluster-key")
    refused(cluster.command, "snapshot", "status", "copies", saying="before the #2 upgrade")
    refused(cluster.command, "snapshot", "status", f"{own}/log", saying="file:///DIRECTORY")
    for zone, form in ("CET-1", "+%a %b %e %T %Z %Y"), ("CST6", "+%a %d %b %Y %r %Z"), ("<+0545>-5:45", "-R"), ("UTC", "+%Y%m%dT%H%M%SZ"), ("CET-1", "+%F %T UTC+1"):
        before, after = (run("date", form, "-d", it, variables={"TZ": zone, "LC_ALL": "C"}).strip() for it in ("-10 minutes", "2 seconds"))
        refused(functools.partial(status, cluster, f"--to-time={after}", TZ=zone), saying="past the end of the archive")
        refused(functools.partial(status, cluster, f"--to-time={before}", TZ=zone), saying="that early; the nearest restorable point")
    refused(cluster.restore, KEY, f"--to-time={after}", saying=f"the nearest restorable point is revision {revision} ")


def rotated_keys(cluster):
    cluster.begin("a", directory="archive")
    (member,) = cluster.members
    credentials = member.data / "root-credentials.toml"
    for _ in range(3):
        run(cluster.chainfire, "keygen", "rotate", "--force", "cluster-key.toml")
        member.restart()
    old, _ = access_key(credentials)
    cluster.command("key", "rotate", "root", "--out=new.toml")
    shutil.copy("new.toml", credentials)
    cluster.command("key", "deactivate", old)
    cluster.command("put", "key", "a value")
    cluster.wait_archived()
    cluster.kill()
    shutil.rmtree(member.data)
    printed = run(cluster.chainfire, "snapshot", "restore", cluster.url, KEY, f"--data-dir={member.data}", "--name=a")
    expect_equal(shlex.split(printed.partition("start it with: ")[2]), ["chainfire", "etcd", "--data-dir", str(member.data), "--name", "a"], "the next command")
    member.start(initial_cluster=None).wait_logged()
    expect("a value" in cluster.command("get", "key"), "the value is lost")


def repeated_restores(cluster):
    """The last member is always restored after the others have begun to archive."""
    client = cluster.begin("abc", directory="archive")
    early = client.call("Put", key=b"k")["header"]["revision"]
    used = client.call("Put", key=b"k")["header"]["revision"]
    url = cluster.wait_archived()["url"]
    cluster.command("snapshot", "save", "saved")
    for source in [url], [url], [url, f"--to-revision={early}"], ["saved", "--generation=4"], [url, "--bump-revision=9000000123"]:
        cluster.kill()
        for group in cluster.members[:2], cluster.members[2:]:
            for member in group:
                shutil.rmtree(member.data)
                flags = [f"--data-dir={member.data}", f"--name={member.name}", f"--initial-cluster={cluster.initial()}"]
                printed = cluster.command("snapshot", "restore", *source, KEY, "--new-cluster", *flags)
                expect("may repeat" not in printed, printed)
                member.start()
            for member in group:
                member.wait_logged()
            revision = client_of(group[0]).call("Put", key=b"k")["header"]["revision"]
            expect(revision > used, f"{source}: revision {revision} follows {used}")
            used = revision
            cluster.wait_archived()
    expect("omit --bump-revision" in cluster.command("snapshot", "restore", url, KEY, "--new-cluster", "--data-dir=low", "--bump-revision=5"), "no warning")


def measure_restore(cluster, *flags):
    """Return the most private memory in MiB."""
    shutil.rmtree("disk/data", ignore_errors=True)
    restore, memory = subprocess.Popen([cluster.chainfire, "snapshot", "restore", cluster.url, KEY, "--data-dir=disk/data", *flags], env=environment() | {"TMPDIR": "disk"}, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE), 0
    while restore.poll() is None:
        memory = max([memory, *map(int, re.findall(r"RssAnon:\s*(\d+)", Path(f"/proc/{restore.pid}/status").read_text()))])
        time.sleep(0.02)
    expect_equal(restore.returncode, 0, restore.communicate()[1].decode())
    return memory >> 10


def write_history(cluster, client, chance, turns):
    """Overwrite 512 KiB in each turn, and return the revision after each."""
    revisions = []
    for turn in range(turns):
        client.call("Txn", success=[{"put": {"key": b"%d" % key, "value": chance.randbytes(64) * 1024}} for key in chance.sample(range(30), 8)])
        revisions.append(client.call("DeleteRange", key=b"%d" % chance.randrange(30))["header"]["revision"])
        if turn % 10 == 5:
            client.call("Compact", revision=revisions[-chance.randint(1, 5)])
    expect_equal(cluster.wait_archived()["snapshots"], 1, "snapshots")
    return revisions


def long_history(cluster):
    """A small store with 4,000 MiB of compacted history fits a disk of 64 MiB, and gives every member the same bytes."""
    client, chance = cluster.begin("a", directory="archive"), random.Random(1)
    # The allocator's cache of freed memory grows during the first few hundred MiB, so a tenth must be that long.
    revisions = write_history(cluster, client, chance, 800)
    with cluster.restored() as restored:
        for revision in revisions[-1], revisions[-5]:
            expect(pairs_of(restored, revision) == pairs_of(client, revision), f"revision {revision} differs")
    write_history(cluster, client, chance, 9 * len(revisions))
    Path("disk").mkdir()
    run("mount", "-t", "tmpfs", "-o", "size=64m", "tmpfs", "disk")
    try:
        tenth = statistics.median(measure_restore(cluster, f"--to-revision={revisions[-1]}") for _ in range(3))
        whole = measure_restore(cluster)
        point = f"--to-revision={revisions[200]}"
        expect_equal(status(cluster, point, TMPDIR="disk")["digest"], status(cluster, point)["digest"], "the digest on another disk")
    finally:
        run("umount", "disk")
    expect(whole < 1.5 * tenth, f"{tenth} MiB of memory for a tenth, and {whole} for all")
    return f"{tenth} and {whole} MiB of memory"


def interrupted(cluster):
    """A signal during the replay or the final load leaves nothing, or a complete directory."""
    client = cluster.begin("a", "archive_seal = false", directory="archive")
    client.fill(3000, 8000)
    revision, removed = revision_of(client), set()
    cluster.wait_archived()
    cluster.kill()
    cluster.key_flags += ["--new-cluster", "--generation=1"]
    for phase, (directory, number) in itertools.product(("chainfire-restore-*/*/data/state", "{}/state"), ((".", signal.SIGINT), ("new/data", signal.SIGTERM))):
        shutil.rmtree("disk", ignore_errors=True)
        Path("disk/lost+found").mkdir(parents=True)
        restore = start_restore(cluster, Path("disk", directory))
        while restore.is_running() and not any(Path("disk").glob(phase.format(directory))):
            time.sleep(0.005)
        restore.stop(number)
        if os.listdir("disk") == ["lost+found"]:
            expect_equal(restore.process.returncode, -number, restore.log_tail())
            removed.add(phase)
        else:
            saved = run(cluster.chainfire, "snapshot", "save", "--force", "saved", f"--from-data-dir=disk/{directory}", "--output=json")
            expect_equal(json.loads(saved)["revision"], revision + 10**9, "the revision of what was left")
    expect_equal(len(removed), 2, "the phases that were interrupted")


SHORT = (typed_arguments, rotated_keys, two_addresses)
LONG = (
    restore_in_outage, limited_store, doubtful_answers, cold_storage, full_single_member, full_cluster, behind_proxy,
    repeated_restores, long_history, interrupted,
)  # fmt: skip
