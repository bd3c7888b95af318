"""Joins, repairs and upgrades. Each keeps everything. See docs/operations/members.md, repair.md and upgrade.md."""

import os
import signal
import time
from pathlib import Path

from tests.aged.cluster import KEY, ROOT, TIMEOUT_S, log_in, root_of, wait_serving
from tests.aged.imports import client_of_node
from tests.aged.observation import expect_same, observe
from tests.harness.checks import expect, expect_equal
from tests.harness.metrics import sum_samples
from tests.harness.node import Node
from tests.harness.process import run, stop_all
from tests.harness.waiting import wait_for
from tests.takeover.members import copy

PAGE_BYTES = 4096


def join(cluster):
    """A new member receives the store, and applies later writes as the others do."""
    aged, first = cluster.start_aged(cluster.ours), cluster.members[0]
    first.client_flags = [f"--user={ROOT}"]
    (new,) = cluster.add_running("d", cluster.ours)
    wait_serving(cluster.join(new))
    cluster.expect_store(new, aged, "a join")
    cluster.expect_store(new, cluster.go_on(first, aged), "writes after a join")


def seeded_joins(cluster):
    """Under `serve`: a learner that is seeded over the network, and voters seeded from a backup and from a copy."""
    aged = cluster.start_aged(cluster.ours)
    cluster.tool(cluster.members[0], "snapshot", "save", "aged.snap")
    cluster.kill()
    first, learner, from_backup, from_copy = nodes = [Node(name, Path.cwd()) for name in ("first", "learner", "backup", "copy")]
    Path("serve.toml").write_text("[history]\ncompact = false\n")

    def serve(node, *flags):
        node.launch(node.serve_command(cluster.chainfire, [KEY, "--config=serve.toml", *flags]))
        node.expect_ready(time.monotonic() + TIMEOUT_S)
        expect_same(observe(log_in(client_of_node(node))), aged, node.name)

    def restore(file, node, *flags):
        run(cluster.chainfire, "snapshot", "restore", file, f"--data-dir={node.data}", f"--name={node.name}", KEY, *flags)

    try:
        restore("aged.snap", first, "--new-cluster", "--keep-revisions", f"--initial-cluster=first={first.peer}")
        serve(first)
        serve(learner, "--join", first.client, "--learner")
        credentials = cluster.members[0].data / "root-credentials.toml"
        run(cluster.chainfire, "--endpoints", first.client, "--credentials", credentials, "snapshot", "save", "seed.snap")
        restore("seed.snap", from_backup)
        serve(from_backup, "--join", first.client)
        stop_all([learner], signal.SIGTERM)
        copy(learner.data, from_copy.data)
        run(cluster.chainfire, "snapshot", "detach", from_copy.data, f"--name={from_copy.name}", KEY)
        serve(from_copy, "--join", first.client)
    finally:
        stop_all(nodes)


def state_file(member):
    epoch = (member.data / "state/CURRENT").read_text().split()[0]
    return member.data / "state" / epoch / "data.mdb"


def repair(cluster):
    """A member repairs a value that it finds damaged, and another a state that does not open."""
    aged = cluster.start_aged(cluster.ours)
    a, b, c = cluster.members
    key = max(aged.pairs.values(), key=lambda it: it.value[0]).key
    value = root_of(a).call("Range", key=key)["kvs"][0]["value"]
    part = value[len(value) // 2 :][:64]

    def damage_value(data):
        expect(part in data, "the value is not in the state")
        return data.replace(part, bytes(len(part)))

    def damage_meta_pages(data):
        return os.urandom(2 * PAGE_BYTES) + data[2 * PAGE_BYTES :]

    def is_healed(member):
        root_of(member).attempt("Range", key=key)
        return sum_samples(member.curl(f"{member.url}/metrics"), "chainfire_heals_total", outcome="healed")

    for member, damage in ((b, damage_value), (c, damage_meta_pages)):
        member.server.stop(signal.SIGTERM)
        state_file(member).write_bytes(damage(state_file(member).read_bytes()))
        member.start()
        wait_for("the repair", lambda member=member: is_healed(member), TIMEOUT_S)
        cluster.expect_store(member, aged, "a repair")


def defragment(cluster):
    aged, member = cluster.start_aged(cluster.ours), cluster.members[0]
    cluster.etcdctl(member, "defrag")
    cluster.expect_store(member, aged, "a defragmentation")
    cluster.kill()
    cluster.start()
    cluster.expect_store(member, aged, "a restart")


def upgrade(cluster):
    """The previous release writes the store. It is upgraded, rolled back and upgraded again, with writes at each step."""
    previous = cluster.site.previous
    latest, first = cluster.start_aged(previous), cluster.members[0]
    cluster.etcdctl(first, "snapshot", "save", "previous.db")
    cluster.expect_store(cluster.restore("previous.db", "--keep-revisions", KEY), latest, "a restore of the previous release's backup")
    cluster.spare.server.stop()
    for program in (cluster.ours, previous, cluster.ours):
        for member in cluster.members:
            wait_serving(cluster.replace(member, program=program))
            cluster.expect_store(member, latest, f"a change to {program.parent.name}")
            if member is first:
                latest = cluster.go_on(member, latest)
    cluster.tool(first, "upgrade", "finish")
    latest = cluster.go_on(first, latest)
    for member in cluster.members[1:]:
        cluster.expect_store(member, latest, "the upgrade")
    expect_equal(cluster.doctor(first).returncode, 0, "the exit code of doctor")
