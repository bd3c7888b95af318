"""With any one sector or page damaged, the takeover refuses, or loses nothing that etcd would keep."""

import collections
import os
import random
import resource
import signal
import struct

from tests.harness.checks import expect, expect_equal
from tests.harness.waiting import wait_for
from tests.takeover.client import expect_same
from tests.takeover.faults import next_frame, overwrite
from tests.takeover.members import client_of, copy, digests

SECTOR_BYTES, PAGE_BYTES = 512, resource.getpagesize()
# In each of bbolt's two meta pages.
PAGE_COUNT_OFFSET = 56


def prepare(cluster, values):
    """Leave a directory whose database lacks the second half of the writes. Return its two files."""
    (member,) = cluster.members
    database = member.data / "member/snap/db"
    for half in (1, 2):
        lagging = half == 2 and database.read_bytes()
        cluster.start(bcrypt_cost=4)
        client = client_of(member)
        client.call("LeaseGrant", ID=half, TTL=36000)
        client.call("RoleAdd", name=f"role{half}")
        client.call("UserAdd", name=f"user{half}", password="secret")
        for number, size in enumerate([9000 // half**3, *[300] * 8, 10, 10]):
            client.call("Put", key=b"%d" % (number * half), value=values.randbytes(size), lease=half * (number % 2))
        client.call("DeleteRange", key=b"2")
        client.channel.close()
        member.server.stop(signal.SIGTERM)
    wal = max(member.data.glob("member/wal/*.wal"))
    # Most of each file is preallocated.
    pages = max(struct.unpack_from("<Q", lagging, meta + PAGE_COUNT_OFFSET)[0] for meta in (0, PAGE_BYTES))
    database.write_bytes(lagging[: pages * PAGE_BYTES])
    os.truncate(wal, (next_frame(wal, b"")[0] // SECTOR_BYTES + 2) * SECTOR_BYTES)
    copy(member.data, "intact")
    return wal, database


def recovered(cluster, program, *damage):
    """Return what the program serves, or None if it exits."""
    (member,) = cluster.members
    copy("intact", member.data)
    overwrite(*damage)
    before = digests(member.data)
    server = cluster.replace(member, program=program).server
    wait_for("the start", lambda: not server.is_running() or "ready to serve client" in server.log.read_text(errors="replace"))
    dump = client_of(member).dump() if server.is_running() else None
    if not dump and program == cluster.ours:
        member.expect_exit(1, "cannot take over")
        expect_equal(digests(member.data), before, "the directory after a refusal")
    server.stop()
    return dump


def every_sector(cluster):
    cluster.add("a")
    values, outcomes = random.Random(1), collections.Counter()
    wal, database = prepare(cluster, values)
    units = ((wal, SECTOR_BYTES), (database, PAGE_BYTES))
    damages = [
        (file, offset, fill(size))
        for file, size in units for offset in range(0, file.stat().st_size, size) for fill in (bytes, values.randbytes)
    ]  # fmt: skip
    intact = recovered(cluster, cluster.program, wal, 0, b"")
    for damage in damages:
        found = recovered(cluster, cluster.ours, *damage)
        outcomes["refused" if not found else "intact" if found == intact else "as in etcd"] += 1
        if found and found != intact:
            print(f"       the damage at byte {damage[1]} of {damage[0].name} changes the data")
            expected = recovered(cluster, cluster.program, *damage)
            expect(expected, "etcd notices it")
            expect_same(found, expected)
    expect(outcomes["refused"] and outcomes["intact"], outcomes)
    return ", ".join(f"{count} {outcome}" for outcome, count in outcomes.items())
