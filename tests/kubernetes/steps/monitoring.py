"""The series that the alert rules and the dashboard of etcd's monitoring mixin read."""

import contextlib
import re

from tests.harness.checks import CheckError, expect
from tests.harness.metrics import Prometheus
from tests.harness.process import spawn
from tests.harness.waiting import wait_for
from tests.kubernetes.control_plane.scenario import Scenario
from tests.kubernetes.control_plane.store import CLIENT_PORT, Member

GIB = 1 << 30
SERIES = (
    "etcd_disk_backend_commit_duration_seconds_bucket",
    "etcd_disk_wal_fsync_duration_seconds_bucket",
    "etcd_mvcc_db_total_size_in_bytes",
    "etcd_mvcc_db_total_size_in_use_in_bytes",
    "etcd_network_client_grpc_received_bytes_total",
    "etcd_network_client_grpc_sent_bytes_total",
    "etcd_server_has_leader",
    "etcd_server_leader_changes_seen_total",
    "etcd_server_proposals_failed_total",
    "etcd_server_quota_backend_bytes",
    "grpc_server_handled_total",
    "grpc_server_started_total",
    "process_resident_memory_bytes",
)
PUTS, VALUE_BYTES = 10, 100_000


def total(member: Member, name: str, *matchers: str) -> str:
    """PromQL for the sum of a member's series. A counter with labels is absent until it is used."""
    selector = ",".join([f'url="{member.url}"', *matchers])
    return f"(sum({name}{{{selector}}}) or vector(0))"


def wait_next_scrape(monitor: Prometheus) -> None:
    monitor.wait_true(f"min(timestamp(up)) > {monitor.value('vector(time())')} and min(up) == 1")


def metrics(scenario: Scenario) -> str:
    """The metrics port has the series, and the API server learns the size of the database."""
    _, text = scenario.store.members[0].probe("/metrics")
    missing = [name for name in SERIES if not re.search(rf"^{name}[ {{]", text, re.MULTILINE)]
    expect(not missing, f"missing series: {missing}")
    expect(scenario.api.metric("apiserver_storage_size_bytes") > 0, "the storage size is unknown")
    return f"{len(SERIES)} series"


def histograms(scenario: Scenario) -> str:
    """Each latency histogram has samples, in seconds."""
    names = (
        "etcd_disk_backend_commit_duration",
        "etcd_disk_wal_fsync_duration",
        "etcd_network_peer_round_trip_time",
        "grpc_server_handling",
    )
    for name in names:
        median = f"histogram_quantile(0.5, sum by (le) ({name}_seconds_bucket))"
        scenario.prometheus.wait_value(median, lambda seconds: 0 < seconds < 1)
    return f"{len(names)} histograms have a plausible median"


def gauges(scenario: Scenario) -> str:
    """The gauges that Prometheus records agree with `endpoint status` and with the kernel."""
    monitor, store = scenario.prometheus, scenario.store
    leader = store.leader()

    def agrees(value: float, truth: float) -> bool:
        is_close = value > 0 and abs(value - truth) <= 0.1 * truth + (1 << 20)
        expect(is_close, f"its value is {value:.0f}, not {truth}")
        return True

    monitor.wait_true("sum(etcd_server_has_leader) == 3")
    quota = (8 if store.chainfire else 2) * GIB
    monitor.wait_true(f"{total(leader, 'etcd_server_quota_backend_bytes')} == {quota}")
    for name, truth in {
        "etcd_mvcc_db_total_size_in_bytes": lambda: store.status(leader)["dbSize"],
        "etcd_mvcc_db_total_size_in_use_in_bytes": lambda: store.status(leader)["dbSizeInUse"],
        "process_resident_memory_bytes": lambda: leader.server.memory_bytes("VmRSS"),
    }.items():
        monitor.wait_value(total(leader, name), lambda value, truth=truth: agrees(value, truth()))
    return "leader, quota, database size and memory"


