"""From an empty bucket to a restored cluster, with faults on the way."""

import datetime
import itertools
import os
import random
import re
import shutil
import signal
import struct
import time
from pathlib import Path
from unittest import mock

from tests.archive import s3
from tests.archive.archived import KEY, pairs_of, revision_of
from tests.harness import ROOT
from tests.harness.certificates import certificate
from tests.harness.checks import expect, expect_equal, refused
from tests.harness.history import History
from tests.harness.network import BRIDGE_ADDRESS
from tests.harness.process import run, spawn
from tests.harness.threads import in_parallel
from tests.harness.waiting import expect_throughout, wait_for
from tests.takeover.client import Client, expect_same
from tests.takeover.faults import overwrite
from tests.takeover.members import client_of, copy


def now():
    return datetime.datetime.now().astimezone().isoformat()


def write_randomly(client, seed):
    """Several of these at once put many commands into one log entry."""
    chance = random.Random(seed)
    for _ in range(30):
        key, lease = b"k/%02d" % chance.randrange(60), chance.randrange(1, 5)
        put = {"key": key, "value": chance.randbytes(chance.choice((10, 1000, 20_000)))}
        requests = [
            ("Put", put), ("Put", {**put, "lease": lease}), ("DeleteRange", {"key": key[:-1], "range_end": key}),
            ("Txn", {"success": [{"put": put}, {"put": {"key": key + b"/too"}}]}),
            ("LeaseGrant", {"ID": lease, "TTL": 36000}), ("LeaseRevoke", {"ID": lease}), ("RoleAdd", {"name": key.decode()}),
        ]  # fmt: skip
        method, request = chance.choices(requests, (8, 4, 2, 4, 2, 0.5, 0.5))[0]
        client.attempt(method, **request)


def any_point(cluster):
    """POINTS sets the number of random revisions."""
    client, moments = cluster.begin("abc"), {}
    for turn in range(3):
        leader = cluster.leader()

        def work(seed, leader=leader):
            write_randomly(client_of(cluster.members[seed % 3]), seed)
            if seed % 12 == 0:
                cluster.replace(leader, stop=signal.SIGKILL).wait_logged()

        in_parallel(work, range(12 * turn, 12 * turn + 12), threads=6)
        expect_equal(cluster.wait_archived()["gaps"], [], "gaps")
        moments[f"--to-time={now()}"] = revision_of(client)
    last = client.call("Put", key=b"last")["header"]["revision"]
    moments |= {f"--to-revision={it}": it for it in random.Random(1).sample(range(1, last), int(os.environ.get("POINTS", "20")))}
    expected = {flag: (revision, pairs_of(client, revision)) for flag, revision in moments.items()}
    whole = {part: it for part, it in client.dump().items() if part not in ("header", "members")}
    old = cluster.wait_archived()["url"]
    uploads = len(cluster.proxy.uploads)
    expect_throughout(6, lambda: len(cluster.proxy.uploads) == uploads, "an idle cluster uploads")
    expect(f"the last restorable point is revision {last} " in cluster.doctor(cluster.members[0]).stdout, "doctor is silent")
    cluster.kill()
    for member in cluster.members:
        shutil.rmtree(member.data)
    for flag, (revision, pairs) in expected.items():
        with cluster.restored(flag) as restored:
            expect((revision_of(restored), pairs_of(restored)) == (revision, pairs), f"{flag} differs")
    cluster.command("snapshot", "rehearse", cluster.url, KEY)
    for member in cluster.members:
        flags = [f"--data-dir={member.data}", f"--name={member.name}", f"--initial-cluster={cluster.initial()}"]
        cluster.command("snapshot", "restore", cluster.url, KEY, "--new-cluster", "--keep-revisions", *flags)
    cluster.start()
    expect_same(client.dump(), whole)
    wait_for("a second archive", lambda: len(cluster.archives()) == 2)
    refused(cluster.restore, KEY, saying="archives of 2 clusters")
    # The saved key opens the new archive too, and an orderly stop leaves nothing out.
    (cluster.url,) = {it["url"] for it in cluster.archives()} - {old}
    cluster.wait_archived()
    revision = max(client.call("Put", key=b"%d" % it)["header"]["revision"] for it in range(50))
    in_parallel(lambda member: member.server.stop(signal.SIGTERM), cluster.members)
    expect(f"reached revision {revision} " in cluster.restore(KEY), "the last writes are not archived")
    expect("not with 'serve'" in cluster.restore(KEY, "--output=json"), "JSON advises serve without a warning")
    return f"{len(expected)} points"


