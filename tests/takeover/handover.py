"""The first member keeps its conversion, and completes it with the end of the second member's WAL.

These need a debug build, which can hold a member before it converts its own database.
"""

import contextlib
import os
import re
import shutil
import signal
from pathlib import Path

from tests.harness.certificates import certificate
from tests.harness.checks import expect, expect_equal
from tests.harness.waiting import wait_for
from tests.takeover.client import expect_same
from tests.takeover.faults import overwrite
from tests.takeover.members import WAITING, client_of, copy
from tests.takeover.recovery import Writer, dump, frozen

SOURCE, SERVING = "with this member's data", "ready node="
CONVERTED, DECLINED = "converted etcd's data", "cannot use the log"
FINISHED, COMPARED = "converted the log", "that of"


def replace(cluster, member, crash_at=None):
    member.environment = [f"CHAINFIRE_HOLD_DIR={member.name}.hold", f"CHAINFIRE_CRASH_POINT={crash_at}"]
    return cluster.replace(member, stop=signal.SIGKILL)


@contextlib.contextmanager
def held(member, point):
    (hold := Path(f"{member.name}.hold/takeover.{point}")).parent.mkdir(exist_ok=True)
    hold.touch()
    yield
    hold.unlink()


def not_converting(member):
    return held(member, "converting")


def save(cluster):
    """Stop all members. Return a function that goes back to this moment."""
    cluster.kill()
    pairs = dict(cluster.pairs)
    for member in cluster.members:
        copy(member.data, f"{member.name}.saved")

    def restore():
        cluster.kill()
        cluster.pairs = dict(pairs)
        for member in cluster.members:
            copy(f"{member.name}.saved", member.data)

    return restore


def hand_over(cluster, first, second):
    with not_converting(second):
        replace(cluster, first)
        replace(cluster, second)
        first.wait_logged(SOURCE)
    expect_equal(first.server.log.read_text().count(CONVERTED), 1, "conversions of the first member")
    wait_serving(first, second)


def wait_finished(member, compared_with):
    """From then on, only the wait for a replay keeps the member from offering its conversion."""
    member.wait_logged(FINISHED)
    member.wait_logged(f"{COMPARED} {compared_with.name}")


def overtake(cluster, first, second):
    """The second member is running. It prefers its own conversion, if that is finished before the first one's."""
    with not_converting(first):
        replace(cluster, first)
        wait_finished(second, first)
    second.wait_logged(SOURCE)


def convert_whole(cluster, first, second):
    overtake(cluster, first, replace(cluster, second))
    wait_serving(first, second)


def fall_back(cluster, first, second, saying):
    with not_converting(second):
        replace(cluster, second)
        replace(cluster, first).wait_logged(DECLINED)
        expect(saying in first.server.log.read_text(), first.server.log_tail())
        expect(all((it.data / "member").is_dir() for it in (first, second)), "a member has fenced too early")
    second.wait_logged(SOURCE)
    wait_serving(first, second)
    cluster.check(first, second)


def wait_serving(*members):
    for member in members:
        member.wait_logged(SERVING)


def followers_first(cluster):
    leader = cluster.leader()
    return sorted(cluster.members, key=lambda it: it is leader)


def nameless_dialers(cluster):
    """The members connect with a certificate that names no host, so each must show that of its listener."""
    cluster.add_with_tls("abc")
    certificate("dialer", ca="ca")
    for member in cluster.members:
        member.flags |= {"peer_client_cert_file": "dialer.crt", "peer_client_key_file": "dialer.key"}
    cluster.start()
    first, second, leader = followers_first(cluster)
    cluster.check()
    first.server.stop()
    cluster.check(second)
    cluster.kill()
    hand_over(cluster, first, second)
    second.wait_logged("a member reads etcd's log")
    wait_serving(replace(cluster, leader))
    cluster.check()


