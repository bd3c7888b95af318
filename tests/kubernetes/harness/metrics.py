"""Metrics, read directly or through a real Prometheus."""

import json
import re
import urllib.parse
from collections.abc import Callable, Sequence
from pathlib import Path

from harness.checks import expect, wait_for
from harness.network import http_get
from harness.process import Server

PROMETHEUS_PORT = 9090
SAMPLE_TIMEOUT_S = 45


def sum_samples(exposition: str, name: str, **labels: str) -> float:
    """Add up the samples of a metric that have the labels."""
    wanted = [f'{label}="{value}"' for label, value in labels.items()]
    samples = re.findall(rf"^{name}(\{{.*\}})? (\S+)$", exposition, re.MULTILINE)
    return sum(float(value) for found, value in samples if all(pair in found for pair in wanted))


class Prometheus:
    """Scrapes the client ports every second, with kubeadm's health check certificate."""

    def __init__(self, directory: Path, pki: Path, urls: Sequence[str]) -> None:
        job = {
            "job_name": "etcd",
            "scrape_interval": "1s",
            "scheme": "https",
            "tls_config": {
                "ca_file": f"{pki}/etcd/ca.crt",
                "cert_file": f"{pki}/etcd/healthcheck-client.crt",
                "key_file": f"{pki}/etcd/healthcheck-client.key",
            },
            "static_configs": [
                {"targets": [url.removeprefix("https://")], "labels": {"url": url}} for url in urls
            ],
        }
        config = directory / "prometheus.json"
        config.write_text(json.dumps({"scrape_configs": [job]}))
        command = [
            "prometheus", f"--config.file={config}", f"--storage.tsdb.path={directory}/prometheus",
            f"--web.listen-address=127.0.0.1:{PROMETHEUS_PORT}",
        ]  # fmt: skip
        self.server = Server(command, directory / "prometheus.log")
        self.server.wait_ready(lambda: self.value("sum(up)") == len(urls))

    def value(self, expression: str) -> float:
        """Evaluate an expression that must yield one sample."""
        path = "/api/v1/query?" + urllib.parse.urlencode({"query": expression})
        status, text = http_get("127.0.0.1", PROMETHEUS_PORT, path)
        expect(status == 200, f"status {status}: {text}")
        samples = json.loads(text)["data"]["result"]
        expect(len(samples) == 1, f"{len(samples)} samples")
        return float(samples[0]["value"][1])

    def wait_value(self, expression: str, is_right: Callable[[float], bool]) -> None:
        def check() -> bool:
            value = self.value(expression)
            expect(is_right(value), f"its value is {value}")
            return True

        wait_for(expression, check, SAMPLE_TIMEOUT_S)

    def wait_true(self, comparison: str) -> None:
        """Wait until a comparison, which filters in PromQL, leaves one sample."""
        self.wait_value(comparison, lambda _: True)