def sudden_loss(cluster):
    """The leader is lost under writes, and soon all the others."""
    cluster.begin("abc")
    leader, writes = cluster.leader(), History()
    client = client_of(next(it for it in cluster.members if it is not leader))
    for seconds, fault in ((12, leader.server.stop), (3, cluster.kill)):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            wait_for("a write", lambda: writes.record(lambda: client.call("Put", key=b"k", value=os.urandom(1000))["header"]["revision"]))
        fault()
    with cluster.restored() as restored:
        reached = revision_of(restored)
    lost = max((end - it.ended for it in writes.acknowledged if it.result > reached), default=0)
    expect(lost <= 10, f"{lost:.1f} s of writes are lost")
    return f"{lost:.1f} s lost"


def idle(cluster):
    """An election leaves an entry that is not uploaded. Nobody keeps asking for it."""
    cluster.begin("abc")
    cluster.replace(cluster.leader()).wait_logged()
    requests = [time.monotonic()]
    cluster.proxy.fault = lambda: requests.append(time.monotonic())
    wait_for("the end of all requests", lambda: time.monotonic() - requests[-1] > 12)


def idle_with_long_past(cluster):
    """Between two full listings, an idle member lists at most a page of the log, however much of it is retained."""
    client, objects = cluster.begin("a"), 1500
    for _ in range(objects):
        client.call("Put", key=b"key")
    cluster.command("snapshot", "archive")
    s3.request("PUT", f"{cluster.archives()[0]['url'].removeprefix('s3://')}/log/[{1:020}-{objects:020}]-1-1-1-1")
    cluster.kill()
    listed = cluster.proxy.listed
    listed.clear()
    cluster.start()
    wait_for("a full listing", lambda: sum(listed) > objects)
    requests = [time.monotonic()]
    cluster.proxy.fault = lambda: requests.append(time.monotonic())
    wait_for("a quiet spell", lambda: time.monotonic() - requests[-1] > 12)
    listed.clear()
    wait_for("the next check", lambda: sum(listed) > 100, interval_s=1)
    expect_throughout(5, lambda: sum(listed) < 1000, "a check has listed more than a page")


def bad_objects(cluster):
    client = cluster.begin("a", directory="archive")
    for _ in range(3):
        client.call("Put", key=b"key", value=b"a secret value")
        cluster.wait_archived()
    cluster.kill()
    copy("archive", "intact")
    *_, before, log, after = sorted(Path("archive").glob("*/log/*"))
    (part,), (manifest,) = (Path("archive").glob(f"*/{kind}/*") for kind in ("part", "snapshot"))
    expect(b"a secret" not in log.read_bytes(), "the log is not sealed")
    for victim, damage in itertools.product((log, part, manifest), (lambda _: b"", lambda it: it[:-20], lambda it: it[:40] + bytes([it[40] ^ 1]) + it[41:], lambda _: before.read_bytes())):
        victim.write_bytes(damage(victim.read_bytes()))
        refused(cluster.restore, KEY, saying=victim.name)
        refused(cluster.restore, KEY, saying="point is revision 2 at" if victim is log else "no earlier point")
        expect("snapshot status" in refused(cluster.command, "snapshot", "rehearse", cluster.url, KEY, saying=victim.name), "no advice")
        expect(not cluster.spare.data.exists() and not any(Path().glob("chainfire-restore-*")), "a failed restore left files")
        copy("intact", "archive")
    store = part.parents[1]
    begun = store.with_name(store.name[:-1] + ("1" if store.name.endswith("0") else "0"))
    shutil.copytree(part.parent, begun / "part")
    refused(cluster.restore, KEY, saying="archives of 2 clusters")
    shutil.rmtree(begun)
    run(cluster.chainfire, "keygen", "--out=other")
    refused(cluster.restore, "--cluster-key=other/cluster-key.toml", saying="another cluster")
    expect("point" not in refused(cluster.restore, saying="give its cluster's key file").split("sealed")[-1], "a missing key reads as damage")
    index, rest = manifest.name.split("-", 1)
    (later := manifest.with_name(f"{int(index) + 1:020}-{rest}")).write_bytes(manifest.read_bytes())
    shutil.copy(part, later_part := part.with_name(f"{later.name}-0"))
    for flags, saying in (["--cluster-key=other/cluster-key.toml"], "another cluster"), ([], "give its cluster's key file"):
        expect("earlier snapshot" not in refused(cluster.restore, *flags, saying=saying), "a snapshot is blamed for the key")
    refused(cluster.restore, KEY, saying=f"{later.name} out of the archive; the nearest restorable point is revision 4")
    refused(cluster.restore, KEY, saying="try its newest file first")
    later.unlink()
    later_part.unlink()
    refused(cluster.restore, KEY, "--to-time=1h ago", saying="point is revision 1 at")
    refused(cluster.restore, KEY, "--to-revision=5", saying="point is revision 4 at")
    refused(cluster.command, "snapshot", "restore", cluster.url, KEY, "--data-dir=a.etcd", saying="not empty")
    log.unlink()
    refused(cluster.restore, KEY, saying=f"{after.name}; the nearest restorable point is revision 2 at")
    expect_equal(len(cluster.archives()[0]["gaps"]), 1, "gaps")
    cluster.restore(KEY, "--to-revision=2")
    part.unlink()
    refused(cluster.restore, KEY, "--to-revision=2", saying=f"{part.name}: it is missing")
    # The cluster closes the gap, and then replaces the snapshot that lacks its part.
    cluster.start()
    wait_for("a new snapshot", lambda: [it for it in manifest.parent.iterdir() if it != manifest and "#" not in it.name])
    cluster.expect_restorable()