def compare(cluster, seed):
    """With an odd seed, the second database goes back to an earlier commit, so that the WAL continues after it."""
    for member in cluster.members:
        shutil.rmtree(member.data, ignore_errors=True)
        member.program = cluster.program
    cluster.start(bcrypt_cost=4, strict_reconfig_check="false", snapshot_count=100_000 if seed % 2 else 170)
    first, second, leader = followers_first(cluster)
    writer = Writer(seed, leader)

    def write(steps):
        for _ in range(steps):
            writer.step()

    write(writer.random.randrange(150))
    first.server.stop(writer.pick(signal.SIGKILL, signal.SIGTERM))
    write(200)
    with frozen(second):
        shutil.copy(second.data / "member/snap/db", "earlier.db")
    write(100)
    served = dump(second)
    cluster.kill()
    if seed % 2:
        shutil.copy("earlier.db", second.data / "member/snap/db")
    restore = save(cluster)
    convert_whole(cluster, first, second)
    whole = dump(second)
    restore()
    hand_over(cluster, first, second)
    continued = dump(second)
    expect_same(continued, whole)
    expect_same(continued, served)
    cluster.kill()
    replayed = int(re.search(r'"replayed":(\d+)', first.server.log.read_text())[1])
    expect(replayed > 100, f"only {replayed} requests were replayed")
    return replayed


def same_as_whole(cluster):
    """Random keys, leases, compactions, users, alarms and members. SEEDS=FIRST-LAST,... selects the seeds."""
    cluster.add("abc")
    spans = (map(int, span.split("-")) for span in os.environ.get("SEEDS", "3-3").split(","))
    replayed = 0
    for seed in (it for first, last in spans for it in range(first, last + 1)):
        print(f"       seed {seed}")
        replayed += compare(cluster, seed)
    return f"{replayed} requests replayed"


def while_converting(cluster):
    """The first member forwards clients before it has converted anything, and later fetches several pages."""
    cluster.add_with_tls("abc")
    cluster.start()
    first, second, leader = followers_first(cluster)
    with not_converting(first):
        replace(cluster, first)
        cluster.check(first)
        expect_equal(first.host.get_local(2381, "/readyz")[0], 503, "readiness before the data is verified")
    first.wait_logged(WAITING)
    client_of(leader).fill(600, value_bytes=10_000)
    served = client_of(second).dump()
    with not_converting(second):
        replace(cluster, second)
        first.wait_logged(SOURCE)
    wait_serving(first, second, replace(cluster, leader))
    expect_same(client_of(second).dump(), served)
    cluster.check()


def overwritten(cluster):
    """The first member was a leader, and its WAL ends with a write that the next leader has replaced."""
    cluster.add("abc")
    cluster.start(election_timeout=3000)
    second, third, first = followers_first(cluster)
    cluster.check()
    client = client_of(first, timeout_s=1)
    second.server.stop()
    third.server.stop()
    client.attempt("Put", key=b"k/uncommitted", value=b"lost")
    wal = max(first.data.glob("member/wal/*.wal"))
    wait_for("the entry", lambda: b"k/uncommitted" in wal.read_bytes())
    first.server.stop()
    cluster.check(second.start(), third.start())
    cluster.kill()
    hand_over(cluster, first, second)
    cluster.check(first, second)


def purged(cluster):
    cluster.add("abc")
    cluster.start(snapshot_count=5, max_wals=1)
    first, second, leader = followers_first(cluster)
    first.server.stop()
    oldest, client = min(second.data.glob("member/wal/*.wal")), client_of(leader)
    # These fill the WAL, but not the database.
    for _ in range(150):
        client.call("Txn", failure=[{"put": {"key": b"unused", "value": bytes(1_000_000)}}])
    cluster.check(second, leader)
    wait_for("etcd to purge its WAL", lambda: not oldest.exists())
    cluster.kill()
    fall_back(cluster, first, second, "does not continue from entry")


