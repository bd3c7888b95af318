"""Many objects, large objects and many connections."""

import base64
import contextlib
import os
import resource
import signal
import socket

from tests.harness.checks import expect, expect_equal
from tests.harness.metrics import sum_samples
from tests.harness.threads import in_parallel
from tests.harness.waiting import expect_throughout, wait_for
from tests.kubernetes.control_plane import workload
from tests.kubernetes.control_plane.idle_connections import IdleConnections
from tests.kubernetes.control_plane.scenario import Scenario
from tests.kubernetes.control_plane.store import CLIENT_PORT

KIB, MIB = 1 << 10, 1 << 20
POD_NAMESPACES = 10
POD_PREFIX = "/registry/pods/load-"
# Far above normal use: these catch a busy loop, not a slow machine.
IDLE_CORES_MAX = 0.5
IDLE_WRITE_BYTES_PER_SECOND_MAX = 8 * MIB
CONNECTION_BYTES_MAX = 64 * KIB


def pods(scenario: Scenario) -> str:
    """Every pod is created, and then reported as running."""
    api, store, options = scenario.api, scenario.store, scenario.options
    namespaces = [api.create_namespace(f"load-{n}") for n in range(POD_NAMESPACES)]
    for namespace in namespaces:
        account = f"{namespace}/serviceaccounts/default"
        wait_for(account, lambda account=account: api.get(account))

    def write(n: int) -> None:
        collection = f"{namespaces[n % POD_NAMESPACES]}/pods"
        spec = workload.pod_spec() | {"nodeName": f"node-{n % options.nodes}"}
        api.create(collection, f"pod-{n}", spec=spec)
        status = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
        api.call("PATCH", f"{collection}/pod-{n}/status", {"status": status})

    before = store.cpu_seconds()
    in_parallel(write, range(options.pods))
    used = store.cpu_seconds() - before
    scenario.has_pods = True
    running = api.versions("/api/v1/pods?fieldSelector=status.phase%3DRunning")
    expect_equal(len(running), options.pods, "running pods")
    memory = max(member.server.memory_bytes() for member in store.members) // MIB
    return f"{options.pods} pods; the store used {used:.1f} s of CPU and {memory} MiB a member"


def reads(scenario: Scenario) -> str:
    """Ranges over the pods are complete in each form that the API server uses."""
    if not scenario.has_pods:
        pods(scenario)
    store, count = scenario.store, scenario.options.pods
    before = store.cpu_seconds()
    first, keys, whole = (
        store.query("get", "--prefix", POD_PREFIX, *flags)
        for flags in (["--limit=1"], ["--keys-only"], [])
    )
    expect_equal((first["count"], len(first["kvs"])), (count, 1), "count and keys with a limit")
    expect_equal(len(keys["kvs"]), count, "keys")
    expect(all("value" not in pair for pair in keys["kvs"]), "--keys-only returned values")
    values = [base64.b64decode(pair["value"]) for pair in whole["kvs"]]
    expect_equal(sum(value.startswith(b"k8s\0") for value in values), count, "encoded pods")
    return f"3 ranges over {count} pods used {store.cpu_seconds() - before:.2f} s of CPU"


def idle(scenario: Scenario) -> str:
    """Under an idle control plane, the store holds no election and does little work."""
    store, seconds = scenario.store, scenario.options.idle_seconds
    leader = store.leader()
    term = store.status(leader)["raftTerm"]
    server = leader.server
    cpu, written = server.cpu_seconds(), server.written_bytes()
    expect_throughout(seconds, server.is_running, "the leader exited")
    cores = (server.cpu_seconds() - cpu) / seconds
    rate = (server.written_bytes() - written) / seconds
    summary = f"the leader uses {cores:.1%} of a core and writes {rate / KIB:.0f} KiB/s"
    expect(cores < IDLE_CORES_MAX and rate < IDLE_WRITE_BYTES_PER_SECOND_MAX, summary)
    expect_equal(store.status(leader)["raftTerm"], term, "term")
    return summary