def lost_part(cluster):
    """What the list shows is restored, from an earlier snapshot if need be, and nothing else is."""
    client = cluster.begin("a", directory="archive")
    client.call("Put", key=b"key")
    cluster.command("snapshot", "archive")
    client.call("Put", key=b"key")
    cluster.wait_archived()
    cluster.kill()
    older, newer = sorted(Path("archive").glob("*/part/*"))
    for lost, revisions in ([newer], [1, 2, 3]), ([older], [2, 3]), ([older, newer], []):
        aside = [it.rename(it.name) for it in lost]
        ranges = cluster.archives()[0]["ranges"]
        expect_equal([n for it in ranges for n in range(it["from"]["revision"], it["to"]["revision"] + 1)], revisions, "the listed revisions")
        expect(f"missing     part/{lost[0].name}" in cluster.command("snapshot", "list", cluster.url), "the list is silent")
        refused(cluster.command, "snapshot", "rehearse", cluster.url, KEY, saying=lost[0].name)
        for flags, revision in ([], 3), (["--to-revision=1"], 1), (["--to-revision=2"], 2):
            if revision in revisions:
                expect(f"reached revision {revision} " in cluster.restore(KEY, *flags), f"revision {revision}")
            else:
                refused(cluster.restore, KEY, *flags, saying="it is missing")
        for path, original in zip(aside, lost, strict=True):
            path.rename(original)


def times(cluster):
    """A restore by time is exact after a restart during an outage, and after a short jump of the clock."""
    client = cluster.begin("a")
    (member,) = cluster.members
    run("cc", "-shared", "-fPIC", "-o", "clock.so", ROOT / "tests/torture/shim/clock.c", "-ldl")
    (clock := Path("clock")).write_bytes(struct.pack("4qd", 0, 0, 0, 0, 1))
    member.environment = [f"LD_PRELOAD={Path('clock.so').absolute()}", f"TORTURE_CLOCK={clock.absolute()}"]

    def put(clock_ahead_s=0, pause_s=0.01):
        """Return a time that has this write and no later one, and its revision."""
        overwrite(clock, 24, struct.pack("q", clock_ahead_s * 10**9))
        revision = client.call("Put", key=b"key")["header"]["revision"]
        time.sleep(pause_s)
        moment = f"--to-time={now()}"
        time.sleep(pause_s)
        return moment, revision

    cluster.proxy.fault = lambda: "away"
    exact = [put() for _ in range(3)]
    cluster.replace(member, stop=signal.SIGKILL).wait_logged()
    cluster.proxy.fault = lambda: None
    cluster.wait_archived()
    client = client_of(member)
    exact += [put(pause_s=1), put(clock_ahead_s=600, pause_s=1), put()]
    put()
    cluster.wait_archived()
    for moment, revision in exact:
        printed = cluster.restore(KEY, moment)
        expect(f"reached revision {revision} at" in printed, f"not revision {revision}: {printed}")
    # Nothing shows which clock is right while it stays behind.
    ambiguous, _ = put(clock_ahead_s=-600, pause_s=0.5)
    put(clock_ahead_s=-600)
    cluster.wait_archived()
    refused(cluster.restore, KEY, ambiguous, saying="clock jumped after revision")


