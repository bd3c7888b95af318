"""The guarantees of the Kubernetes API that depend on the store."""

import itertools

from tests.harness.checks import expect, expect_equal
from tests.harness.threads import in_parallel
from tests.harness.waiting import TIMEOUT_S, wait_for
from tests.kubernetes.control_plane import workload
from tests.kubernetes.control_plane.apiserver import (
    COMPACTION_INTERVAL_S,
    EVENT_TTL_S,
    ApiServer,
    resource_versions,
)
from tests.kubernetes.control_plane.scenario import Scenario

KIB = 1024
EVENTS = "/api/v1/namespaces/paging/events"


def objects(scenario: Scenario) -> str:
    """Conflicts are detected, and size limits lie where they do with etcd."""
    api = scenario.api
    maps = api.create_namespace("objects") + "/configmaps"
    original = api.create(maps, "small", data={"key": "1"})
    longest = "n" * 253
    blobs = workload.create_crd(api, "Blob")

    def largest(filler: str) -> dict:
        return {"metadata": {"name": longest}, "data": {"k": filler * (KIB * KIB - 1)}}

    def blob(size_kib: int) -> dict:
        kind = {"apiVersion": f"{workload.CUSTOM_GROUP}/v1", "kind": "Blob"}
        return kind | {"metadata": {"name": f"blob-{size_kib}"}, "spec": "b" * size_kib * KIB}

    for subject, method, path, body, expected in (
        ("duplicate", "POST", maps, {"metadata": {"name": "small"}}, 409),
        ("update", "PUT", f"{maps}/small", original | {"data": {"key": "2"}}, 200),
        ("stale update", "PUT", f"{maps}/small", original | {"data": {"key": "3"}}, 409),
        ("deletion", "DELETE", f"{maps}/small", None, 200),
        ("deleted object", "GET", f"{maps}/small", None, 404),
        ("largest ConfigMap", "POST", maps, largest("a"), 201),
        ("its update", "PATCH", f"{maps}/{longest}", largest("b"), 200),
        ("its deletion", "DELETE", f"{maps}/{longest}", None, 200),
        ("small custom object", "POST", blobs, blob(1), 201),
        ("object below the request limit", "POST", blobs, blob(1500), 201),
        ("object above the request limit", "POST", blobs, blob(1600), 500),
        ("refused object", "GET", f"{blobs}/blob-1600", None, 404),
        ("deletion of a collection", "DELETE", blobs, None, 200),
    ):
        expect_equal(api.status_of(method, path, body), expected, subject)
    return "conflicts detected; 1500 KiB stored, 1600 KiB refused"


def deployment(scenario: Scenario) -> str:
    """The controllers and the scheduler work."""
    workload.deploy(scenario.api, "shop", 50)
    return "50 pods created and scheduled"


def paging(scenario: Scenario) -> str:
    """All pages show one revision. Events are not cached, so the store serves them."""
    api = scenario.api
    api.create_namespace("paging")
    names = [f"event-{n:03}" for n in range(250)]
    pod = {"kind": "Pod", "namespace": "paging", "name": "subject"}
    in_parallel(lambda name: api.create(EVENTS, name, involvedObject=pod, message="x" * 200), names)
    pages = [api.get(f"{EVENTS}?limit=100")]
    api.call("DELETE", f"{EVENTS}/{names[-1]}")
    while token := pages[-1]["metadata"].get("continue"):
        scenario.continued_list = f"{EVENTS}?limit=100&continue={token}"
        pages.append(api.get(scenario.continued_list))
    expect_equal([name for page in pages for name in resource_versions(page)], names, "events")
    remaining = [page["metadata"].get("remainingItemCount") for page in pages]
    expect_equal(remaining, [150, 50, None], "remainingItemCount")
    return "250 events in 3 pages, including one deleted after the first"


def expiry(scenario: Scenario) -> str:
    """Events expire with their lease, and continue tokens with the API server's compaction."""
    api = scenario.api
    if not scenario.continued_list:
        paging(scenario)
    wait_for("events to expire", lambda: not api.versions(EVENTS), EVENT_TTL_S + TIMEOUT_S)
    wait_for(
        "the continue token to expire",
        lambda: api.status_of("GET", scenario.continued_list) == 410,
        2 * COMPACTION_INTERVAL_S + TIMEOUT_S,
    )
    return "events expired; the continue token gets status 410"


def consistent(scenario: Scenario) -> str:
    """The watch cache serves consistent lists, for which it needs progress notifications."""
    api, rounds = scenario.api, 30
    namespace = api.create_namespace("consistent")

    def cached_lists() -> float:
        name = "apiserver_watch_cache_consistent_read_total"
        return api.metric(name, resource="secrets", success="true", fallback="false")

    before = cached_lists()
    for n in range(rounds):
        api.create(f"{namespace}/secrets", f"secret-{n}")
        # Advances the revision without an event for the cache of Secrets.
        api.create(f"{namespace}/configmaps", f"map-{n}")
        expect_equal(len(api.get(f"{namespace}/secrets")["items"]), n + 1, "Secrets listed")
    cached = cached_lists() - before
    expect(cached >= rounds, f"the cache served {cached:.0f} of {rounds} lists")
    stream = api.watch(
        f"{namespace}/secrets", "sendInitialEvents=true&resourceVersionMatch=NotOlderThan"
    )
    kinds = [event["type"] for event in itertools.islice(stream, rounds + 1)]
    expect_equal(kinds, ["ADDED"] * rounds + ["BOOKMARK"], "streamed list")
    return f"{rounds} lists from the cache, and a streamed list"


def quiet(scenario: Scenario) -> str:
    """Periodic progress notifications keep an unused cache ahead of compaction."""
    api = scenario.api
    written = api.create("/api/v1/namespaces/default/configmaps", "quiet")

    def version(item: dict) -> int:
        return int(item["metadata"]["resourceVersion"])

    wait_for(
        "the cache of PodTemplates to advance",
        lambda: version(api.get("/api/v1/podtemplates?resourceVersion=0")) >= version(written),
        COMPACTION_INTERVAL_S,
    )
    return f"an unused cache reached revision {version(written)}"


def apiservers(scenario: Scenario) -> str:
    """Two API servers see each other's writes at once, and only one wins a race."""
    first, second = scenario.api, ApiServer(scenario.directory, scenario.pki, 6444)
    maps, rounds = first.create_namespace("apiservers") + "/configmaps", 20

    def race(item: dict) -> list[int]:
        path = f"{maps}/{item['metadata']['name']}"
        return in_parallel(
            lambda api: api.status_of("PUT", path, item | {"data": {"port": str(api.port)}}),
            (first, second),
        )

    try:
        second.start([scenario.store.members[-1].url])
        with workload.Informer(second, maps) as informer:
            for n in range(rounds):
                writer, reader = (first, second) if n % 2 else (second, first)
                item = writer.create(maps, f"map-{n}")
                expect(f"map-{n}" in reader.versions(maps), "the other server's list is stale")
                expect_equal(sorted(race(item)), [200, 409], "statuses of concurrent updates")
            informer.wait_current()
    finally:
        second.server.stop()
    return f"{rounds} writes read through the other server; {rounds} races with one winner"
