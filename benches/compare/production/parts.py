"""The parts of `--production`, with their defaults."""

import argparse
import copy
import os
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from benches.compare.production.cold import cold_start, first_compaction, low_memory
from benches.compare.production.cold_leader import cold_leader
from benches.compare.production.full_store import full_store
from benches.compare.production.requests import (
    MANY_CLIENTS,
    ONE_CLIENT,
    RENEWALS,
    etcd_benchmark,
    one_connection,
    watchers_on_one_member,
)
from benches.compare.production.site import Site
from benches.compare.production.writes import (
    LARGE,
    MIXED,
    RECORDED,
    SMALL,
    bulk_load,
    updates,
)
from benches.compare.rounds import Figures, Results, measure_rounds
from tests.harness.checks import expect
from tests.harness.process import LIBC, run

CLONE_NEWNS = 0x20000


@dataclass(frozen=True)
class Part:
    measure: Callable[[Site], Figures]
    is_on_cloud_volume: bool = False
    nodes: int = 1
    megabytes: int = 120
    seconds: int = 10
    # The memory limit of a member that starts cold, as a share of `megabytes`.
    memory_share: float = 0
    # A part without etcd runs only if it is named.
    includes_etcd: bool = True
    # A program that it needs beside the servers and the load generator.
    tool: str | None = None

    def options(self, arguments: argparse.Namespace) -> argparse.Namespace:
        options = copy.copy(arguments)
        options.is_on_cloud_volume = self.is_on_cloud_volume
        options.nodes = arguments.nodes or self.nodes
        options.megabytes = arguments.megabytes or self.megabytes
        options.seconds = arguments.seconds or self.seconds
        options.memory_limit = arguments.memory_limit or int(options.megabytes * self.memory_share)
        return options


PRODUCTION_PARTS = {
    "cold-start": Part(cold_start, is_on_cloud_volume=True),
    "low-memory": Part(low_memory, is_on_cloud_volume=True, megabytes=200, seconds=5, memory_share=2 / 3),
    "compaction": Part(first_compaction, is_on_cloud_volume=True, megabytes=60),
    "compaction-local": Part(first_compaction, megabytes=400),
    "cold-leader": Part(cold_leader, is_on_cloud_volume=True, nodes=3, megabytes=100),
    "updates": Part(partial(updates, MIXED), is_on_cloud_volume=True, megabytes=200),
    "updates-objects": Part(partial(updates, RECORDED), is_on_cloud_volume=True, megabytes=100),
    "updates-small": Part(partial(updates, SMALL), is_on_cloud_volume=True, megabytes=20),
    "updates-large": Part(partial(updates, LARGE), is_on_cloud_volume=True, megabytes=200),
    "updates-local": Part(partial(updates, MIXED), megabytes=200),
    "bulk-load": Part(bulk_load, is_on_cloud_volume=True),
    "bulk-load-local": Part(bulk_load, megabytes=300),
    "connection": Part(one_connection, seconds=4),
    "benchmark": Part(partial(etcd_benchmark, MANY_CLIENTS), nodes=3, tool="benchmark"),
    "benchmark-single": Part(partial(etcd_benchmark, ONE_CLIENT), nodes=3, tool="benchmark"),
    "benchmark-leases": Part(partial(etcd_benchmark, RENEWALS), nodes=3, tool="benchmark"),
    "watchers": Part(watchers_on_one_member, nodes=3),
    "full-store": Part(full_store, megabytes=3_000, includes_etcd=False, tool="etcdctl"),
}


def production_conditions(arguments: argparse.Namespace) -> dict[str, object]:
    """The options that replace the defaults of the parts."""
    given = {
        "nodes": arguments.nodes,
        "megabytes": arguments.megabytes,
        "seconds": arguments.seconds,
        "memory limit MB": arguments.memory_limit,
    }
    return {name: value for name, value in given.items() if value}


def isolate_mounts() -> None:
    """Enter a mount namespace, so that the volumes disappear with this process however it ends."""
    expect(LIBC.unshare(CLONE_NEWNS) == 0, "cloud volumes require root")
    run("mount", "--make-rprivate", "/")


def production(arguments: argparse.Namespace, directory: str, tools: dict[str, str]) -> Results:
    """Run each part on a new cluster of each system in turn."""
    # Every child executes another program at once, so gRPC need not pause its threads around a fork.
    os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"
    parts = {name: PRODUCTION_PARTS[name] for name in arguments.production}
    if any(part.is_on_cloud_volume for part in parts.values()):
        isolate_mounts()

    def measure(name: str, system: str) -> Figures:
        with Site(system, directory, parts[name].options(arguments), tools) as site:
            return parts[name].measure(site)

    systems = {
        name: [system for system in arguments.systems if part.includes_etcd or system != "etcd"]
        for name, part in parts.items()
    }
    return measure_rounds(arguments.rounds, systems, measure)
