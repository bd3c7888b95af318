"""One measurement: a load against a cluster that is up, and what it cost the servers."""

import json
import os
import signal
import statistics
import subprocess
import sys
import time

from benches.compare.servers import SYSTEMS, CompareError, ZooKeeper
from tests.harness.process import die_with_parent, environment

# By name: what the load generators are told.
WORKLOADS = {
    "put": ["put"],
    "get": ["get"],
    "serializable get": ["get", "--serializable"],
}


def say(line):
    print(line, file=sys.stderr, flush=True)


def start_load(cluster, workload, options):
    return subprocess.Popen(
        cluster.load_command(workload, options), stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, env=environment(),
        start_new_session=True, preexec_fn=die_with_parent)


def run_load(cluster, workload, options, generators=1):
    """Runs so many load generators at once, each with these options, to their ends. Answers their
    figures, with their own CPU seconds."""
    before, processes = os.times(), []
    try:
        for _ in range(generators):
            processes.append(start_load(cluster, workload, [str(option) for option in options]))
        figures = together([figures_of(cluster, process) for process in processes])
    finally:
        for process in processes:
            process.kill()
            process.wait()
    after = os.times()
    spent = after.children_user - before.children_user
    figures["client_cpu_seconds"] = spent + after.children_system - before.children_system
    return figures


def figures_of(cluster, process):
    """Waits for the end of a load generator."""
    output, complaints = process.communicate()
    cluster.check_alive()
    if process.returncode != 0:
        raise CompareError(f"{' '.join(process.args)} failed: {complaints.strip()}")
    figures = json.loads(output)
    if figures["errors"]:
        say(f"{figures['errors']} errors: {complaints.strip()}")
    return figures


def together(parts):
    """The figures of load generators that ran at once: counts add up, and a latency is the worst."""
    counts = ("ops", "errors", "ops_per_second")
    return {
        name: (sum if name in counts else max)(part[name] for part in parts) for name in parts[0]}


def measure(cluster, workload, options, generators=1):
    """A load, what the servers' processes spent on it, and the memory they have at its end."""
    cpu_before, switches_before = cluster.cpu_seconds(), cluster.switches()
    figures = run_load(cluster, workload[0], [*workload[1:], *options], generators)
    figures["server_cpu_seconds"] = cluster.cpu_seconds() - cpu_before
    figures["server_switches"] = cluster.switches() - switches_before
    figures["server_memory_bytes"] = cluster.memory_bytes()
    return figures


def tool(cluster, endpoints, *arguments):
    """Runs the system's command line to its end. Answers its output."""
    output, complaint = attempt(cluster, endpoints, *arguments)
    if output is None:
        raise CompareError(f"{' '.join(arguments)} failed: {complaint}")
    return output


def attempt(cluster, endpoints, *arguments):
    """The same, but that it may fail: answers its output, none when it did, and its complaint."""
    if cluster.system == "chainfire":
        command = [cluster.binary, "--timeout", "60s", "--endpoints", endpoints,
                   "--credentials", cluster.credentials, *arguments]
    else:
        command = [cluster.tools["etcdctl"], "--endpoints", endpoints, *arguments]
    done = subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False,
        env=environment() | {"ETCDCTL_API": "3"}, start_new_session=True,
        preexec_fn=die_with_parent)
    return done.stdout if done.returncode == 0 else None, done.stderr.strip()


def connections(arguments, system):
    return getattr(arguments, f"{system.system}_conns")


def compare(arguments, directory, tools):
    """Every workload at every number of clients, in interleaved rounds, on clusters that have the
    machine for themselves. Answers one entry a cell and system, with every round in it."""
    cells = [(name, clients) for name in arguments.workloads for clients in arguments.clients]
    systems, sittings = SYSTEMS, [[cell] for cell in cells]
    if arguments.zookeeper:
        # Java compiles while it runs, so one cluster of each system has all cells of a round.
        systems, sittings = (*SYSTEMS, ZooKeeper), [cells]
    rounds = {(*cell, system.system): [] for cell in cells for system in systems}
    for number in range(1, arguments.rounds + 1):
        for sitting in sittings:
            for system in systems:
                for cell, figures in sit(arguments, directory, tools, system, sitting):
                    rounds[*cell, system.system].append(figures)
                    say(f"round {number}: {cell[0]} at {cell[1]}: {system.system} "
                        f"{figures['ops_per_second']:.0f}/s p99 {figures['p99_us']} us")
    return [
        {"workload": name, "clients": clients, "system": system,
         "median": medians(entries), "rounds": entries}
        for (name, clients, system), entries in rounds.items()
    ]