def deletion(scenario: Scenario) -> str:
    """Deleting a namespace removes its pods from the store, and no others."""
    if not scenario.has_pods:
        pods(scenario)
    api, namespace = scenario.api, "/api/v1/namespaces/load-0"
    count = len(api.versions(f"{namespace}/pods"))
    api.call("DELETE", namespace)
    wait_for("the namespace to disappear", lambda: api.status_of("GET", namespace) == 404, 300)
    left = scenario.store.query("get", "--prefix", POD_PREFIX, "--limit=1").get("count", 0)
    expect_equal(left, scenario.options.pods - count, "pods left in the store")
    return f"a namespace with {count} pods"


def crds(scenario: Scenario) -> str:
    """The API server has a connection for each resource. A restart must not make them churn."""
    api, options, member = scenario.api, scenario.options, scenario.store.members[0]
    collections = in_parallel(
        lambda n: workload.create_crd(api, f"Custom{n}Item"), range(options.crds), threads=8
    )
    member.restart()
    before = member.host.accepted_connections()
    in_parallel(lambda path: wait_for(path, lambda: api.get(path)), collections)
    wait_for("reconnections", lambda: member.host.open_connections(CLIENT_PORT) >= options.crds)
    expect_throughout(options.idle_seconds, member.server.is_running, "the member exited")
    accepted = member.host.accepted_connections() - before
    held = member.host.open_connections(CLIENT_PORT)
    summary = f"{options.crds} CRDs; after a restart, {accepted} connections accepted, {held} open"
    # The margin is for peers, and for the API server's health and size checks.
    expect(accepted <= held + 20 + options.idle_seconds, summary)
    refused = sum_samples(
        member.probe("/metrics")[1], "chainfire_refused_connections_total", reason="crowded"
    )
    expect_equal(refused, 0, "connections closed to admit others")
    return summary


def secrets(scenario: Scenario) -> str:
    """A restarted API server can fill its cache with large Secrets, such as Helm's releases."""
    api, count = scenario.api, scenario.options.secrets
    collection = api.create_namespace("releases") + "/secrets"
    data = {"release": base64.b64encode(os.urandom(300 * KIB)).decode()}
    in_parallel(lambda n: bool(api.create(collection, f"v{n}", data=data)), range(count), threads=4)
    scenario.start_api()
    # The API server answers a watch, or a list with a selector, only from a filled cache.
    for path in (
        f"{collection}?watch=true&timeoutSeconds=1&fieldSelector=metadata.name%3Dabsent",
        "/api/v1/namespaces/default/secrets?labelSelector=owner%3Dhelm",
    ):
        wait_for(path, lambda path=path: api.status_of("GET", path) == 200)
    expect_equal(len(api.versions(f"{collection}?resourceVersion=0")), count, "cached Secrets")
    return f"{count} Secrets of 300 KiB cached after a restart"


def connections(scenario: Scenario) -> str:
    """Idle connections with one certificate are cheap, stay open, and each reconnect once."""
    store, options, member = scenario.store, scenario.options, scenario.store.members[0]
    count, address = options.connections, (member.host.address, CLIENT_PORT)
    descriptors, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    expect(descriptors > count + 1000, f"raise the hard limit of {descriptors} open files")

    def is_listening() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(address) == 0

    # A new process has no freed memory that could hide the growth.
    member.restart()
    baseline = member.server.memory_bytes()
    with contextlib.closing(IdleConnections(address, store.tls_context(), count)) as pool:
        pool.open_all()
        memory = member.server.memory_bytes()

        member.server.send_signal(signal.SIGTERM)
        wait_for("the connections to close", lambda: pool.answer() or not pool)
        member.server.stop(signal.SIGTERM)
        member.start()
        member.server.wait_ready(is_listening)
        pool.open_all()
        member.wait_ready()
        expect_throughout(options.idle_seconds, pool.expect_none_lost, "a connection was lost")
        store.etcdctl("put", "/test/connections", "served", member=member)
        growth = (max(memory, member.server.memory_bytes()) - baseline) / count
    summary = f"{count} reconnected once each; {growth / KIB:.1f} KiB of private memory each"
    # The limit is Chainfire's own; etcd's figure is only printed.
    expect(growth < CONNECTION_BYTES_MAX or not store.chainfire, summary)
    return summary