def undo_after_lag(cluster):
    """A rollback by time keeps the writes that its member had not applied at that time."""
    client = cluster.begin("abc")
    behind, other, _ = cluster.members
    behind.server.send_signal(signal.SIGSTOP)
    for number in range(5):
        wait_for("a write", lambda key=b"k/%d" % number: client_of(other).call("Put", key=key))
    # Clocks may differ by 1 s.
    time.sleep(1.5)
    moment, expected = now(), pairs_of(client_of(other))
    behind.server.send_signal(signal.SIGCONT)
    wait_for("a write", lambda: client.call("Put", key=b"k/mistake"))
    cluster.wait_archived()
    cluster.command("rollback", "k/", "--prefix", f"--to-time={moment}", "--yes", KEY)
    expect_equal(pairs_of(client), expected, "the pairs after the rollback")


def undo(cluster):
    client = cluster.begin("a")
    client.fill(2500, 100)
    cluster.wait_archived()
    moment, expected = now(), pairs_of(client)
    for source in ("history", "archive, by revision", "archive, by time"):
        client.call("DeleteRange", key=b"fill/4", range_end=b"fill/c")
        revision = client.call("Put", key=b"fill/new")["header"]["revision"]
        if source != "history":
            client.call("Compact", revision=revision)
            cluster.wait_archived()
        if source.endswith("time"):
            cluster.members[0].restart()
        printed = cluster.command("rollback", "fill/", "--prefix", f"--to-time={moment}", "--yes", KEY)
        expect_equal("reached revision" in printed, source != "history", "whether the archive was read")
        expect([(it["key"], it["value"]) for it in pairs_of(client)] == [(it["key"], it["value"]) for it in expected], source)
    cluster.command("snapshot", "convert", cluster.url, "for-etcd.db", f"--to-time={moment}", KEY, "--no-auth")
    run("etcdutl", "snapshot", "restore", "for-etcd.db", f"--data-dir={cluster.spare.data}")
    cluster.members.append(cluster.replace(cluster.spare, program=cluster.etcd))
    expect(pairs_of(client_of(cluster.spare)) == expected, "etcd has other pairs")


def faulty_store(cluster):
    faults = itertools.chain(["no response"] * 4, itertools.cycle(["slow down", None, "cut", "slow", "away", None, None]))
    cluster.begin("abc", "[raft]\nlog_kept_entries = 10\nsnapshot_every_entries = 100")
    # Every member keeps its log through an outage, so a new leader leaves no gap.
    cluster.proxy.fault = lambda: "away"
    leader = cluster.leader()
    in_parallel(lambda seed: write_randomly(client_of(leader), seed), range(20), threads=2)
    wait_for("the lag", lambda: cluster.metric(leader, "archive_failing") and cluster.metric(leader, "archive_lag_seconds") > 10)
    expect(re.search(r"FAILED +archive", cluster.doctor(leader).stdout), "doctor is silent")
    cluster.proxy.fault = lambda: next(faults)
    for turn in range(4):
        cluster.replace(cluster.leader(), stop=signal.SIGKILL).wait_logged()
        write_randomly(client_of(cluster.members[0]), turn)
    cluster.expect_restorable()
    expect_equal(cluster.archives()[0]["gaps"], [], "gaps")


def long_outage(cluster):
    client = cluster.begin("abc", '[raft]\nlog_bytes_max = "16MiB"')
    cluster.proxy.fault = lambda: "away"
    for _ in range(200):
        revision = client.call("Put", key=b"large", value=os.urandom(1 << 20))["header"]["revision"]
        client.call("Compact", revision=revision)
    for log in (member.data / "log" for member in cluster.members):
        wait_for("a bounded log", lambda log=log: int(run("du", "-sm", log).split()[0]) < 150)
    cluster.proxy.fault = lambda: None
    cluster.expect_restorable()
    expect_equal(len(cluster.archives()[0]["gaps"]), 1, "gaps")
    wait_for("the counter", lambda: sum(cluster.metric(it, "archive_gaps_total") for it in cluster.members))
    refused(cluster.restore, KEY, "--to-revision=100", saying="nearest restorable point")


