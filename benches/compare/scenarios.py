"""Watches, compaction and loads at a fixed rate, through etcd's gRPC API."""

import argparse
import json
import os
import statistics
import subprocess

from benches.compare.kubeadm import SYSTEMS, KubeadmCluster
from benches.compare.measure import say
from benches.compare.report import conditions_line, table

SCENARIOS = ["fan-out", "create", "lists", "history", "fixed-rate"]
# The values of each round, by figure and system.
Results = dict[str, dict[str, list[float]]]


def scenarios(arguments: argparse.Namespace, directory: str, tools: dict[str, str]) -> Results:
    """Run each scenario on a new cluster of each system in turn."""
    results: Results = {}
    for number in range(1, arguments.rounds + 1):
        for name in arguments.scenarios or SCENARIOS:
            for system in SYSTEMS:
                with KubeadmCluster(system, directory, arguments, tools) as cluster:
                    os.sync()
                    figures = json.loads(subprocess.check_output(cluster.load_command("scenario", [name])))
                for figure, value in figures.items():
                    results.setdefault(figure, {}).setdefault(system, []).append(value)
                    say(f"round {number}: {figure}: {system} {value:.1f}")
    return results


def scenarios_report(conditions: dict[str, object], results: Results) -> str:
    rows = []
    for figure, systems in results.items():
        pairs = zip(systems["chainfire"], systems["etcd"], strict=True)
        ratios = [theirs / ours if figure.endswith(", ms") else ours / theirs for ours, theirs in pairs]
        medians = [f"{statistics.median(values):,.1f}" for values in systems.values()]
        rows.append([figure, *medians, f"{statistics.median(ratios):.2f}x ({min(ratios):.2f} to {max(ratios):.2f})"])
    return f"{conditions_line(conditions)}\n\n{table(['', 'chainfire', 'etcd', 'times better'], rows)}"
