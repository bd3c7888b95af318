"""Members whose data differs stop the takeover before the fence, and healthy members never do."""

import contextlib
import random
import re
import shutil
import signal
from functools import partial

from tests.harness.checks import expect, expect_equal
from tests.harness.process import run
from tests.harness.threads import repeating
from tests.harness.waiting import expect_throughout, wait_for
from tests.takeover.faults import expect_refused, undo_fence
from tests.takeover.handover import (
    FINISHED,
    followers_first,
    not_converting,
    replace,
    save,
    wait_finished,
    wait_serving,
)
from tests.takeover.members import WAITING, client_of, etcd_programs
from tests.takeover.recovery import frozen

DIFFERS, DISPUTED = "differs from that of", "but its log leads to"
APPLIED_INDEX = re.compile(rb"consistent_index\0.{7}", re.DOTALL)


def database_of(member, directory="member"):
    return member.data / directory / "snap/db"


def change_value(member, value, directory="member"):
    data = database_of(member, directory).read_bytes()
    expect(value in data, "the database lacks the value")
    database_of(member, directory).write_bytes(data.replace(value, b"!" + value[1:]))


def lose_writes(cluster, member):
    """As etcd 3.5.0 to 3.5.2 could: the database claims six entries that it lacks. The member ends up stopped."""
    member.server.stop(signal.SIGTERM)
    earlier = database_of(member).read_bytes()
    cluster.check(*[member.start()] * 6)
    member.server.stop(signal.SIGTERM)
    index = max(APPLIED_INDEX.findall(database_of(member).read_bytes()))
    database_of(member).write_bytes(APPLIED_INDEX.sub(lambda _: index, earlier))


def restore_backup(cluster, member, *flags):
    member.server.stop()
    shutil.rmtree(member.data)
    identity = [f"--name={member.name}", f"--initial-cluster={cluster.initial()}", f"--initial-advertise-peer-urls={member.peer_url}"]
    run("etcdutl", "snapshot", "restore", "backup.db", f"--data-dir={member.data}", *identity, *flags)


def is_unfenced(cluster):
    return not any((it.data / "member.etcd").exists() for it in cluster.members)


def expect_unfenced(cluster):
    expect_throughout(2, lambda: is_unfenced(cluster), "a member has fenced")


def expect_named(cluster, bad):
    """By its own check and start while it is stopped, and by every member's check while it runs etcd."""
    expect_refused(cluster, bad, f"Replace member {bad.name}:")
    cluster.replace(bad, program=cluster.program).wait_logged()
    for member in cluster.members:
        cluster.expect_problem(member, f"Replace member {bad.name}:")


def expect_no_changeover(cluster, *members):
    """Also if a service manager starts them again."""
    for member in members:
        cluster.replace(member, stop=signal.SIGKILL)
    for _ in range(3):
        exited = wait_for("a refusal", lambda: next((it for it in members if not it.server.is_running()), None))
        exited.expect_exit(1, DIFFERS)
        exited.start()
    expect(is_unfenced(cluster), "a member has fenced")


def changed_value(cluster):
    """Below the compacted revision. In the end, the operator does what the message says."""
    a, b, c = cluster.add_with_tls("abc")
    cluster.start()
    cluster.check()
    a.ctl("compact", 3)
    c.server.stop(signal.SIGTERM)
    change_value(c, cluster.pairs["k/000"].encode())
    expect_named(cluster, c)
    cluster.replace(a).expect_exit(1, "Replace member c:")
    cluster.kill()
    expect_no_changeover(cluster, a, c)
    cluster.kill()
    shutil.rmtree(c.data)
    cluster.check(cluster.replace(a, program=cluster.program), b.start())
    wait_for("the removal", lambda: a.ctl("member", "remove", f"{a.listed()['c']['ID']:x}"))
    c.program = cluster.program
    cluster.join(c).wait_logged()
    cluster.replace_all()
    cluster.check()


def found_after_fence(cluster):
    """Needs a debug build. The second member has fenced, and the conversion that it voted for is gone."""
    a, b, c = cluster.add("abc")
    cluster.start()
    cluster.check()
    cluster.replace(a).wait_logged()
    b.server.stop(signal.SIGTERM)
    replace(cluster, b, "takeover.fenced").wait_logged("crash point")
    for member in (a, b):
        member.server.stop()
    change_value(b, cluster.pairs["k/000"].encode(), "member.etcd")
    replace(cluster, b).expect_exit(1, "their hashes differ")
    b.expect_exit(1, "move member.etcd into it under the name member")
    fenced = [it for it in (a, b) if (it.data / "member.etcd").exists()]
    undo_fence(cluster, *fenced)
    cluster.replace_all(cluster.program)
    cluster.check(a, c)
    cluster.expect_problem(a, "Replace member b:")


