"""Metrics, read directly or through a real Prometheus."""

import json
import re
import urllib.parse
from collections.abc import Callable, Sequence
from pathlib import Path

from tests.harness.checks import expect
from tests.harness.ports import Port
from tests.harness.process import spawn
from tests.harness.waiting import wait_for
from tests.harness.web import Json, http_get


def sum_samples(exposition: str, name: str, **labels: str) -> float:
    """Add up the samples of a metric that have the labels."""
    wanted = [f'{label}="{value}"' for label, value in labels.items()]
    samples = re.findall(rf"^{name}(\{{.*\}})? (\S+)$", exposition, re.MULTILINE)
    return sum(float(value) for found, value in samples if all(pair in found for pair in wanted))


class Prometheus:
    """Scrapes the targets of one job every second, and evaluates the rules as often."""

    def __init__(self, directory: Path, job: Json, rule_files: Sequence[Path] = ()) -> None:
        settings = {
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [str(file) for file in rule_files],
            "scrape_configs": [job],
        }
        config = directory / "prometheus.json"
        config.write_text(json.dumps(settings))
        self.port = Port()
        command = [
            "prometheus", f"--config.file={config}", f"--storage.tsdb.path={directory}/prometheus",
            f"--web.listen-address={self.port.address}",
        ]  # fmt: skip
        self.server = spawn(command, directory / "prometheus.log")
        targets = sum(len(group["targets"]) for group in job["static_configs"])
        self.server.wait_ready(lambda: self.value("sum(up)") == targets)

    def close(self) -> None:
        self.server.stop()

    def query(self, expression: str) -> list[Json]:
        path = "/api/v1/query?" + urllib.parse.urlencode({"query": expression})
        status, text = http_get("127.0.0.1", self.port.number, path)
        expect(status == 200, f"status {status}: {text}")
        return list(json.loads(text)["data"]["result"])

    def value(self, expression: str) -> float:
        """Evaluate an expression that must yield one sample."""
        samples = self.query(expression)
        expect(len(samples) == 1, f"{len(samples)} samples")
        return float(samples[0]["value"][1])

    def wait_value(self, expression: str, is_right: Callable[[float], bool]) -> None:
        def check() -> bool:
            value = self.value(expression)
            expect(is_right(value), f"its value is {value}")
            return True

        wait_for(expression, check)

    def wait_true(self, comparison: str) -> None:
        """Wait until a comparison, which filters in PromQL, leaves one sample."""
        self.wait_value(comparison, lambda _: True)