def older_files(cluster):
    """A member reads an old WAL file only if another needs it, and damage there only makes the changeover slower."""
    cluster.add("abc")
    cluster.start(snapshot_count=5)
    first, second, leader = followers_first(cluster)
    cluster.check()
    first.server.stop()
    cluster.check(second)
    client = client_of(leader)
    for _ in range(80):
        client.call("Txn", failure=[{"put": {"key": b"unused", "value": bytes(1_000_000)}}])
    cluster.check(second, leader)
    second.server.stop(signal.SIGTERM)
    restore = save(cluster)
    hand_over(cluster, first, second)
    cluster.check(first, second)
    restore()
    oldest, _ = sorted(second.data.glob("member/wal/*.wal"))
    overwrite(oldest, 500_000, b"damage")
    fall_back(cluster, first, second, "damaged")


def decided_otherwise(cluster):
    """etcd raises a TTL to a minimum that depends on its flags, so only its database has the result."""
    cluster.add("abc")
    cluster.start()
    cluster.check()
    cluster.kill()
    first, second, third = cluster.members
    cluster.check(second.start(election_timeout=50_000), third.start())
    lease = client_of(second).call("LeaseGrant", TTL=60)
    expect_equal(lease["TTL"], 75, "the granted TTL")
    second.server.stop(signal.SIGTERM)
    cluster.kill()
    fall_back(cluster, first, second, "differs from that member's database")
    expect_equal(client_of(first).call("LeaseTimeToLive", ID=lease["ID"])["grantedTTL"], 75, "the TTL")


def handover_kills(cluster):
    """A kill at each step. Afterwards either the second member is still held, or it is the faster one."""
    cluster.add("abc")
    cluster.start()
    first, second, leader = followers_first(cluster)
    first.server.stop()
    cluster.check(second, leader)
    restore = save(cluster)
    cases = [
        *((first, it) for it in ("fetched", "recorded", "before_fence", "fenced", "filled", "created")),
        *((second, it) for it in ("converted", "recorded", "before_fence", "fenced", "recorded:2", "recorded:3")),
    ]
    for victim, point, slower in [*((*it, second) for it in cases), (first, "fetched", first), (first, "filled", first)]:
        print(f"       {'first' if victim is first else 'second'} at {point}")
        restore()
        with not_converting(second):
            for member in (first, second):
                replace(cluster, member, f"takeover.{point}" if member is victim else None)
            victim.wait_logged("crash point")
            victim.server.stop()
            if slower is second:
                replace(cluster, victim)
                wait_for("the first member's data directory", (first.data / "FORMAT").exists)
        if slower is first and point == "fetched":
            overtake(cluster, first, second)
        elif slower is first:
            # It has voted, so the second member does not wait for another replay.
            with not_converting(first):
                replace(cluster, first)
                second.wait_logged(SOURCE)
        wait_serving(first, second)
        cluster.check(first, second)
        expect_equal(*((it.data / "root-credentials.toml").read_text() for it in (first, second)), "root's credentials")
    cluster.replace_all()
    cluster.check()


def both_restarted(cluster):
    """A member that has voted waits for the elected log, even if its own conversion is complete long before."""
    cluster.add("abc")
    cluster.start()
    first, second, leader = followers_first(cluster)
    first.server.stop()
    cluster.check(second, leader)
    with not_converting(second):
        replace(cluster, second)
        replace(cluster, first, "takeover.filled").wait_logged("crash point")
        cluster.kill()
        replace(cluster, first).wait_logged(CONVERTED)
        replace(cluster, second)
        first.wait_logged(SOURCE)
    wait_serving(first, second)
    cluster.check(first, second)


def two_offers(cluster):
    """Two of five members wait at different entries. Both convert the third log, and only one becomes the source."""
    cluster.add("abcde")
    cluster.start()
    *waiting, last = followers_first(cluster)[:3]
    for member in waiting:
        replace(cluster, member).wait_logged(WAITING)
        cluster.check(last)
    with not_converting(last):
        replace(cluster, last).wait_logged("which has converted this log")
    wait_serving(*waiting, last)
    expect_equal(sum(SOURCE in it.server.log.read_text() for it in waiting), 1, "sources")
    cluster.check(*waiting, last)