def lost_writes(cluster):
    """At first they are the last writes, so that the hashes agree wherever both members have the revision."""
    cluster.add("abc")
    cluster.start()
    cluster.check()
    bad, good, _ = followers_first(cluster)
    lose_writes(cluster, bad)
    expect_named(cluster, bad)
    restore = save(cluster)
    expect_no_changeover(cluster, good, bad)
    restore()
    cluster.replace_all(cluster.program)
    cluster.check(*[good] * 7)
    bad.server.stop(signal.SIGTERM)
    expect_named(cluster, bad)


def lost_by_the_second(cluster):
    """The first member stopped earlier and the third is down, so only the replay shows it."""
    a, b, c = cluster.add("abc")
    cluster.start()
    cluster.check()
    a.server.stop(signal.SIGTERM)
    lose_writes(cluster, b)
    c.server.stop(signal.SIGTERM)
    cluster.replace(a).wait_logged(WAITING)
    cluster.replace(b).wait_logged(FINISHED)
    a.wait_logged(DISPUTED)
    expect_unfenced(cluster)
    b.server.stop()
    wait_serving(a, cluster.replace(c))
    wait_serving(cluster.replace(b))
    cluster.check()


def expect_replay_awaited(cluster, older, bad, absent):
    """The older members convert after the bad one, and again after a restart. Then an absent voter returns."""
    replace(cluster, bad)
    for _ in range(2):
        with contextlib.ExitStack() as holds:
            for member in older:
                holds.enter_context(not_converting(member))
                replace(cluster, member)
            for member in older:
                wait_finished(bad, member)
            expect_unfenced(cluster)
        for member in older:
            member.wait_logged(DISPUTED)
        expect_unfenced(cluster)
    bad.server.stop()
    wait_serving(*older, cluster.replace(absent))
    wait_serving(cluster.replace(bad))
    cluster.check(*older, bad, absent)


