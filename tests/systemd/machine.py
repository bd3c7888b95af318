"""Containers that boot systemd, each on a host of the sandbox's network."""

import contextlib
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

from tests.harness.checks import expect
from tests.harness.network import Host
from tests.harness.process import run, spawn
from tests.harness.waiting import wait_for

SETTINGS = "/etc/chainfire/node.toml"
# The container sees only its own control group, in the unified hierarchy, whatever this machine uses.
ENTER_GROUP = """echo 0 >"$0/cgroup.procs" && exec unshare --cgroup --pid --kill-child --mount-proc sh -ec '
    mount -t tmpfs tmpfs /run
    mount -t tmpfs tmpfs /sys/fs/cgroup
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    exec "$@"' sh "$@"
"""


@contextlib.contextmanager
def control_group() -> Iterator[Path]:
    """A new control group below ours. Its processes must have been killed when the block ends."""
    mounts = [line.split()[1] for line in Path("/proc/mounts").read_text().splitlines() if " cgroup2 " in line]
    expect(mounts, "systemd needs a mounted cgroup2 file system")
    ours = Path("/proc/self/cgroup").read_text().split("0::")[1].strip()
    group = Path(tempfile.mkdtemp(prefix="chainfire-test-", dir=mounts[0] + ours))
    try:
        yield group
    finally:
        wait_for("the containers to end", lambda: "populated 0" in (group / "cgroup.events").read_text())
        for directory, _, _ in os.walk(group, topdown=False):
            os.rmdir(directory)


class Machine:
    """A booted copy of a Debian root, with the package at /root/chainfire.deb."""

    def __init__(self, number: int, package: Path, debian: Path, group: Path, directory: Path) -> None:
        self.name, self.host = f"node{number}", Host(number)
        self.root = directory / self.name
        run("cp", "--archive", debian, self.root)
        run("cp", package, self.root / "root/chainfire.deb")
        (group / self.name).mkdir()
        nspawn = [
            "systemd-nspawn", "--boot", "--register=no", "--keep-unit", "--link-journal=no", "--console=pipe",
            "--resolv-conf=off", "--timezone=off", f"--directory={self.root}",
        ]  # fmt: skip
        command = self.host.command("sh", "-c", ENTER_GROUP, group / self.name, *nspawn)
        self.container = spawn(command, directory / f"{self.name}.log")
        self.container.wait_ready(lambda: self.shell("systemctl is-active multi-user.target"))

    def shell(self, script: str, stdin: str = "") -> str:
        """Run a script as root in the container, and return its output."""
        nspawn = run("pgrep", "--parent", self.container.process.pid).strip()
        init = run("pgrep", "--parent", nspawn, "--exact", "systemd").strip()
        clean = ("env", "--ignore-environment", "PATH=/usr/sbin:/usr/bin")
        return run("nsenter", "--all", "--target", init, *clean, "sh", "-ec", script, input=stdin).strip()

    def write(self, path: str, text: str, mode: str = "644") -> None:
        self.shell(f"mkdir -p $(dirname {path}); cat >{path}; chmod {mode} {path}", text)

    def show(self, name: str) -> str:
        return self.shell(f"systemctl show --value --property={name} chainfire")

    def journal(self) -> str:
        return self.shell("journalctl --output=cat --unit=chainfire")

    def wait_logged(self, text: str) -> None:
        wait_for(f"'{text}' in the journal of {self.name}", lambda: text in self.journal())

    def wait_status(self, text: str) -> None:
        wait_for(f"the status '{text}' on {self.name}", lambda: text in self.show("StatusText"))

    def client(self, arguments: str) -> str:
        return self.shell(f"chainfire --credentials /etc/chainfire/root-credentials.toml {arguments}")

    def purge(self) -> None:
        self.shell("""
            systemctl stop chainfire || true
            systemctl reset-failed
            rm -rf /etc/systemd/system/chainfire.service.d
            dpkg --purge chainfire
            rm -rf /etc/chainfire
            userdel chainfire || true
            journalctl --rotate --vacuum-time=1us
        """)
