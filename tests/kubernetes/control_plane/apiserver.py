"""A kube-apiserver, a client for it, and the controllers that use it."""

import contextlib
import http.client
import json
import secrets
import select
import ssl
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests.harness.checks import expect
from tests.harness.metrics import sum_samples
from tests.harness.network import BRIDGE_ADDRESS
from tests.harness.process import Server, spawn
from tests.harness.waiting import TIMEOUT_S

# Shorter than the defaults (1 hour and 5 minutes), so that both happen during a run.
EVENT_TTL_S = 40
COMPACTION_INTERVAL_S = 30
METADATA_ONLY = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"


def resource_versions(listing: dict) -> dict[str, str]:
    metadata = (item["metadata"] for item in listing["items"] or ())
    return {entry["name"]: entry["resourceVersion"] for entry in metadata}


class ApiServer:
    """The server, and requests to it as an administrator from any thread."""

    def __init__(self, directory: Path, pki: Path, port: int, host: str = BRIDGE_ADDRESS) -> None:
        self.directory = directory
        self.pki = pki
        self.host = host
        self.port = port
        self.token = secrets.token_hex(16)
        self.tls = ssl.create_default_context(cafile=pki / "ca.crt")
        self.per_thread = threading.local()
        self.server = Server(directory / f"apiserver-{port}.log")

    def start(self, endpoints: Sequence[str], **changes: object) -> None:
        """Start the server, in place of the running one if there is one. `changes` replace flags."""
        self.server.stop()
        self.per_thread = threading.local()
        tokens = self.directory / f"tokens-{self.port}.csv"
        tokens.write_text(f"{self.token},admin,admin,system:masters\n")
        flags = {
            "etcd-servers": ",".join(endpoints),
            "etcd-cafile": self.pki / "etcd/ca.crt",
            "etcd-certfile": self.pki / "apiserver-etcd-client.crt",
            "etcd-keyfile": self.pki / "apiserver-etcd-client.key",
            "etcd-compaction-interval": f"{COMPACTION_INTERVAL_S}s",
            "event-ttl": f"{EVENT_TTL_S}s",
            "advertise-address": self.host,
            "bind-address": self.host,
            "secure-port": self.port,
            "tls-cert-file": self.pki / "apiserver.crt",
            "tls-private-key-file": self.pki / "apiserver.key",
            "authorization-mode": "Node,RBAC",
            "token-auth-file": tokens,
            "service-account-issuer": "https://kubernetes.default.svc",
            "service-account-key-file": self.pki / "sa.pub",
            "service-account-signing-key-file": self.pki / "sa.key",
            "service-cluster-ip-range": "10.96.0.0/12",
        }
        flags |= {name.replace("_", "-"): value for name, value in changes.items()}
        command = ["kube-apiserver", *(f"--{name}={value}" for name, value in flags.items())]
        self.server.start(command, directory=self.directory)
        self.server.wait_ready(lambda: self.status_of("GET", "/readyz") == 200)

    def write_kubeconfig(self) -> Path:
        cluster = {
            "server": f"https://{self.host}:{self.port}",
            "certificate-authority": str(self.pki / "ca.crt"),
        }
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "admin", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
            "current-context": "test",
        }
        kubeconfig = self.directory / "kubeconfig"
        kubeconfig.write_text(json.dumps(config))
        return kubeconfig

    def start_controllers(self) -> list[Server]:
        kubeconfig = self.write_kubeconfig()
        # The long lease lets them survive restarts of their only API server.
        common = [
            f"--kubeconfig={kubeconfig}", "--secure-port=0", "--kube-api-qps=200",
            "--kube-api-burst=200", "--leader-elect-lease-duration=15m",
            "--leader-elect-renew-deadline=10m",
        ]  # fmt: skip
        # No kubelet sends heartbeats, so the node lifecycle controller would evict every pod.
        manager = [
            "kube-controller-manager", *common, "--controllers=*,-node-lifecycle-controller",
            f"--service-account-private-key-file={self.pki}/sa.key",
            f"--root-ca-file={self.pki}/ca.crt", f"--flex-volume-plugin-dir={self.directory}/flex",
        ]  # fmt: skip
        return [
            spawn(command, self.directory / f"{command[0]}.log")
            for command in (manager, ["kube-scheduler", *common])
        ]

    def connect(self) -> http.client.HTTPSConnection:
        return http.client.HTTPSConnection(
            self.host, self.port, timeout=TIMEOUT_S, context=self.tls
        )

    def request(self, method: str, path: str, body: dict | None = None, accept: str = "*/*"):
        """Return the status and the body. The status is 0 if the outcome is unknown."""
        headers = {
            "Authorization": f"Bearer {self.token}",
            "Accept": accept,
            "Content-Type": f"application/{'merge-patch+' if method == 'PATCH' else ''}json",
        }
        state = self.per_thread
        if not hasattr(state, "connection"):
            state.connection = self.connect()
        # Between requests, a socket is readable only if the server has closed it.
        if state.connection.sock and is_readable(state.connection.sock):
            state.connection.close()
        try:
            state.connection.request(method, path, body and json.dumps(body).encode(), headers)
            response = state.connection.getresponse()
            return response.status, response.read().decode(errors="replace")
        except (OSError, http.client.HTTPException) as error:
            state.connection.close()
            return 0, repr(error)

    def status_of(self, method: str, path: str, body: dict | None = None) -> int:
        return self.request(method, path, body)[0]

    def call(self, method: str, path: str, body: dict | None = None, accept: str = "*/*") -> dict:
        """Return the response to a request that must succeed."""
        status, text = self.request(method, path, body, accept)
        expect(200 <= status < 300, f"{method} {path:.100}: status {status}: {text:.300}")
        return json.loads(text)

    def get(self, path: str) -> dict:
        return self.call("GET", path)

    def create(self, collection: str, name: str, **fields: object) -> dict:
        return self.call("POST", collection, {"metadata": {"name": name}, **fields})

    def versions(self, collection: str) -> dict[str, str]:
        return resource_versions(self.call("GET", collection, accept=METADATA_ONLY))

    def create_namespace(self, name: str) -> str:
        self.create("/api/v1/namespaces", name)
        return f"/api/v1/namespaces/{name}"

    def metric(self, name: str, **labels: str) -> float:
        status, text = self.request("GET", "/metrics")
        expect(status == 200, f"GET /metrics: status {status}")
        return sum_samples(text, name, **labels)

    def watch(self, collection: str, query: str, duration_s: int = 60) -> Iterator[dict]:
        path = f"{collection}?watch=true&allowWatchBookmarks=true&timeoutSeconds={duration_s}"
        with contextlib.closing(self.connect()) as connection:
            connection.request(
                "GET", f"{path}&{query}", headers={"Authorization": f"Bearer {self.token}"}
            )
            response = connection.getresponse()
            if response.status == 200:
                yield from map(json.loads, response)
            else:
                yield {"type": "ERROR", "object": {"code": response.status}}


def is_readable(connection: ssl.SSLSocket) -> bool:
    poller = select.poll()
    poller.register(connection, select.POLLIN)
    return bool(poller.poll(0))
