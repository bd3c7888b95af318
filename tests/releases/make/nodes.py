"""Running the nodes and the command line of a released build."""

import json
import socket
import subprocess
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from tests.harness.process import Server
from tests.harness.waiting import wait_for

# Members store each other's addresses, so the tests use the same ports (see ports.rs).
FIRST_PORT = 9640
NAMES = "abcde"
ROOT = "keys/root-credentials.toml"


def address(name: str, listener: int = 0) -> str:
    """Return a node's address: 0 for clients, 1 for peers, 2 for HTTP, 3 for etcd."""
    return f"127.0.0.1:{FIRST_PORT + 1 + 4 * NAMES.index(name) + listener}"


class Site(ExitStack):
    """A directory with keys, configuration files and the nodes that run in it."""

    def __init__(self, binary: Path, root: Path, *, has_etcd: bool) -> None:
        """Reserve the ports and generate the keys."""
        super().__init__()
        self.binary, self.root, self.has_etcd = binary, root, has_etcd
        self.nodes: dict[str, subprocess.Popen[bytes]] = {}
        self.enter_context(socket.create_server(("127.0.0.1", FIRST_PORT)))
        for port in range(FIRST_PORT + 1, FIRST_PORT + 1 + 4 * len(NAMES)):
            socket.create_server(("127.0.0.1", port)).close()
        (root / "run").mkdir()
        subprocess.run([binary, "keygen", "--out", "keys"], cwd=root, check=True)

    def configure(self, name: str, settings: str) -> None:
        """Write a node's configuration file."""
        text = f'name = "{name}"\ndata_dir = "{name}"\n'
        for number, listener in enumerate(["client", "peer", "http"]):
            text += f'listen_{listener} = "{address(name, number)}"\n'
        if self.has_etcd:
            text += f'listen_etcd = "{address(name, 3)}"\nlisten_metrics = "off"\n'
        text += f'{settings}\n[auth]\ncluster_key = "keys/cluster-key.toml"\n'
        (self.root / f"{name}.toml").write_text(text)
        (self.root / "run" / name).mkdir(exist_ok=True)

    def spawn(self, command: list[str], name: str) -> subprocess.Popen[bytes]:
        """Start a process that ends with the site at the latest."""
        server = Server(self.root / "run" / f"{name}.log")
        server.log.unlink(missing_ok=True)
        server.start(command, directory=self.root, variables={"CHAINFIRE_HOLD_DIR": f"run/{name}"})
        self.callback(server.stop)
        return server.process

    def start(self, names: str, *, wait: bool = True) -> None:
        """Start nodes, and wait until they serve."""
        for name in names:
            command = [str(self.binary), "serve", "--config", f"{name}.toml"]
            self.nodes[name] = self.spawn(command, name)
        if wait:
            wait_for(
                f"{names} ready",
                lambda: all(self.has(f"run/{it}.log", "ready node") for it in names),
            )
            wait_for("the root user", lambda: self.attempt("whoami").returncode == 0)

    def stop(self, names: str, *, kill: bool = True) -> None:
        """Stop nodes with SIGKILL or SIGTERM."""
        for name in names:
            (self.nodes[name].kill if kill else self.nodes[name].terminate)()
        for name in names:
            self.nodes.pop(name).wait()

    def hold(self, name: str, point: str) -> Path:
        """Pause a node at a crash point until the returned file is removed."""
        path = self.root / "run" / name / point
        path.touch()
        return path

    def has(self, pattern: str, text: str) -> bool:
        """Tell whether a file that matches the pattern contains the text."""
        return any(text.encode() in it.read_bytes() for it in self.root.glob(pattern))

    def wait_until_written(self, pattern: str, text: str = "") -> None:
        """Wait until a file that matches the pattern contains the text."""
        wait_for(f"{text} in {pattern}", lambda: self.has(pattern, text))

    def command(self, line: str, credentials: str = ROOT) -> list[str]:
        """Return a client command for the running founders."""
        endpoints = ",".join(address(name) for name in "abc" if name in self.nodes)
        options = f"--endpoints {endpoints} --credentials {credentials} --timeout 100s"
        return [str(self.binary), *f"{options} -o json {line}".split()]

    def attempt(
        self, line: str, stdin: bytes = b"", credentials: str = ROOT
    ) -> subprocess.CompletedProcess[bytes]:
        """Run a client command that may fail."""
        command = self.command(line, credentials)
        return subprocess.run(command, cwd=self.root, input=stdin, capture_output=True, check=False)

    def run(self, line: str, stdin: bytes = b"", credentials: str = ROOT) -> Any:
        """Run a client command and return its output."""
        done = self.attempt(line, stdin, credentials)
        if done.returncode != 0:
            raise RuntimeError(line, done.stderr)
        return json.loads(done.stdout)