def lost_by_the_faster(cluster, names="abc"):
    """Needs a debug build. A bare majority is replaced, and the member that lacks its last writes converts first."""
    members = cluster.add(names)
    cluster.start()
    cluster.check()
    *older, bad, absent = members[: len(members) // 2 + 2]
    for member in older:
        member.server.stop(signal.SIGTERM)
    lose_writes(cluster, bad)
    cluster.kill()
    expect_replay_awaited(cluster, older, bad, absent)


def lost_among_five(cluster):
    lost_by_the_faster(cluster, "abcde")


def lost_with_learner(cluster):
    """A learner converts its own log, which is later than the older voter's. That does not settle their dispute."""
    a, b, c = cluster.add("abc")
    cluster.start()
    (learner,) = cluster.add("l")
    wait_for("a learner", lambda: a.ctl("member", "add", "l", "--learner", f"--peer-urls={learner.peer_url}"))
    learner.start(initial_cluster=cluster.initial(), initial_cluster_state="existing").wait_logged()
    cluster.check(a)
    a.server.stop(signal.SIGTERM)
    cluster.check(b)
    wait_for("the learner's copy", lambda: learner.ctl("get", max(cluster.pairs), "--consistency=s"))
    learner.server.stop(signal.SIGTERM)
    lose_writes(cluster, b)
    cluster.kill()
    cluster.replace(a).wait_logged(WAITING)
    wait_finished(cluster.replace(b), a)
    a.wait_logged(DISPUTED)
    cluster.replace(learner).wait_logged(FINISHED)
    expect_unfenced(cluster)
    b.server.stop()
    wait_serving(a, cluster.replace(c))
    cluster.check(a, c)


def no_replay(cluster):
    """Needs a debug build. The awaited member cannot convert its data, and says so. The other two go on without it."""
    a, b, c = cluster.add("abc")
    cluster.start()
    client, key = client_of(b), b"long" * 20_000
    client.call("Put", key=key)
    cluster.check()
    a.server.stop(signal.SIGTERM)
    cluster.check(b)
    client.call("DeleteRange", key=key)
    client.call("Compact", revision=client.call("Put", key=b"k")["header"]["revision"], physical=True)
    cluster.check(b, c)
    for member in (b, c):
        member.server.stop(signal.SIGTERM)
    with not_converting(a):
        wait_finished(replace(cluster, b), replace(cluster, a))
    a.expect_exit(1, "80000 bytes")
    expect(is_unfenced(cluster), "a member has fenced")
    wait_serving(b, cluster.replace(c))
    wait_serving(cluster.replace(a))
    cluster.check()


def unconfirmed(cluster):
    """Needs a debug build. The others have compacted past a damaged member, so its conversion is not used."""
    a, b, c = cluster.add("abc")
    cluster.start()
    cluster.check()
    a.server.stop(signal.SIGTERM)
    change_value(a, cluster.pairs["k/000"].encode())
    cluster.check(b, c)
    b.ctl("compact", 5)
    expect("not compared with that of b" in (plan := cluster.plan(a)), plan)
    cluster.replace(a).wait_logged()
    with not_converting(b):
        replace(cluster, b)
        a.wait_logged("no voter has confirmed")
    wait_serving(a, b)
    cluster.check(a, b)


def corrupt_alarm(cluster):
    a, b, _ = cluster.add("abc")
    cluster.start()
    cluster.check()
    client_of(a).call("Alarm", action=1, memberID=a.listed()["c"]["ID"], alarm=2)
    cluster.expect_problem(a, "CORRUPT alarm for c")
    a.server.stop()
    expect_refused(cluster, a, "CORRUPT alarm for c")
    cluster.replace(a, program=cluster.program).wait_logged()
    b.ctl("alarm", "disarm")
    cluster.check()
    cluster.replace_all()
    cluster.check()


def alarm_meanwhile(cluster):
    """Only the second member has the alarm. The first must not fence while a silent voter delays the refusal."""
    a, b, c = cluster.add("abc")
    cluster.start()
    cluster.replace(a).wait_logged()
    cluster.check(b)
    client_of(b).call("Alarm", action=1, memberID=7, alarm=2)
    with frozen(c):
        cluster.replace(b, stop=signal.SIGKILL).expect_exit(1, "CORRUPT alarm")
    expect(is_unfenced(cluster), "a member has fenced")


def restored_meanwhile(cluster):
    """A backup is restored with the usual token on the two hosts that were not replaced yet."""
    a, b, c = cluster.add("abc")
    cluster.start()
    cluster.check()
    b.ctl("snapshot", "save", "backup.db")
    client_of(a).fill(3000, value_bytes=1)
    cluster.replace(a).wait_logged()
    c.server.stop()
    for member in (b, c):
        restore_backup(cluster, member)
    expect_no_changeover(cluster, a, b)
    cluster.kill()
    cluster.replace(a).wait_logged(WAITING)
    for member in (b, c):
        cluster.replace(member, program=cluster.program)
    a.expect_exit(1, DIFFERS)
    cluster.check(b, c)
    expect_refused(cluster, a, "Replace member a:")
    cluster.kill()
    expect_no_changeover(cluster, a, b)
    a.server.stop()
    shutil.rmtree(a.data)
    wait_serving(cluster.replace(b), cluster.replace(c))
    wait_serving(cluster.replace(a))
    cluster.check()
    expect_equal(a.ctl("get", "fill/", "--prefix"), "", "the keys that the restore has discarded")


def churn(client, choices):
    """Writes, deletes and compacts a few keys. Large requests that change nothing fill the WAL."""
    key, other = (b"churn/%d" % it for it in choices.sample(range(8), 2))
    unused = [{"put": {"key": key, "value": bytes(choices.choice((0, 200_000)))}}]
    changes = choices.sample([{"put": {"key": key, "value": choices.randbytes(9)}}, {"del": {"key": other}}], choices.randint(1, 2))
    if (response := client.attempt("Txn", success=changes, failure=unused)) and choices.random() < 0.2:
        client.attempt("Compact", revision=max(1, response["header"]["revision"] - choices.choice((0, *[30] * 15))))


def healthy(cluster):
    """A cluster of mixed versions, from a backup with a raised revision, that compacts and purges all the time."""
    members, programs = cluster.add("abc"), etcd_programs()
    for number, member in enumerate(members):
        member.program = programs[number % len(programs)]
        member.flags |= {"snapshot_count": 20, "max_wals": 1, "max_snapshots": 1}
    cluster.start()
    cluster.check()
    members[0].ctl("snapshot", "save", "backup.db")
    cluster.kill()
    for member in members:
        restore_backup(cluster, member, "--bump-revision=1000", "--mark-compacted")
    cluster.start()
    oldest, plans = [min(it.data.glob("member/wal/*.wal")) for it in members], []

    def check_all():
        plans.extend(map(cluster.plan, members))
        return len(plans) >= 30 and not any(it.exists() for it in oldest)

    check_all()
    expect_equal("".join(plans).count("same data"), 6, "the comparisons of a quiet cluster")
    with repeating(partial(churn, client_of(members[2], timeout_s=2), random.Random(1)), interval_s=0.02):
        while not check_all():
            expect(len(plans) < 3000, "etcd does not purge its WAL")
        for member in members:
            cluster.replace(member, stop=signal.SIGKILL).wait_logged()
    cluster.check()
    compared = "".join(plans).count("same data")
    expect(compared > 6, "nothing was compared under load")
    return f"{compared} of {2 * len(plans)} comparisons were possible"
