"""Commands that run to completion, and servers with a log file."""

import os
import re
import shlex
import signal
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path

from harness.checks import TIMEOUT_S, CheckError, expect, wait_for


def run(*command: object, **options) -> str:
    """Return the standard output of a command that must succeed."""
    words = [str(word) for word in command]
    result = subprocess.run(
        words, capture_output=True, text=True, errors="replace", check=False,
        timeout=3 * TIMEOUT_S, **options,
    )  # fmt: skip
    expect(result.returncode == 0, f"{shlex.join(words)} failed: {result.stderr.strip()[-400:]}")
    return result.stdout


class Server:
    """A process that runs until it is stopped."""

    def __init__(self, command: Sequence[object], log: Path) -> None:
        self.log = log
        with log.open("ab") as output:
            self.process = subprocess.Popen(
                [str(word) for word in command], cwd=log.parent,
                stdin=subprocess.DEVNULL, stdout=output, stderr=output,
            )  # fmt: skip

    def is_running(self) -> bool:
        return self.process.poll() is None

    def log_tail(self) -> str:
        lines = self.log.read_text(errors="replace").splitlines()[-15:]
        return f"{self.log.name} ends with:\n" + "\n".join(line[:300] for line in lines)

    def wait_ready(self, is_ready: Callable) -> None:
        try:
            wait_for("readiness", lambda: not self.is_running() or is_ready())
            expect(self.is_running(), f"exited with code {self.process.returncode}")
        except CheckError as error:
            raise CheckError(f"{error}; {self.log_tail()}") from error

    def send_signal(self, number: int) -> None:
        self.process.send_signal(number)

    def stop(self, number: int = signal.SIGKILL) -> None:
        self.send_signal(number)
        self.process.wait(TIMEOUT_S)

    def read_proc(self, file: str) -> str:
        return Path(f"/proc/{self.process.pid}/{file}").read_text()

    def cpu_seconds(self) -> float:
        user, system = self.read_proc("stat").rpartition(")")[2].split()[11:13]
        return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")

    def memory_bytes(self, field: str = "RssAnon") -> int:
        return int(re.search(rf"{field}:\s*(\d+) kB", self.read_proc("status"))[1]) * 1024

    def written_bytes(self) -> int:
        return int(re.search(r"\nwrite_bytes: (\d+)", self.read_proc("io"))[1])
