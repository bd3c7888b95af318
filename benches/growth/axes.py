"""What the cost of a request may depend on, and how one point of it is measured."""

import contextlib
import itertools
import statistics

from benches.compare.control import OTHER_KEYS, Watches
from benches.compare.measure import measure, run_load, say
from benches.compare.servers import Chainfire

WORKLOADS = ("put", "get")
# What holds where an axis does not say otherwise.
USUAL = {"keys": 1_000, "value": 256, "history": 1, "watches": 0, "members": 3, "clients": 64}
# Puts at one time on their way while keys are stored, and the bytes of their values.
FILLING = 1_000
FILLING_BYTES = 8 << 20


class Axis:
    """A thing that is varied, while everything else is as usual or as `instead` has it."""

    def __init__(self, title, points, largest=(), instead=None):
        self.title, self.points, self.largest = title, points, largest
        self.usual = USUAL | (instead or {})


AXES = {
    "keys": Axis("keys stored", (10_000, 100_000, 1_000_000), largest=(10_000_000,)),
    # Fewer, for a thousand values of 1 MiB take long to store, and 64 at a time long to answer.
    "value": Axis("bytes of a value", (16, 256, 4 << 10, 64 << 10, 1 << 20),
                  instead={"keys": 100, "clients": 8}),
    "history": Axis("earlier writes of a key", (1, 10, 100, 1_000)),
    "watches": Axis("watches of other keys", (0, 100, 1_000, 10_000)),
    "members": Axis("members", (1, 3, 5, 7)),
}


def points_of(name, with_largest):
    axis = AXES[name]
    return axis.points + (axis.largest if with_largest else ())


def grow(arguments, directory, tools):
    """Every point in interleaved rounds, each on a new cluster that has the machine for itself.
    Every other round goes backwards, so that what changes with time favours no end of an axis."""
    points = [
        (name, point) for name in arguments.axes for point in points_of(name, arguments.largest)]
    rounds = {point: [] for point in points}
    for number in range(arguments.rounds):
        for name, point in points if number % 2 == 0 else reversed(points):
            figures = measure_point(arguments, directory, tools, AXES[name].usual | {name: point})
            rounds[name, point].append(figures)
            costs = ", ".join(f"{load} {figures[load]['cpu_us']:.1f} us" for load in WORKLOADS)
            say(f"round {number + 1}: {name} {point}: {costs}")
    return [
        {"axis": name, "point": point, "workload": load,
         **summary([figures[load] for figures in entries])}
        for (name, point), entries in rounds.items() for load in WORKLOADS
    ]


def measure_point(arguments, directory, tools, point):
    """What a get and a put cost in one situation."""
    load = ["--key-space", point["keys"], "--value-size", point["value"],
            "--clients", point["clients"]]
    with Chainfire(directory, point["members"], tools) as cluster, contextlib.ExitStack() as stack:
        store(cluster, point)
        if point["watches"]:
            stack.enter_context(Watches(cluster, point["watches"], OTHER_KEYS))
        # Gets first, for puts would add to the history that they read.
        run_load(cluster, "get", [*load, "--seconds", arguments.warmup])
        get = measure(cluster, ["get"], [*load, "--seconds", arguments.seconds])
        put = measure(cluster, ["put"], [*load, "--seconds", arguments.seconds])
    # The puts' own writes count for half: there are none at first, and all of them at the end.
    own_writes = put["ops"] / point["keys"] / 2
    return {
        "get": cost(get) | {"history": point["history"]},
        "put": cost(put) | {"history": point["history"] + own_writes},
    }


def store(cluster, point):
    """Writes every key once, and then random ones until each was written as often as it has to be,
    on average."""
    in_flight = max(1, min(FILLING, FILLING_BYTES // point["value"]))
    options = ["--value-size", point["value"], "--clients", in_flight]
    run_load(cluster, "load", [*options, "--total", point["keys"]])
    again = point["keys"] * (point["history"] - 1)
    if again:
        run_load(cluster, "put", [*options, "--key-space", point["keys"], "--total", again])


def cost(figures):
    return {
        "cpu_us": figures["server_cpu_seconds"] * 1e6 / figures["ops"],
        "ops_per_second": figures["ops_per_second"],
        "p50_ms": figures["p50_us"] / 1000,
        "p99_ms": figures["p99_us"] / 1000,
        "errors": figures["errors"],
    }


def together(contents):
    """Results of several times, each with the rounds of all."""
    rounds = {}
    for entry in itertools.chain(*contents):
        measured = entry["axis"], entry["point"], entry["workload"]
        rounds.setdefault(measured, []).extend(entry["rounds"])
    return [
        {"axis": name, "point": point, "workload": load, **summary(entries)}
        for (name, point, load), entries in rounds.items()
    ]


def summary(rounds):
    """The median of each figure over the rounds, and the rounds."""
    median = {name: statistics.median(figures[name] for figures in rounds) for name in rounds[0]}
    return {"median": median, "rounds": rounds}
