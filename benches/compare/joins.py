"""Backups and joins: how long they take with many keys, and what writers notice of a join."""

import json
import os
import pathlib
import shutil
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from benches.compare.etcd_api import settle
from benches.compare.measure import attempt, compact, connections, run_load, say, together, tool
from benches.compare.servers import Chainfire, CompareError, Etcd, Node
from tests.harness.node import access_key
from tests.harness.process import die_with_parent, environment
from tests.harness.waiting import wait_for

JOIN_TIMEOUT_S = 600
LEAVE_TIMEOUT_S = 60
SEED = 1
# Of the keys that the load generators write.
KEY_PREFIX = b"bench/"
# How often memory is looked at, and etcd asked whether its learner can be promoted by now.
LOOK_EVERY_S = 0.1


def joins(arguments, directory, tools):
    """Loads one cluster of each system. Their rounds alternate, and the other cluster is idle."""
    with Chainfire(directory, arguments.nodes, tools) as ours, \
            Etcd(directory, arguments.nodes, tools) as theirs:
        results = {cluster: fill(arguments, cluster) for cluster in (ours, theirs)}
        # Writers grow the database files, so they come last.
        for kind, run in (("backups", backup), ("idle", idle_join), ("joins", join_under_load)):
            for _ in range(arguments.rounds):
                for cluster, result in results.items():
                    settle(ours)
                    settle(theirs)
                    result[kind].append(run(arguments, cluster))
    return list(results.values())


def fill(arguments, cluster):
    """Both systems get the same past. Its keys are those that the writers overwrite later."""
    # They need grpcio, which the other benchmarks that import this module do not install.
    from tests.aged.past import Past
    from tests.takeover.client import Client

    def key_of(number):
        return b"%s%0*d" % (KEY_PREFIX, arguments.key_size - len(KEY_PREFIX), number)

    say(f"{cluster.system}: storing and aging {arguments.total} keys")
    node, is_ours = cluster.nodes[0], cluster.system == "chainfire"
    host, port = (node.etcd if is_ours else node.client).split(":")
    client = Client(host, timeout_s=JOIN_TIMEOUT_S, port=port)
    with client.channel:
        if is_ours:
            wait_for("a login", lambda: client.log_in(*access_key(cluster.credentials)))
        Past(client, SEED, arguments.total, arguments.value_size, key_of).write()
    return {"system": cluster.system, "backups": [], "idle": [], "joins": []}


def load_options(arguments, system):
    return [
        "--clients", arguments.clients[0], "--conns", connections(arguments, system),
        "--key-size", arguments.key_size, "--value-size", arguments.value_size,
    ]


def idle_join(_arguments, cluster):
    """Also times `dd` with the size of the new member's database."""
    newcomer = Newcomer(cluster)
    try:
        joined = newcomer.join()
        files = pathlib.Path(newcomer.node.data).rglob("*")
        size = max(file.stat().st_blocks * 512 for file in files if file.name in ("db", "data.mdb"))
        newcomer.leave()
    finally:
        newcomer.end()
    path = os.path.join(cluster.directory, "zeros")
    dd = timed("dd", "if=/dev/zero", f"of={path}", "bs=1M", f"count={size >> 20}", "conv=fsync")
    os.unlink(path)
    say(f"{cluster.system}: joined after {joined['seconds']:.2f} s; dd took {dd:.2f} s")
    return {**joined, "database_bytes": size, "dd_seconds": dd}


def timed(*command):
    os.sync()
    begun = time.monotonic()
    done = subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False,
        env=environment(), start_new_session=True, preexec_fn=die_with_parent)
    if done.returncode != 0:
        raise CompareError(f"{' '.join(command)} failed: {done.stderr.strip()}")
    return time.monotonic() - begun


def join_under_load(arguments, cluster):
    load = load_options(arguments, cluster) + (["--rate", arguments.rate] if arguments.rate else [])
    load += ["--key-space", arguments.total, "--seconds", arguments.seconds]
    before = run_load(cluster, "put", load)
    newcomer, ended = Newcomer(cluster), threading.Event()
    try:
        with ThreadPoolExecutor(1) as pool:
            writers = pool.submit(put_until, cluster, load, ended)
            try:
                joined = newcomer.join()
            finally:
                ended.set()
            beside = writers.result()
        after = run_load(cluster, "put", load)
        newcomer.leave()
    finally:
        newcomer.end()
    # Otherwise the faster system has more history to transfer in the next round.
    compact(cluster)
    say(f"{cluster.system}: joined after {joined['seconds']:.2f} s; writes before "
        f"{before['ops_per_second']:.0f}/s p99 {before['p99_us']} us, beside it "
        f"{beside['ops_per_second']:.0f}/s p99 {beside['p99_us']} us, {beside['errors']} failed; "
        f"after {after['ops_per_second']:.0f}/s p99 {after['p99_us']} us")
    return {**joined, "before": before, "beside": beside, "after": after}


