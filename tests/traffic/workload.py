"""One run: rounds of writers, each with at most one fault, beside watchers that last throughout."""

import contextlib
import random
import threading
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait

from tests.harness.checks import expect
from tests.harness.waiting import wait_for
from tests.traffic import keys
from tests.traffic.history import ALL_KEYS, Get, Reply
from tests.traffic.members import FAULTS
from tests.traffic.recorder import Recorder
from tests.traffic.watchers import Follower, Prober, Wanderer, Witness
from tests.traffic.writers import Writer

CALLS_PER_ROUND = 190
# The kinds of watchers, how many there are of each, and how often each acts in a round.
WATCHERS = [(Follower, 8, 0), (Wanderer, 5, 15), (Prober, 3, 60)]
THREADS_MAX = 64


def least_checked(rounds, protocol, *, has_faults):
    """What a run must have checked to count. A healthy run has several times as much of all that is random."""
    per_round = {
        "revisions": 130, "responses": 150, "events": 30_000, "events with prev_kv": 30, "headers": 500,
        "large deletes": 2, "large leases revoked": 1, "large leases expired": 1, "progress notifications": 10,
        "watches from the past": 20, "watches from now": 5,
    }
    least = {name: count * rounds for name, count in per_round.items()}
    least |= {"compactions": 1, "compacted watches": 1, "fragments": 1, "watches from the future": 1}
    # The Rust client makes a notification for each watch out of a progress response, and retries a write itself.
    if protocol != "native":
        least |= {"progress responses": 10 * rounds, "unknown outcomes": int(has_faults)}
    return least


def record(protocol, members, seed, rounds, *, has_faults):
    """Returns the history of a run."""
    recorder, rng = Recorder(protocol, members.nodes), random.Random(seed)

    def new_rng():
        return random.Random(rng.random())

    with ThreadPoolExecutor(THREADS_MAX) as threads:
        try:
            witness = Witness(recorder, new_rng())
            watchers = [threads.submit(witness.run, 0, 0)]
            for kind, count, actions in WATCHERS:
                pace = CALLS_PER_ROUND / max(actions, 1)
                for _ in range(count):
                    watchers.append(threads.submit(kind(recorder, new_rng()).run, actions * rounds, pace))
            for number in range(rounds):
                # Consecutive seeds continue through the list of faults.
                select = FAULTS[((seed - 1) * rounds + number) % len(FAULTS)]
                fault = select(members, rng) if has_faults else None
                play_round(threads, recorder, new_rng, fault)
                members.check_alive()
            leased = Get(keys.LEASED, limit=1)
            wait_for("the leases to expire", lambda: not read(recorder, rng, leased).results[0].count)
            recorder.writes_ended.set()
            join(watchers)
            finish(recorder, rng, witness)
            members.check_alive()
        finally:
            recorder.aborted.set()
    return recorder.history


def play_round(threads, recorder, new_rng, fault):
    deleting, rng = threading.Event(), new_rng()
    work = [Writer.transact] * 3 + [Writer.read, Writer.compact, Writer.abandon_lease, Writer.write_large_values]
    writers = [threads.submit(it, Writer(recorder, new_rng(), deleting)) for it in [*work, Writer.delete_in_bulk]]
    # If that writer fails, nobody may wait for it.
    writers[-1].add_done_callback(lambda _: deleting.set())
    if fault:
        # The fault meets the staged deletes at a random step.
        deleting.wait()
        recorder.pause(rng.uniform(0, 0.15))
        fault()
    join(writers)


def join(futures):
    for future in wait(futures, return_when=FIRST_EXCEPTION).done:
        future.result()


def read(recorder, rng, request):
    reply = recorder.insist(lambda: request, rng)
    expect(isinstance(reply, Reply), f"{request} failed: {reply}")
    return reply


def finish(recorder, rng, witness):
    """Reads all keys. A write with an unknown outcome may still be applied, so the witness follows once more."""
    followed = None
    while (revision := read(recorder, rng, Get(ALL_KEYS)).revision) != followed:
        with contextlib.closing(witness):
            witness.catch_up(followed := revision)
    for member in recorder.members:
        recorder.call(Get(ALL_KEYS), member)
