"""Watches and leases: what a control plane asks of its store beside reads and writes."""

import re
import statistics
import time

from benches.compare.joins import finish_load
from benches.compare.measure import run_load, say, start_load
from benches.compare.report import MIB, conditions_line, ratio, table
from benches.compare.servers import SYSTEMS, CompareError

# Keys of another length are other keys: nobody watches these, and no lease has them.
OTHER_KEYS = ["--key-size", "25"]
LEASE_CLIENTS = 100
LEASES_EACH = 1_000
EXPIRING = 10_000
EXPIRING_TTL_S = 10
# etcd ends 1,000 leases a second.
EXPIRING_TAKES_S = 20
NO_LOAD_S = 30


def control(arguments, directory, tools):
    """Every part with chainfire, then with etcd, each on a new cluster; all of it `--rounds` times.
    Answers the rounds of each part and system, one figure a name."""
    rounds = {(part, system.system): [] for part in arguments.control for system in SYSTEMS}
    for _ in range(arguments.rounds):
        for part in arguments.control:
            for system in SYSTEMS:
                with system(directory, arguments.nodes, tools) as cluster:
                    if part not in ("memory", "no-load"):
                        warm = ["--seconds", arguments.warmup, *OTHER_KEYS]
                        run_load(cluster, "put", warm)
                    figures = PARTS[part](arguments, cluster)
                say(f"{part}: {system.system}: {figures}")
                rounds[part, system.system].append(figures)
    return [
        {"part": part, "system": system, "rounds": entries,
         "median": {name: statistics.median(entry[name] for entry in entries)
                    for name in entries[0]}}
        for (part, system), entries in rounds.items()
    ]


def one_watch(arguments, cluster):
    """1,000 puts a second to one key that one watch has."""
    return latencies(run_load(cluster, "watch", [
        "--watches", 1, "--key-space", 1, "--rate", 1_000, "--clients", 1_000,
        "--seconds", arguments.seconds]))


def thousand_watches(arguments, cluster):
    """50 puts a second to one key that 1,000 watches have."""
    return latencies(run_load(cluster, "watch", [
        "--watches", 1_000, "--key-space", 1, "--rate", 50, "--clients", 1_000,
        "--seconds", arguments.seconds]))


def latencies(figures):
    return {
        "event after the put's acknowledgement, p50 ms": figures["event_p50_us"] / 1000,
        "event after the put's acknowledgement, p99 ms": figures["event_p99_us"] / 1000,
        "last event after the put began, p50 ms": figures["p50_us"] / 1000,
        "last event after the put began, p99 ms": figures["p99_us"] / 1000,
    }


def fan_out(arguments, cluster):
    """Puts to a key with 1,000 watches, as fast as all watches tell of them."""
    figures = {}
    for connections in (1, 100):
        told = run_load(cluster, "watch", [
            "--watches", 1_000, "--key-space", 1, "--clients", 16, "--watch-conns", connections,
            "--seconds", arguments.seconds])
        figures[f"events/s, watches on {connections} connection(s)"] = told["events_per_second"]
    return figures


def idle_watches(arguments, cluster):
    """Puts without watches, then beside 10,000 watches: to other keys, and to the watched ones."""
    seconds = ["--seconds", arguments.seconds]
    figures = put_figures(cluster, "without watches", [*OTHER_KEYS, *seconds])
    with Watches(cluster, 10_000):
        figures |= put_figures(cluster, "other keys watched", [*OTHER_KEYS, *seconds])
        figures |= put_figures(cluster, "these keys watched", seconds)
    return figures


def memory(_arguments, cluster):
    """What 10,000 watches take on a cluster that has done nothing yet. The leader has them."""
    before = cluster.memory_bytes()["anonymous"]
    with Watches(cluster, 10_000):
        after = cluster.memory_bytes()["anonymous"]
    return {
        "anonymous MiB of the leader": max(after) / MIB,
        "what it grew by, MiB": max(now - then for now, then in zip(after, before)) / MIB,
    }


class Watches:
    """A context in which there is a watch of each of the first `count` keys. One put a second keeps
    the load generator busy."""

    def __init__(self, cluster, count):
        self.holder = start_load(cluster, "watch", texts([
            "--watches", count, "--key-space", count, "--clients", 1, "--rate", 1,
            "--seconds", 3_600]))

    def __enter__(self):
        try:
            wait_until_prepared(self.holder)
        except BaseException:
            self.end()
            raise

    def __exit__(self, *_):
        ended = self.holder.poll() is not None
        self.end()
        if ended:
            raise CompareError("the watches ended early")

    def end(self):
        self.holder.kill()
        self.holder.wait()


def put_figures(cluster, when, options):
    cpu_before = cluster.cpu_seconds()
    figures = run_load(cluster, "put", options)
    spent_us = (cluster.cpu_seconds() - cpu_before) * 1e6
    return {
        f"puts/s, {when}": figures["ops_per_second"],
        f"server CPU us/put, {when}": spent_us / figures["ops"],
    }