def sit(arguments, directory, tools, system, cells):
    """Measures some cells with one new cluster. Answers each cell with its figures."""
    with system(directory, arguments.nodes, tools) as cluster:
        if system is ZooKeeper:
            for cell in cells:
                warm_up(arguments, cluster, cell)
        elif len(cells) > 1:
            # Puts leave out some keys, and who reads looks for two before it stores all.
            run_load(cluster, "load", [
                "--total", arguments.key_space, "--key-size", arguments.key_size,
                "--value-size", arguments.value_size])
        for cell in cells:
            warm_up(arguments, cluster, cell)
            options = [*cell_options(arguments, system, cell), "--seconds", arguments.seconds]
            yield cell, measure(cluster, WORKLOADS[cell[0]], options, arguments.generators)


def warm_up(arguments, cluster, cell):
    """Stores the keys to read, too: the measurement finds them there."""
    workload = WORKLOADS[cell[0]]
    options = cell_options(arguments, cluster, cell)
    run_load(cluster, workload[0], [*workload[1:], *options, "--seconds", arguments.warmup])


def cell_options(arguments, system, cell):
    return [
        "--clients", cell[1] // arguments.generators, "--conns", connections(arguments, system),
        "--key-space", arguments.key_space, "--key-size", arguments.key_size,
        "--value-size", arguments.value_size,
    ]


def medians(entries):
    """The median of each figure over the rounds. Memory is first summed over the nodes."""
    names = [name for name, value in entries[0].items() if isinstance(value, (int, float))]
    result = {name: statistics.median(entry[name] for entry in entries) for name in names}
    for kind in entries[0]["server_memory_bytes"]:
        sums = [sum(entry["server_memory_bytes"][kind]) for entry in entries]
        result[f"server_{kind}_bytes"] = statistics.median(sums)
    return result


def large(arguments, directory, tools):
    """Many keys of 1 KiB: the load, the memory after it, and how soon all nodes are ready again
    after they were stopped. One system after the other."""
    results = []
    for system in SYSTEMS:
        options = [
            "--total", arguments.total, "--key-size", arguments.key_size,
            "--value-size", arguments.value_size, "--clients", max(arguments.clients),
            "--conns", connections(arguments, system),
        ]
        with system(directory, arguments.nodes, tools) as cluster:
            say(f"{system.system}: storing {arguments.total} keys")
            loaded = measure(cluster, ["load"], options)
            if loaded["errors"]:
                raise CompareError(f"{system.system}: {loaded['errors']} keys were not stored")
            disk = cluster.disk_bytes()
            restarts = [restart(arguments, cluster) for _ in range(arguments.rounds)]
            churn(arguments, cluster)
            churned = cluster.disk_bytes()
        results.append({
            "system": system.system, "load": loaded, "disk_bytes": disk, "restarts": restarts,
            "churned_bytes": churned,
            "restart_seconds": statistics.median(entry["seconds"] for entry in restarts),
        })
    return results


def churn(arguments, cluster):
    """Overwrites `--total` random keys, and compacts after each tenth of them."""
    for _ in range(10):
        run_load(cluster, "put", [
            "--total", max(1, arguments.total // 10), "--key-space", arguments.total,
            "--key-size", arguments.key_size, "--value-size", arguments.value_size,
            "--clients", max(arguments.clients)])
        compact(cluster)


def compact(cluster):
    """Compacts all history. The servers remove it in the background."""
    put = json.loads(tool(cluster, cluster.endpoints, "-w", "json", "put", "churn", "x"))
    tool(cluster, cluster.endpoints, "compact" if cluster.system == "chainfire" else "compaction",
         str(put.get("header", put)["revision"]))


def restart(arguments, cluster):
    """Stops all nodes at once, starts them again, and looks at their memory once they serve."""
    begun = time.monotonic()
    cluster.stop(signal.SIGTERM if arguments.stop == "term" else signal.SIGKILL)
    stopped = time.monotonic() - begun
    seconds = cluster.start()
    say(f"{cluster.system}: ready again after {seconds:.2f} s (stopping took {stopped:.2f} s)")
    return {
        "seconds": seconds, "stop_seconds": stopped,
        "server_memory_bytes": cluster.memory_bytes(),
    }