def retention(cluster):
    foreign = f"backups/retention/{'0' * 32}/log/{1:020}-1-1-1-1"
    s3.request("PUT", foreign)
    client = cluster.begin("a", "archive_keep_s = 4\narchive_seal = false")
    wait_for("old chains to expire", lambda: client.call("Put", key=b"k") and cluster.archives()[-1]["ranges"][0]["from"]["revision"] > 10)
    (kept,) = cluster.wait_archived()["ranges"]
    expect(kept["from"]["time_ms"] <= (time.time() - 4) * 1000, f"too little is kept: {kept}")
    wait_for("one chain", lambda: (it := cluster.archives()[-1])["snapshots"] == 1 and it["ranges"][0]["from"]["revision"] == kept["to"]["revision"])
    uploads = len(cluster.proxy.uploads)
    expect_throughout(10, lambda: len(cluster.proxy.uploads) == uploads, "an idle cluster uploads")
    s3.request("GET", foreign)
    cluster.expect_restorable()
    expect("not sealed" in cluster.restore(), "no warning")


def other_history(cluster):
    """A member that lacks archived writes is forced to continue alone."""
    cluster.begin("abc")
    a, b, c = cluster.members
    c.restart(chainfire_config=None)
    expect("nothing is archived while c leads" in cluster.doctor(a).stdout, "doctor misses a member without the setting")
    c.server.stop()
    cluster.check(a, b)
    old, pairs = cluster.wait_archived(), pairs_of(client_of(a))
    cluster.kill()
    cluster.members, cluster.proxy.fault = [c], lambda: "away"
    c.start(force_new_cluster="true").wait_logged()
    write_randomly(client_of(c), 1)
    cluster.proxy.fault = lambda: None
    new = cluster.wait_archived()
    expect_equal(cluster.archives(), [old, new], "the archives")
    for archive, expected in ((old, pairs), (new, pairs_of(client_of(c)))):
        cluster.url = archive["url"]
        with cluster.restored() as restored:
            expect(pairs_of(restored) == expected, f"{cluster.url} differs")


def web_identity(cluster):
    """With a private CA, and credentials that expire."""
    certificate("ca")
    certificate("s3", "IP:127.0.0.1", ca="ca")
    proxy, token = s3.Proxy("s3"), Path("token")
    cluster.proxy = proxy
    token.write_text("first-token")
    listing = (run, cluster.chainfire, "snapshot", "list", cluster.url)
    refused(*listing, saying="AWS_CA_BUNDLE")
    with mock.patch.dict(os.environ, AWS_ACCESS_KEY_ID="", AWS_SECRET_ACCESS_KEY="", AWS_CA_BUNDLE="ca.crt"):
        refused(*listing, saying="no credentials")
        os.environ.update(AWS_WEB_IDENTITY_TOKEN_FILE="token", AWS_ROLE_ARN="arn:aws:iam::1:role/archive", AWS_ENDPOINT_URL_STS=proxy.url)
        client = cluster.begin("a")
        token.write_text("second-token")
        wait_for("a renewal", lambda: client.call("Put", key=b"k") and "second-token" in proxy.tokens[-1])
        cluster.expect_restorable()


def long_listing(cluster):
    """The objects that matter are on the second page."""
    client = cluster.begin("a")
    s3.request("PUT", f"{cluster.archives()[0]['url'].removeprefix('s3://')}/log/{0:020}-other-[1-1100]")
    write_randomly(client, 1)
    cluster.expect_restorable()


def standby(cluster):
    """The commands of the manual's section."""
    page = (ROOT / "docs/operations/archive.md").read_text()
    serve, *recover = (line.split()[1:] for line in page.partition("## A remote standby")[2].splitlines() if line.startswith("chainfire "))
    client, (voter, *_) = cluster.begin("abc"), cluster.members
    addresses = [f"--listen-{name}={BRIDGE_ADDRESS}:{port}" for name, port in (("client", 4601), ("peer", 4602))]
    learner = spawn([cluster.chainfire, *serve[:-1], f"{voter.address}:2380", *addresses], Path("standby.log").absolute())
    learner.wait_logged("ready node=")
    write_randomly(client, 1)
    expected = pairs_of(client)
    run(cluster.chainfire, f"--endpoints={BRIDGE_ADDRESS}:4601", f"--credentials={voter.data}/root-credentials.toml", "get", "k", "--prefix")
    cluster.kill()
    learner.stop()
    for command in recover:
        run(cluster.chainfire, *command)
    cluster.members.append(cluster.spare.start(data_dir="restored"))
    expect(pairs_of(Client(cluster.spare.address)) == expected, "the standby's pairs differ")