def leases(_arguments, cluster):
    """100 clients with a connection and 1,000 leases each, which each renews every 10 s."""
    holder = start_load(cluster, "lease", texts([
        "--clients", LEASE_CLIENTS, "--conns", LEASE_CLIENTS, "--leases", LEASES_EACH,
        "--ttl", 30, "--rate", LEASE_CLIENTS // 10, "--seconds", 30]))
    try:
        wait_until_prepared(holder)
        before = cluster.cpu_seconds()
        figures = finish_load(holder)
        spent = cluster.cpu_seconds() - before
    finally:
        holder.kill()
        holder.wait()
    if figures["errors"]:
        raise CompareError("leases were not kept alive")
    return {
        "server CPU s in 30 s": spent,
        "1,000 renewals, p99 ms": figures["p99_us"] / 1000,
    }


def expiry(_arguments, cluster):
    """500 puts a second, while 10,000 leases with a key each expire together."""
    puts = ["--rate", 500, "--clients", 1_000, *OTHER_KEYS]
    alone = run_load(cluster, "put", [*puts, "--seconds", EXPIRING_TAKES_S])
    run_load(cluster, "lease", [
        "--clients", 1, "--leases", EXPIRING, "--ttl", EXPIRING_TTL_S, "--attach", "--total", 1])
    before = revisions(cluster)
    beside = run_load(
        cluster, "put", [*puts, "--seconds", EXPIRING_TTL_S + EXPIRING_TAKES_S])
    expired = revisions(cluster) - before - beside["ops"]
    if expired != EXPIRING:
        raise CompareError(f"{expired} leases expired, not {EXPIRING}")
    return {
        "longest put before, ms": alone["max_us"] / 1000,
        "longest put meanwhile, ms": beside["max_us"] / 1000,
        "put p99 before, ms": alone["p99_us"] / 1000,
        "put p99 meanwhile, ms": beside["p99_us"] / 1000,
    }


def revisions(cluster):
    """How many changes there were so far."""
    everything = 1_000_000_000
    return run_load(cluster, "replay", ["--back", everything, "--total", everything])["ops"]


def replay(arguments, cluster):
    """A watch starts a million revisions back, alone and beside 1,000 puts a second."""
    run_load(cluster, "load", ["--total", arguments.total, "--clients", 256])
    puts = ["--rate", 1_000, "--clients", 1_000, *OTHER_KEYS, "--seconds", arguments.seconds]
    again = ["--back", arguments.total, "--seconds", arguments.seconds]
    alone = run_load(cluster, "replay", again)["ops_per_second"]
    before = run_load(cluster, "put", puts)
    generator = start_load(cluster, "put", texts(puts))
    try:
        rates = []
        while generator.poll() is None:
            rates.append(run_load(cluster, "replay", again)["ops_per_second"])
        beside = finish_load(generator)
    finally:
        generator.kill()
        generator.wait()
    return {
        "events/s": alone,
        "events/s beside 1,000 puts/s": statistics.median(rates),
        "put p99 before, ms": before["p99_us"] / 1000,
        "put p99 meanwhile, ms": beside["p99_us"] / 1000,
    }


def no_load(arguments, cluster):
    """Nothing happens. The kernel counts in hundredths of a second, so this takes a while."""
    time.sleep(arguments.warmup)
    before = [node.cpu_seconds() for node in cluster.nodes]
    time.sleep(NO_LOAD_S)
    shares = [
        100 * (node.cpu_seconds() - then) / NO_LOAD_S for node, then in zip(cluster.nodes, before)]
    return {
        "the busiest node, % of a processor": max(shares),
        "the average node, % of a processor": statistics.mean(shares),
    }


PARTS = {
    "one-watch": one_watch,
    "thousand-watches": thousand_watches,
    "fan-out": fan_out,
    "idle-watches": idle_watches,
    "memory": memory,
    "leases": leases,
    "expiry": expiry,
    "replay": replay,
    "no-load": no_load,
}


def texts(options):
    return [str(option) for option in options]


def wait_until_prepared(holder):
    """The load generators say on standard error when all that they need is made."""
    for line in holder.stderr:
        if re.match(r"(\d+) of \1 .* prepared", line):
            return
    raise CompareError("the load ended before it was prepared")


def control_report(conditions, results):
    medians = {(entry["part"], entry["system"]): entry["median"] for entry in results}
    rows = []
    for part in dict.fromkeys(entry["part"] for entry in results):
        ours, theirs = medians[part, "chainfire"], medians[part, "etcd"]
        for name in ours:
            values = [ours[name], theirs[name]]
            rows.append([f"{part}: {name}", *(f"{value:,.2f}" for value in values), ratio(*values)])
    return "\n\n".join([
        conditions_line(conditions),
        "Medians of the rounds; a ratio is chainfire's figure over etcd's.",
        table(["", "chainfire", "etcd", "ratio"], rows),
    ])
