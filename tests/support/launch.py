#!/usr/bin/env python3
"""Runs nodes on loopback for a script: launch.py BINARY DIRECTORY NAME,... [FLAG...]

Python scripts import this file; others run it (see launch.sh). It prints the `ready` line of each
node with `pid=` appended, and closes its output. On SIGTERM it stops the nodes and fails unless
all exit with 0; on SIGINT or SIGHUP it kills them.

A node has its data in DIRECTORY/NAME and its log in DIRECTORY/NAME.log. Several nodes share the
keys in DIRECTORY. Each process has a session of its own, so that Ctrl-C reaches the script alone,
and dies with the script, however that ends.
"""

import contextlib
import ctypes
import os
import random
import select
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

START_TIMEOUT_S = 120
STOP_TIMEOUT_S = 60
PR_SET_PDEATHSIG = 1
LIBC = ctypes.CDLL(None)

# Below Linux's range for outgoing connections, so that none of these takes a port chosen here.
PORTS = range(20_000, 32_000)
UNUSED_PORTS = iter(random.sample(PORTS, len(PORTS)))


class LaunchError(Exception):
    """A failure, in one line or with the end of a log."""


def die_with_parent() -> None:
    LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)


def environment() -> dict[str, str]:
    """Ours without what would configure the servers or clients behind our back."""
    return {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("CHAINFIRE", "ETCD")) or name == "ETCD_UNSUPPORTED_ARCH"
    }


def free_address() -> str:
    """An address on which nobody listens. No port is returned twice."""
    for port in UNUSED_PORTS:
        with contextlib.suppress(OSError), socket.socket() as probe:
            probe.bind(("127.0.0.1", port))
            return f"127.0.0.1:{port}"
    raise LaunchError("no free port on 127.0.0.1")


class Node:
    """One server process, its addresses and its files."""

    def __init__(self, name: str, directory: str | Path) -> None:
        self.name = name
        self.data = os.path.join(directory, name)
        self.log = Path(directory, f"{name}.log")
        self.client, self.peer, self.http, self.etcd = (free_address() for _ in range(4))
        self.process: subprocess.Popen[bytes] | None = None
        self.ready_line = ""

    def serve_command(self, binary: str | Path, flags: Sequence[str]) -> list[str]:
        return [
            str(binary), "serve", "--name", self.name, "--data-dir", self.data,
            "--listen-client", self.client, "--listen-peer", self.peer, "--listen-http", self.http,
            "--listen-etcd", self.etcd, "--listen-metrics", "127.0.0.1:0", *flags,
        ]  # fmt: skip

    def start(self, command: Sequence[str]) -> None:
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log,
                env=environment(), start_new_session=True,
                preexec_fn=die_with_parent,  # noqa: PLW1509 (nodes start before any thread)
            )  # fmt: skip

    def becomes_ready(self, timeout_s: float) -> bool:
        """Wait for the line that Chainfire prints once it has answered a read."""
        assert self.process and self.process.stdout
        if not select.select([self.process.stdout], [], [], timeout_s)[0]:
            return False
        self.ready_line = self.process.stdout.readline().decode().strip()
        if not self.ready_line.startswith("ready"):
            self.process.wait(STOP_TIMEOUT_S)
            self.check_alive()
        return True

    def wait_ready(self, until: float) -> None:
        if not self.becomes_ready(max(0, until - time.monotonic())):
            raise self.failure("is not ready in time")

    def check_alive(self) -> None:
        if self.process and self.process.poll() is not None:
            raise self.failure(f"ended with code {self.process.returncode}")

    def failure(self, what: str) -> LaunchError:
        end = "\n".join(self.log.read_text(errors="replace").splitlines()[-20:])
        return LaunchError(f"node {self.name} {what}; its log ends with:\n{end}")

    def reap(self, timeout_s: float) -> int | None:
        """Wait for the process, and kill it if it is late. Return its exit code."""
        process, self.process = self.process, None
        if process is None:
            return None
        with process:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(timeout_s)
            process.kill()
        return process.returncode


def founding_flags(binary: str | Path, directory: str | Path, nodes: Sequence[Node]) -> list[str]:
    """Generate keys in the directory. Return the flags that make the nodes one cluster."""
    keygen = [binary, "keygen", "--out", directory]
    subprocess.run(keygen, check=True, stdout=subprocess.DEVNULL, env=environment())
    members = ",".join(f"{node.name}={node.peer}" for node in nodes)
    return ["--cluster-key", f"{directory}/cluster-key.toml", "--initial-cluster", members]


def stop(nodes: Sequence[Node], number: int) -> list[int | None]:
    """Send every node the signal. Return the exit codes."""
    for node in nodes:
        if node.process:
            node.process.send_signal(number)
    return [node.reap(STOP_TIMEOUT_S) for node in nodes]


@contextlib.contextmanager
def serving(
    binary: str | Path, directory: str | Path, names: Sequence[str], *flags: str
) -> Iterator[list[Node]]:
    """Nodes that are ready. Those that still run afterwards are killed."""
    nodes = [Node(name, directory) for name in names]
    founding = founding_flags(binary, directory, nodes) if len(nodes) > 1 else []
    until = time.monotonic() + START_TIMEOUT_S
    try:
        for node in nodes:
            node.start(node.serve_command(binary, [*founding, *flags]))
        for node in nodes:
            node.wait_ready(until)
        yield nodes
    finally:
        stop(nodes, signal.SIGKILL)


def main(binary: str, directory: str, names: str, *flags: str) -> int:
    die_with_parent()
    with serving(binary, directory, names.split(","), *flags) as nodes:
        # Not earlier: the nodes would inherit the mask.
        signals = {signal.SIGTERM, signal.SIGINT, signal.SIGHUP}
        signal.pthread_sigmask(signal.SIG_BLOCK, signals)
        for node in nodes:
            assert node.process
            print(f"{node.ready_line} pid={node.process.pid}", flush=True)
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        if signal.sigwait(signals) != signal.SIGTERM:
            return 1
        return int(any(stop(nodes, signal.SIGTERM)))


if __name__ == "__main__":
    try:
        sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 3 else __doc__)
    except LaunchError as error:
        sys.exit(f"launch: {error}")
