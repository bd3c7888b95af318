"""The maintenance of a large store under updates at a fixed rate."""

import contextlib
import os
import random
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from benches.compare.etcd_api import settle
from benches.compare.measure import say
from benches.compare.production.objects import Kind, Objects, compact, key_of
from benches.compare.production.site import MB, STEP_TIMEOUT_S, Site, seconds_since
from benches.compare.report import MIB
from benches.compare.rounds import Figures
from benches.compare.servers import Node
from tests.harness.checks import CheckError, expect
from tests.harness.process import environment
from tests.harness.threads import in_parallel, repeating
from tests.harness.waiting import wait_for
from tests.takeover.client import Client

VALUE_BYTES = 10_000
# A pod shrinks by this factor when it is compressed.
VALUE_REPEATS = 3
PUTS_PER_TXN = 100
FILL_THREADS = 4
AGING_ROUNDS = 3
# Each round updates this share of the keys.
AGING_SHARE = 0.1
UPDATES_PER_S = 1_000
UPDATES_IN_FLIGHT_MAX = 256
UPDATE_TIMEOUT_S = 10
# The updates begin this long before a step, and end this long after it.
MARGIN_S = 1
MEMORY_INTERVAL_S = 0.05


def new_value() -> bytes:
    return os.urandom(VALUE_BYTES // VALUE_REPEATS) * VALUE_REPEATS


def put_all(client: Client, numbers: Sequence[int]) -> None:
    def put_from(first: int) -> None:
        batch = numbers[first : first + PUTS_PER_TXN]
        client.send("Txn", success=[{"put": {"key": key_of(number), "value": new_value()}} for number in batch])

    in_parallel(put_from, range(0, len(numbers), PUTS_PER_TXN), FILL_THREADS)


def fill(client: Client, keys: int) -> None:
    """Create the keys in random order, and update some. The last round's history stays."""
    put_all(client, random.sample(range(keys), keys))
    for _ in range(AGING_ROUNDS):
        compact(client)
        put_all(client, random.sample(range(keys), int(keys * AGING_SHARE)))


class Updates:
    """Puts of random keys that are due at fixed times. Unlike the load generator, it outlasts a restart."""

    def __init__(self, client: Client, keys: int) -> None:
        self.client = client
        self.keys = keys
        self.failures: list[str] = []
        # From when each put was sent, and from when it was due.
        self.latencies_s: list[float] = []
        self.delays_s: list[float] = []

    def put(self, due: float) -> None:
        sent = time.monotonic()
        try:
            self.client.send("Put", key=key_of(random.randrange(self.keys)), value=new_value())
        except CheckError as error:
            self.failures.append(str(error))
        self.latencies_s.append(seconds_since(sent))
        self.delays_s.append(seconds_since(due))

    def send_until(self, stopped: threading.Event) -> None:
        due = time.monotonic()
        with ThreadPoolExecutor(UPDATES_IN_FLIGHT_MAX) as pool:
            while not stopped.wait(max(0, due - time.monotonic())):
                pool.submit(self.put, due)
                due += 1 / UPDATES_PER_S
            # After a long step on a busy machine, the backlog would take minutes.
            pool.shutdown(cancel_futures=True)

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        stopped = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            sender = pool.submit(self.send_until, stopped)
            try:
                time.sleep(MARGIN_S)
                yield
                time.sleep(MARGIN_S)
            finally:
                stopped.set()
                sender.result()


class Maintenance:
    def __init__(self, site: Site, objects: Objects) -> None:
        self.site = site
        self.objects = objects
        self.operator = site.connect(site.nodes[0])
        self.writer = site.connect(site.nodes[0], UPDATE_TIMEOUT_S)
        self.snapshot = Path(site.directory, "snapshot")
        self.peak_bytes = 0

    def sample_memory(self) -> None:
        for node in self.site.nodes:
            # A member may be restarting.
            with contextlib.suppress(AssertionError, CheckError, OSError):
                self.peak_bytes = max(self.peak_bytes, node.memory_bytes())

    def observe(self, name: str, step: Callable[[], object]) -> Figures:
        """A step that fails gives its message, and its time is that until the failure."""
        say(f"{self.site.system}: {name}")
        figures: Figures = {f"{name}: database before, MB": self.operator.call("Status")["dbSize"] / MB}
        updates = Updates(self.writer, self.objects.keys)
        self.peak_bytes = 0
        with repeating(self.sample_memory, interval_s=MEMORY_INTERVAL_S), updates.running():
            begun = time.monotonic()
            try:
                step()
            except CheckError as error:
                figures[f"{name}: failed after, s"] = seconds_since(begun)
                figures[f"{name}: error"] = str(error)
            else:
                figures[f"{name}, s"] = seconds_since(begun)
        self.site.check_alive()
        figures[f"{name}: updates/s"] = len(updates.latencies_s) / (seconds_since(begun) + MARGIN_S)
        figures[f"{name}: failed writes"] = len(updates.failures)
        if updates.failures:
            figures[f"{name}: error of the first failed write"] = updates.failures[0]
        figures[f"{name}: longest write, ms"] = max(updates.latencies_s) * 1_000
        figures[f"{name}: longest delay behind the schedule, ms"] = max(updates.delays_s) * 1_000
        figures[f"{name}: peak private memory, MiB"] = self.peak_bytes / MIB
        say(str(figures))
        return figures

    def compact(self) -> None:
        compact(self.operator)

    def list_all(self) -> None:
        """The pages are not decoded, because Python would take longer than the server."""
        (pages,) = self.objects.lists()
        listed_bytes = sum(len(self.operator.send("Range", **page)) for page in pages)
        expect(listed_bytes > self.objects.keys * len(new_value()), f"the list has only {listed_bytes} bytes")

    def defragment(self) -> None:
        self.operator.call("Defragment")

    def back_up(self) -> None:
        site = self.site
        command = [site.tools["etcdctl"], *site.client_flags(), "snapshot", "save", str(self.snapshot)]
        # A full store can take longer than the harness allows a command.
        done = subprocess.run(command, env=environment(), capture_output=True, text=True, check=False)
        expect(done.returncode == 0, done.stderr.strip().rpartition("\n")[2])

    def restart(self) -> None:
        self.site.stop(signal.SIGTERM)
        self.site.start()

    def join(self) -> None:
        """Add a learner, and wait until it votes and has served a read."""
        site = self.site
        node = Node("x", site.directory)
        site.peer_urls[node.name] = f"https://{node.peer}"
        member = self.operator.call("MemberAdd", peerURLs=[site.peer_urls[node.name]], isLearner=True)["member"]
        site.nodes.append(node)
        node.launch([*site.command(node), "--initial-cluster-state=existing"])

        def promote() -> object:
            site.check_alive()
            return self.operator.call("MemberPromote", ID=member["ID"])

        wait_for("the promotion", promote, STEP_TIMEOUT_S)
        site.wait_until_ready(time.monotonic())


def full_store(site: Site) -> Figures:
    keys = site.options.megabytes * MB // VALUE_BYTES
    objects = Objects(site.connect(site.nodes[0]), keys, [Kind("pods", 100, VALUE_BYTES)])
    fill(objects.client, keys)
    settle(site)
    maintenance = Maintenance(site, objects)
    figures = maintenance.observe("compaction", maintenance.compact)
    steps = {
        "list": maintenance.list_all,
        "defragmentation": maintenance.defragment,
        "backup": maintenance.back_up,
        "restart": maintenance.restart,
        "join": maintenance.join,
    }
    for name, step in steps.items():
        # What all steps write together would exceed the quota, or the disk.
        maintenance.compact()
        maintenance.snapshot.unlink(missing_ok=True)
        settle(site)
        figures |= maintenance.observe(name, step)
    return figures