def counters(scenario: Scenario) -> str:
    """The counters that Prometheus records rise by what a client did."""
    monitor, store = scenario.prometheus, scenario.store
    leader = store.leader()
    follower, payload = store.others(leader)[0], PUTS * VALUE_BYTES
    # The API server writes with Txn, so every Put is ours.
    put = 'grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Put"'
    exact = {
        total(leader, "grpc_server_started_total", put): PUTS + 1,
        total(leader, "grpc_server_handled_total", put, 'grpc_code="OK"'): PUTS,
        total(leader, "grpc_server_handled_total", put, 'grpc_code="NotFound"'): 1,
    }
    at_least = {
        total(leader, "etcd_network_client_grpc_received_bytes_total"): payload,
        total(leader, "etcd_network_client_grpc_sent_bytes_total"): payload,
        total(leader, "etcd_network_peer_sent_bytes_total"): 2 * payload,
        total(follower, "etcd_network_peer_received_bytes_total"): payload,
        total(leader, "etcd_disk_wal_fsync_duration_seconds_count"): PUTS,
        total(leader, "etcd_disk_backend_commit_duration_seconds_count"): 1,
    }
    wait_next_scrape(monitor)
    before = {counter: monitor.value(counter) for counter in exact | at_least}
    for n in range(PUTS):
        store.etcdctl("put", f"/test/counters/{n}", "v" * VALUE_BYTES, member=leader)
    store.etcdctl("get", "--prefix", "/test/counters/", member=leader)
    with contextlib.suppress(CheckError):
        store.etcdctl("put", "/test/counters/refused", "v", "--lease=dead", member=leader)
    for counter, increase in exact.items():
        monitor.wait_true(f"{counter} == {before[counter] + increase}")
    for counter, increase in at_least.items():
        monitor.wait_true(f"{counter} >= {before[counter] + increase}")
    return "calls by code, client and peer traffic, and syncs"


def streams(scenario: Scenario) -> str:
    """Started minus handled calls is the number of open streams, as the dashboard assumes."""
    monitor, store = scenario.prometheus, scenario.store
    leader = store.leader()

    def open_streams(service: str) -> str:
        labels = f'grpc_type="bidi_stream",grpc_service="etcdserverpb.{service}"'
        started = total(leader, "grpc_server_started_total", labels)
        return f"{started} - {total(leader, 'grpc_server_handled_total', labels)}"

    lease = store.query("lease", "grant", "600")["ID"]
    clients = [
        spawn(store.etcdctl_command(*arguments, member=leader), scenario.directory / "etcdctl.log")
        for arguments in (("lease", "keep-alive", f"{lease:x}"), ("watch", "/test/streams"))
    ]
    try:
        monitor.wait_true(f"{open_streams('Lease')} == 1")
        # No client here has more than one watch stream on a connection.
        connections = leader.host.open_connections(CLIENT_PORT)
        monitor.wait_value(open_streams("Watch"), lambda count: 1 <= count <= connections)
    finally:
        for client in clients:
            client.stop()
    monitor.wait_true(f"{open_streams('Lease')} == 0")
    return "watch and lease streams"


def quorum(scenario: Scenario) -> str:
    """Prometheus sees the loss of quorum, its effects, and the recovery."""
    monitor, store = scenario.prometheus, scenario.store
    leader = store.leader()
    survivor = store.others(leader)[0]
    has_leader = f'etcd_server_has_leader{{url="{survivor.url}"}}'
    monitor.wait_true(f"{has_leader} == 1")
    send_failures, failed_proposals, elections = (
        f"{counter} > {monitor.value(counter)}"
        for counter in (
            total(survivor, "etcd_network_peer_sent_failures_total"),
            total(survivor, "etcd_server_proposals_failed_total"),
            total(survivor, "etcd_server_leader_changes_seen_total"),
        )
    )
    for member in store.others(survivor):
        member.server.stop()
    with contextlib.suppress(CheckError):
        store.etcdctl("put", "/test/quorum", "lost", member=survivor, timeout_s=8)
    for comparison in (f"{has_leader} == 0", send_failures, failed_proposals):
        monitor.wait_true(comparison)
    store.start_stopped()
    for comparison in ("sum(etcd_server_has_leader) == 3", elections):
        monitor.wait_true(comparison)
    wait_for("the API server", lambda: scenario.api.status_of("GET", "/readyz") == 200)
    return "etcd_server_has_leader fell to 0 and returned to 1"