def put_until(cluster, load, ended):
    """Repeats the load until `ended` is set. Returns the mean rate and the worst latencies."""
    runs = [run_load(cluster, "put", load)]
    while not ended.is_set():
        runs.append(run_load(cluster, "put", load))
    total = together(runs)
    return {**total, "ops_per_second": total["ops_per_second"] / len(runs)}


def finish_load(generator):
    output, complaints = generator.communicate()
    if not output:
        raise CompareError(f"the load beside the join failed: {complaints.strip()}")
    figures = json.loads(output)
    if figures["errors"]:
        say(f"{figures['errors']} errors: {complaints.strip()}")
    return figures


def backup(_arguments, cluster):
    """Saves a snapshot of one node to the same disk, and restores it as a new cluster."""
    path = os.path.join(cluster.directory, "snapshot")
    endpoint = cluster.nodes[0].client
    begun = time.monotonic()
    tool(cluster, endpoint, "snapshot", "save", path)
    seconds = time.monotonic() - begun
    size = os.stat(path).st_size
    restore = ["snapshot", "restore", path, "--data-dir", f"{path}.restored"]
    if cluster.system == "chainfire":
        restored = timed(cluster.binary, *restore, "--new-cluster")
    else:
        restored = timed(cluster.tools["etcdutl"], *restore)
    shutil.rmtree(restore[-1])
    os.unlink(path)
    say(f"{cluster.system}: saved {size / 1e6:.0f} MB in {seconds:.2f} s, restored in {restored:.2f} s")
    return {"seconds": seconds, "bytes": size, "restore_seconds": restored}


class Newcomer:
    """A node that joins a cluster that is up, and leaves it again with everything it has."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.node = Node("x", cluster.directory)
        self.member = None
        self.peaks = {}

    def join(self):
        """Starts the node and waits until it votes and serves. Answers the seconds to each,
        and the private memory of the node that leads and of the new one: before, and at most."""
        leads = self.cluster.nodes[0]
        before = leads.memory_bytes()
        cpu, written = self.cluster.cpu_seconds(), self.cluster.written_bytes()
        begun = time.monotonic()
        if self.cluster.system == "chainfire":
            self.join_chainfire()
        else:
            self.join_etcd()
        seconds = time.monotonic() - begun
        cpu_to_vote = self.cluster.cpu_seconds() + self.node.cpu_seconds() - cpu
        self.wait("a read from the new member", lambda: attempt(
            self.cluster, self.node.client, "get", "--prefix", "absent/")[0] is not None)
        self.look()
        return {
            "seconds": seconds, "member_before_bytes": before,
            "serving_seconds": time.monotonic() - begun, "cpu_seconds": cpu_to_vote,
            "serving_cpu_seconds": self.cluster.cpu_seconds() + self.node.cpu_seconds() - cpu,
            "written_bytes": self.cluster.written_bytes() + self.node.written_bytes() - written,
            "member_peak_bytes": self.peaks[leads.name],
            "newcomer_peak_bytes": self.peaks[self.node.name],
            "newcomer_after_bytes": self.node.memory_bytes(),
        }

    def join_chainfire(self):
        """One command. It prints `ready` when it votes."""
        command = self.cluster.command(self.node)
        founders = command.index("--initial-cluster")
        command[founders:founders + 2] = ["--join", self.cluster.endpoints]
        self.node.launch(command)
        self.member = self.node.name
        # The pause is in `becomes_ready`, which returns as soon as the line is there.
        self.wait("chainfire to join", lambda: self.node.becomes_ready(LOOK_EVERY_S), interval_s=0)

    def join_etcd(self):
        """A learner is announced, started, and promoted as soon as that is not refused."""
        endpoints = self.cluster.endpoints
        peer = f"http://{self.node.peer}"
        added = tool(self.cluster, endpoints, "-w", "json", "member", "add", self.node.name,
                     "--learner", f"--peer-urls={peer}")
        self.member = f"{json.loads(added)['member']['ID']:x}"
        self.node.launch([*self.cluster.command(self.node), "--initial-cluster-state", "existing"])
        self.wait("the promotion of etcd's learner", lambda: tool(
            self.cluster, endpoints, "member", "promote", self.member))

    def wait(self, subject, condition, interval_s=LOOK_EVERY_S):
        """Looks at the memory between the attempts."""
        wait_for(subject, lambda: self.look() or condition(), JOIN_TIMEOUT_S, interval_s=interval_s)

    def look(self):
        """Keeps the most memory that either end was seen with."""
        for node in (self.cluster.nodes[0], self.node):
            node.check_alive()
            self.peaks[node.name] = max(self.peaks.get(node.name, 0), node.memory_bytes())

    def leave(self):
        """It is removed. etcd refuses that until the new member has been there for some seconds."""
        def is_removed():
            removed, complaint = attempt(
                self.cluster, self.cluster.endpoints, "member", "remove", self.member)
            # One that was removed and told so too late is not found the next time.
            if removed is None and "not found" not in complaint.lower():
                raise CompareError(complaint)
            return True

        wait_for(f"{self.cluster.system} to remove the node", is_removed, LEAVE_TIMEOUT_S)

    def end(self):
        self.node.reap(0)
        shutil.rmtree(self.node.data, ignore_errors=True)
