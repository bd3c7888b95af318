"""Starts etcd or Chainfire from the same flags, on loopback, in a directory of its own."""

import contextlib
import http.client
import os
import socket
import subprocess
import tempfile
import threading
import time
from dataclasses import dataclass
from pathlib import Path

WAIT_SECONDS_MAX = 60
POLL_SECONDS = 0.02

# Set when the run is interrupted: calls and waits then fail, which stops the servers.
interrupted = threading.Event()


@dataclass
class Server:
    port: int
    peer_port: int


def wait_until(what, condition):
    """Returns the first true value of `condition`."""
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not (value := condition()):
        if time.monotonic() > deadline or interrupted.wait(POLL_SECONDS):
            raise TimeoutError(f"timed out waiting until {what}")
    return value


@contextlib.contextmanager
def reserved_port():
    """A bound socket that does not listen: the kernel gives its port to nobody else, but a server may bind it."""
    with socket.socket() as holder:
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        yield holder.getsockname()[1]


def is_healthy(process, port):
    if process.poll() is not None:
        raise RuntimeError(f"the server exited with status {process.returncode}")
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=5)) as connection:
        try:
            connection.request("GET", "/health")
            return connection.getresponse().status == 200
        except (OSError, http.client.HTTPException):
            return False


@contextlib.contextmanager
def running(command, flags):
    """An exception that passes through gets the end of the server's log as a note."""
    with tempfile.TemporaryDirectory() as directory, reserved_port() as port, reserved_port() as peer_port:
        client, peer, log = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{peer_port}", Path(directory, "log")
        arguments = [
            *command, "--name=one", f"--data-dir={directory}/data", f"--initial-cluster=one={peer}",
            f"--listen-client-urls={client}", f"--advertise-client-urls={client}",
            f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}", "--log-level=warn", *flags,
        ]
        environment = {"PATH": os.environ["PATH"], "HOME": directory}
        with log.open("wb") as output:
            process = subprocess.Popen(arguments, stdout=output, stderr=output, env=environment, cwd=directory)
        try:
            wait_until("the server is healthy", lambda: is_healthy(process, port))
            yield Server(port, peer_port)
        except Exception as error:
            error.add_note("the server's log ends:\n" + log.read_text(errors="replace")[-1000:])
            raise
        finally:
            process.kill()
            process.wait()
