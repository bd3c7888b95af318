"""Crashes, restarts, a stall, and the loss of all data."""

import collections
import contextlib
import signal
import threading
from concurrent.futures import ThreadPoolExecutor, wait

from tests.harness.checks import expect_equal
from tests.harness.process import run
from tests.harness.threads import in_parallel
from tests.harness.waiting import TIMEOUT_S, wait_for
from tests.kubernetes.control_plane import workload
from tests.kubernetes.control_plane.scenario import Scenario

STALL_S = 8


@contextlib.contextmanager
def watches_resume(scenario: Scenario):
    """The API server must not have to refill any cache because of the block."""
    name = "apiserver_watch_cache_initializations_total"
    before = scenario.api.metric(name)
    yield
    expect_equal(scenario.api.metric(name) - before, 0, "caches refilled")


def kill(scenario: Scenario) -> str:
    """A crash of the leader loses no write and no watch."""
    store = scenario.store
    with watches_resume(scenario), workload.under_load(scenario.api, "kill") as writes:
        leader = store.leader()
        leader.server.stop(signal.SIGKILL)
        if store.others(leader):
            writes.wait_progress()
        store.start_stopped()
    return writes.summary()


def rolling(scenario: Scenario) -> str:
    """A restart of each member in turn loses no write and no watch."""
    with watches_resume(scenario), workload.under_load(scenario.api, "rolling") as writes:
        for member in scenario.store.members:
            member.restart(signal.SIGTERM)
            writes.wait_progress()
    return writes.summary()


def apiserver(scenario: Scenario) -> str:
    """A restarted API server loads the same objects."""
    api = scenario.api
    nodes, pods = api.versions("/api/v1/nodes"), api.versions("/api/v1/pods")
    scenario.start_api()
    for path, before in (("/api/v1/nodes", nodes), ("/api/v1/pods", pods)):
        after = wait_for(path, lambda path=path: [api.versions(f"{path}?resourceVersion=0")])[0]
        expect_equal(sorted(after), sorted(before), path)
    return f"{len(nodes)} nodes and {len(pods)} pods loaded"


def restore(scenario: Scenario) -> str:
    """A running control plane follows the store back to a backup taken with etcdctl."""
    api, store = scenario.api, scenario.store
    maps, backup = api.create_namespace("restore") + "/configmaps", scenario.directory / "backup.db"
    with workload.Informer(api, maps) as informer:
        api.create(maps, "saved")
        store.etcdctl("snapshot", "save", backup, certificate="etcd/healthcheck-client")
        run("etcdutl", "snapshot", "status", backup)
        api.create(maps, "unsaved")
        wait_for("the informer to see the last write", lambda: "unsaved" in informer.mirror)
        store.restore(backup)
        wait_for(
            "the informer to return to the backup",
            lambda: "saved" in informer.mirror and "unsaved" not in informer.mirror,
        )
    wait_for("the cache of pods", lambda: api.get("/api/v1/pods?resourceVersion=0"))
    workload.deploy(api, "restored", 3)
    return f"{backup.stat().st_size >> 10} KiB restored; informer and controllers followed"


def contention(scenario: Scenario) -> str:
    """Updates pile up behind a stalled store. One wins for each object; the others get 409."""
    api, members, count = scenario.api, scenario.store.members, scenario.options.writers
    maps = api.create_namespace("contention") + "/configmaps"
    versions = {
        name: api.create(maps, name, data={"key": "x" * size})["metadata"]["resourceVersion"]
        for name, size in (("large", 500_000), ("small", 6_000))
    }
    # Each failed update returns the current value, so large responses queue before small ones.
    names = ["large" if n < count // 3 else "small" for n in range(count)]
    released = {name: threading.Event() for name in versions}
    connected = threading.Barrier(count + 1, timeout=TIMEOUT_S)

    def update(n: int) -> int:
        name = names[n]
        api.status_of("GET", "/version")
        connected.wait()
        released[name].wait(TIMEOUT_S)
        metadata = {"resourceVersion": versions[name], "labels": {"writer": str(n)}}
        return api.status_of("PATCH", f"{maps}/{name}", {"metadata": metadata})

    with ThreadPoolExecutor(count) as pool:
        updates = [pool.submit(update, n) for n in range(count)]
        connected.wait()
        for member in members:
            member.server.send_signal(signal.SIGSTOP)
        for event in released.values():
            event.set()
            wait(updates, STALL_S / len(released))
        for member in members:
            member.server.send_signal(signal.SIGCONT)
    statuses = collections.Counter(future.result() for future in updates)
    winners = len(set(names))
    expect_equal(statuses, collections.Counter({200: winners, 409: count - winners}), "statuses")
    in_parallel(lambda n: api.create(maps, f"later-{n}"), range(60))
    return f"{count} updates during a stall of {STALL_S} s: {dict(statuses)}"
