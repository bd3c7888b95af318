"""An operator finds and slows the clients that overload the store."""

import base64
import json
import os
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from tests.harness.checks import NotApplicableError, expect, expect_equal
from tests.harness.process import run
from tests.harness.waiting import wait_for
from tests.kubernetes.control_plane.scenario import Scenario

OBJECT_BYTES = 600 << 10
LIMIT_BYTES = 100 << 10
PREFIX = "/registry/configmaps/"
LEASE = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-scheduler"
# The column of `top` in which each offender leads.
LISTING, REWRITING = "sent_bytes_per_second", "received_bytes_per_second"


def chainfire(scenario: Scenario, *arguments: object) -> str:
    member = scenario.store.members[0]
    own = member.kubeadm.pki / "etcd"
    return run(
        scenario.options.binary, "--endpoints", member.peer_url,
        "--credentials", member.kubeadm.data / "root-credentials.toml",
        "--tls-ca", own / "ca.crt", "--tls-cert", own / "peer.crt", "--tls-key", own / "peer.key",
        *arguments,
    )  # fmt: skip


def busiest(scenario: Scenario, table: str, column: str) -> dict:
    rows = json.loads(chainfire(scenario, "top", "-o", "json"))[table]
    return max(rows, key=lambda row: row["load"][column])


def rate(scenario: Scenario, user: str, column: str) -> float:
    rows = json.loads(chainfire(scenario, "top", "-o", "json"))["clients"]
    return sum(row["load"][column] for row in rows if row["client"]["user"] == user)


def find(scenario: Scenario, column: str, user: str) -> None:
    def leads() -> bool:
        row = busiest(scenario, "clients", column)
        return row["client"]["user"] == user and row["load"][column] > 4 * LIMIT_BYTES

    wait_for(f"{user} to lead {column}", leads)
    prefix = base64.b64decode(busiest(scenario, "prefixes", column)["prefix"]).decode()
    expect_equal(prefix, PREFIX, f"the prefix that leads {column}")


def throttle(scenario: Scenario) -> str:
    """One client lists in a loop, and one rewrites a large object through the API server."""
    if scenario.options.store != "chainfire":
        raise NotApplicableError("etcd has no load by client")
    if scenario.options.short and len(scenario.options.only) > 1:
        raise NotApplicableError("it takes a minute; run it alone, or without --short")
    api, store, done = scenario.api, scenario.store, threading.Event()
    lister, rewriter = "kube-etcd-healthcheck-client", "kube-apiserver-etcd-client"
    maps = api.create_namespace("throttle") + "/configmaps"
    api.create(maps, "large")
    holder = wait_for("the scheduler to lead", lambda: api.get(LEASE)["spec"]["holderIdentity"])

    def repeat(action: Callable[[], object]) -> None:
        while not done.is_set():
            action()

    def list_all() -> None:
        store.etcdctl(
            "get",
            "--prefix",
            PREFIX,
            "-w",
            "json",
            certificate="etcd/healthcheck-client",
        )

    def rewrite() -> None:
        data = {"text": os.urandom(OBJECT_BYTES // 2).hex()}
        api.call("PATCH", f"{maps}/large", {"data": data})

    def slow(user: str, column: str, *more: str) -> None:
        find(scenario, column, user)
        chainfire(
            scenario, "throttle", user, "--for", "10m", "--bytes", LIMIT_BYTES, *more
        )
        limit = 2 * LIMIT_BYTES * len(store.members)
        wait_for(f"{user} to slow down", lambda: rate(scenario, user, column) < limit)

    with ThreadPoolExecutor(2) as pool:
        try:
            loops = [pool.submit(repeat, rewrite)]
            slow(rewriter, REWRITING, "--prefix", PREFIX)
            loops.append(pool.submit(repeat, list_all))
            slow(lister, LISTING)
            renewed = api.get(LEASE)["spec"]["renewTime"]
            wait_for(
                "a renewal", lambda: api.get(LEASE)["spec"]["renewTime"] != renewed
            )
        finally:
            done.set()
            for user in (lister, rewriter):
                chainfire(scenario, "throttle", user, "--lift")
    for loop in loops:
        # A slowed client waits, so none of its requests has failed.
        loop.result()
    expect_equal(
        api.get(LEASE)["spec"]["holderIdentity"], holder, "the scheduler's lease"
    )
    expect(
        all(it.is_running() for it in scenario.controllers), "a controller has exited"
    )
    api.call("DELETE", f"{maps}/large")
    return "found and slowed a lister and a rewriter; the scheduler kept its lease"
