"""Runs each scenario on a new etcd and a new Chainfire node, and compares the two transcripts.

It fails on a difference that `intended.py` does not list, on a listed one that a full run does not see, and when
docs/etcd.md does not match that list.
"""

import argparse
import random
import signal
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import intended
import servers
from compare import ABSENT, differences
from grpc_client import Client
from scenarios import SCENARIOS

SERVERS_AT_ONCE = 3
THREADS_PER_CLIENT_MAX = 64


def parse_arguments():
    parser = argparse.ArgumentParser(prog="tests/etcd/differential/run", description=__doc__)
    parser.add_argument("binary", type=Path, help="the chainfire program")
    parser.add_argument("--etcd", type=Path, required=True, help="the etcd program")
    parser.add_argument("--seed", type=int, default=1, help="the first seed [1]")
    parser.add_argument("--seeds", type=int, default=1, help="seeds for each random scenario [1]")
    parser.add_argument("--calls", type=int, default=1000, help="calls in a random scenario, roughly [1000]")
    parser.add_argument("--only", type=lambda it: it.split(","), help=f"some of: {', '.join(SCENARIOS)}")
    parser.add_argument("--show", type=int, default=5, help="differing calls to print for each scenario [5]")
    arguments = parser.parse_args()
    if unknown := set(arguments.only or ()) - set(SCENARIOS):
        parser.error(f"unknown scenario {', '.join(unknown)}")
    return arguments


def play(command, scenario, seed, calls):
    """Returns the transcript, the traceback if the scenario did not finish, and the seconds that it took."""
    transcript, failure, started = [], None, time.monotonic()
    try:
        with servers.running(command, scenario.flags) as server, ThreadPoolExecutor(THREADS_PER_CLIENT_MAX) as threads:
            client = Client(server, transcript, threads)
            with client.resources:
                scenario.play(client, *((random.Random(seed), calls) if scenario.is_random else ()))
    except Exception:  # noqa: BLE001 - reported with the transcript so far
        failure = traceback.format_exc(limit=-4)
    return transcript, failure, time.monotonic() - started


def unexpected(etcd, chainfire, seen):
    """Returns the first unlisted difference of each call, and adds the cases that explain the others to `seen`."""
    by_call = {}
    for difference in differences(etcd, chainfire):
        if case := intended.case_of(difference):
            seen.add(case)
        else:
            by_call.setdefault(difference.position, difference)
            # The stores have diverged, so every later response would differ.
            if difference.field == "header.revision" and ABSENT not in (difference.etcd, difference.chainfire):
                break
    return list(by_call.values())


def compare_all(arguments, pool, seen):
    """Prints a verdict for each scenario and seed. Returns the numbers of failures and of responses."""
    commands = [[arguments.etcd.resolve()], [arguments.binary.resolve(), "etcd"]]
    runs = [
        (name, seed, [pool.submit(play, command, SCENARIOS[name], seed, arguments.calls) for command in commands])
        for name in arguments.only or SCENARIOS
        for seed in range(arguments.seed, arguments.seed + (arguments.seeds if SCENARIOS[name].is_random else 1))
    ]
    failures = responses = 0
    while runs:
        name, seed, plays = runs.pop(0)
        (etcd, etcd_failure, _), (ours, our_failure, seconds) = (it.result() for it in plays)
        found = unexpected(etcd, ours, seen)
        problems = [f"on {who}: {text}" for who, text in (("etcd", etcd_failure), ("Chainfire", our_failure)) if text]
        problems += found[:arguments.show]
        responses += min(len(etcd), len(ours))
        verdict = "FAIL" if found or problems else "ok  "
        print(f"{verdict} {name}, seed {seed}: {len(ours)} responses, {len(found)} differ, {seconds:.1f} s", flush=True)
        if found or problems:
            failures += 1
            replay = f"tests/etcd/differential/run {arguments.binary} --only {name} --seed {seed}"
            print(*problems, f"replay: {replay} --calls {arguments.calls}", sep="\n", flush=True)
    return failures, responses


def main():
    arguments, seen = parse_arguments(), set()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    pool = ThreadPoolExecutor(SERVERS_AT_ONCE)
    try:
        failures, responses = compare_all(arguments, pool, seen)
    finally:
        servers.interrupted.set()
        pool.shutdown(cancel_futures=True)
    problems = intended.check_documentation() + ([] if arguments.only else intended.check_all_seen(seen))
    for problem in problems:
        print("FAIL", problem)
    print(f"{responses} responses compared, {failures + len(problems)} failed")
    return 1 if failures or problems else 0


if __name__ == "__main__":
    sys.exit(main())
