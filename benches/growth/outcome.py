"""What was measured: as tables in Markdown, and as a picture."""

from axes import AXES, WORKLOADS
from picture import draw, exponent, signed
from benches.compare.report import conditions_line, table

BINARY = ((1 << 20, "MiB"), (1 << 10, "KiB"), (1, "B"))
DECIMAL = ((1_000_000, "M"), (1_000, "k"), (1, ""))


def by_axis(results):
    """By axis and workload: its entries, in the order of the points."""
    names, curves = list(AXES), {}
    for entry in sorted(results, key=lambda entry: (names.index(entry["axis"]), entry["point"])):
        curves.setdefault((entry["axis"], entry["workload"]), []).append(entry)
    return curves


def place(entry):
    """Where on its axis it was measured. Puts add to the history, and so lie beyond their point."""
    return entry["median"]["history"] if entry["axis"] == "history" else entry["point"]


def costs(entry):
    """The median, the lowest and the highest round."""
    rounds = [figures["cpu_us"] for figures in entry["rounds"]]
    return entry["median"]["cpu_us"], min(rounds), max(rounds)


def exponent_of(entries):
    return exponent([(place(entry), entry["median"]["cpu_us"]) for entry in entries])


def label(axis, number):
    """A number in few letters."""
    units = BINARY if axis == "value" else DECIMAL
    for size, unit in units:
        if number >= size:
            return f"{number / size:.3g} {unit}".strip()
    return "0"


def panels(results):
    curves = by_axis(results)
    drawn = []
    for axis in dict.fromkeys(axis for axis, _ in curves):
        by_load = {load: curves[axis, load] for load in WORKLOADS}
        drawn.append({
            "title": AXES[axis].title,
            "ticks": [(entry["point"], label(axis, entry["point"])) for entry in by_load["get"]],
            "curves": {
                load: {
                    "points": [(place(entry), *costs(entry)) for entry in entries],
                    "exponent": exponent_of(entries),
                }
                for load, entries in by_load.items()
            },
        })
    return drawn


def picture(results):
    return draw(panels(results), "Processor time for a request", [
        "All members together.",
        "Dots are medians; strokes reach from",
        "the cheapest round to the dearest.",
        "Power 0: the cost does not grow.",
        "Power 1: it grows as much as x does.",
    ])


def report(conditions, results):
    exponents, rows = [], []
    for (axis, load), entries in by_axis(results).items():
        places = [place(entry) for entry in entries if place(entry) > 0]
        span = f"{label(axis, min(places))} to {label(axis, max(places))}"
        exponents.append([f"{AXES[axis].title}: {load}", span, signed(exponent_of(entries))])
        for entry in entries:
            median, (cost, lowest, highest) = entry["median"], costs(entry)
            rows.append([
                f"{AXES[axis].title}: {label(axis, entry['point'])}: {load}", f"{cost:.1f}",
                f"{lowest:.1f} to {highest:.1f}", f"{median['ops_per_second']:,.0f}",
                f"{median['p50_ms']:.2f}", f"{median['p99_ms']:.2f}",
            ])
    failed = sum(figures["errors"] for entry in results for figures in entry["rounds"])
    return "\n\n".join([
        conditions_line(conditions),
        "The cost grows like this power of what is varied:",
        table(["", "measured range", "exponent"], exponents),
        "Medians of the rounds; the cost is processor time for an operation, over all members:",
        table(["", "cost us", "all rounds", "ops/s", "p50 ms", "p99 ms"], rows),
        f"Errors: {failed or 'none'}.",
    ])
