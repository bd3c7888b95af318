"""The scenarios, slowest first. Each drives one server and cannot tell which it is."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from tests.etcd.differential.transports import TRANSPORTS

from . import auth, cluster, cuts, envelope, gateway, kv, large, lease, recipes, watch


@dataclass
class Scenario:
    """`play` takes a client and, if `is_random`, a seeded generator and a number of calls."""

    play: Callable
    flags: tuple = ()
    is_random: bool = False
    members: int = 1


WIDE = ("--max-txn-ops=10000", f"--max-request-bytes={10 << 20}")

SCENARIOS = {
    "envelope-no-leader": Scenario(envelope.no_leader, members=3),
    "large-lease": Scenario(large.lease_with_many_keys, WIDE),
    "large-responses": Scenario(large.responses, WIDE),
    "large-delete": Scenario(large.delete_of_many_keys, WIDE),
    "large-requests": Scenario(large.requests, WIDE),
    "deleted-keys": Scenario(kv.among_deleted_keys, WIDE, is_random=True),
    "auth": Scenario(auth.journey),
    "auth-random": Scenario(auth.random_permissions, is_random=True),
    "auth-root": Scenario(auth.root_without_role),
    "auth-token": Scenario(auth.token_life, ("--auth-token-ttl=3",)),
    "cuts": Scenario(cuts.connections, is_random=True),
    "kv": Scenario(kv.edges),
    "kv-random": Scenario(kv.random_calls, is_random=True),
    "kv-lenient": Scenario(kv.unchecked_by_etcd),
    "watch": Scenario(watch.edges),
    "watch-random": Scenario(watch.random_watches, is_random=True),
    "watch-many": Scenario(watch.many_ranges),
    "watch-progress": Scenario(watch.periodic_progress, ("--experimental-watch-progress-notify-interval=200ms",)),
    "lease": Scenario(lease.edges),
    "lock": Scenario(recipes.lock),
    "election": Scenario(recipes.election),
    "cluster": Scenario(cluster.members),
    "maintenance": Scenario(cluster.maintenance),
    "gateway": Scenario(gateway.calls),
    **{
        f"envelope-{name}-{transport}": Scenario(partial(play, transport=transport), ("--bcrypt-cost=4",))
        for name, play in (("sizes", envelope.sizes), ("methods", envelope.methods), ("storage", envelope.storage_failures))
        for transport in TRANSPORTS
    },
    "envelope-backlogs": Scenario(envelope.backlogs),
    "envelope-fragments": Scenario(partial(envelope.fragments, case="by default")),
    "envelope-fragments-low": Scenario(partial(envelope.fragments, case="under a low limit"), ("--max-request-bytes=262144",)),
    "envelope-fragments-high": Scenario(partial(envelope.fragments, case="under a high limit"), WIDE),
    "envelope-idle": Scenario(envelope.idle_websockets),
}
