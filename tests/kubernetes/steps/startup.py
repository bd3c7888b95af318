"""The store starts from kubeadm's command line, and answers what a kubelet asks."""

import ssl

from tests.harness.checks import expect_equal
from tests.harness.threads import in_parallel
from tests.harness.web import http_get
from tests.kubernetes.control_plane import workload
from tests.kubernetes.control_plane.scenario import Scenario
from tests.kubernetes.control_plane.store import CLIENT_PORT

PROBES = ("/livez", "/readyz", "/health", "/health?serializable=true")


def start(scenario: Scenario) -> str:
    """The API server becomes ready with no step after the start of the store."""
    options, api = scenario.options, scenario.api
    scenario.store.bootstrap(options.members)
    scenario.start_api()
    scenario.controllers = api.start_controllers()
    in_parallel(lambda n: workload.create_node(api, f"node-{n}"), range(options.nodes))
    version = api.get("/version")["gitVersion"]
    return f"Kubernetes {version} on {options.store}; members: {options.members}"


def tls(scenario: Scenario) -> str:
    """Both TLS versions work, and neither without a client certificate."""
    address = scenario.store.members[0].host.address
    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
        anonymous = ssl.create_default_context(cafile=scenario.pki / "etcd/ca.crt")
        for context, expected in ((scenario.store.tls_context(), 200), (anonymous, 0)):
            context.minimum_version = context.maximum_version = version
            status, _ = http_get(address, CLIENT_PORT, "/version", context)
            expect_equal(status, expected, f"status over {version.name}")
    return "TLS 1.2 and 1.3, each only with a client certificate"


def probes(scenario: Scenario) -> str:
    """The probe paths answer on both ports, and the API server's checks of etcd pass."""
    context = scenario.store.tls_context()
    for member in scenario.store.members:
        for path in PROBES:
            expect_equal(member.probe(path)[0], 200, f"{path} on the metrics port")
            status, _ = http_get(member.host.address, CLIENT_PORT, path, context)
            expect_equal(status, 200, f"{path} on the client port")
    for path in ("/livez/etcd", "/readyz/etcd", "/readyz/etcd-readiness"):
        expect_equal(scenario.api.status_of("GET", path), 200, f"{path} of the API server")
    return " ".join(PROBES)
