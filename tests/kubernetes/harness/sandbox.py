"""Runs the scenario in network and PID namespaces of its own.

No packet leaves the network namespace, so fixed addresses and ports are safe. The scenario is
process 1 of the PID namespace: however it exits, the kernel kills everything that it started.
"""

import argparse
import os
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import launch

from harness import network
from harness.checks import CheckError, expect

DIRECTORY_VARIABLE = "KUBERNETES_TEST_DIRECTORY"
PROGRAMS = ("kubeadm", "etcdctl", "ip", "nsenter", "unshare")


def is_entered() -> bool:
    return DIRECTORY_VARIABLE in os.environ and os.getpid() == 1


def run_inside(*required: str, keep: bool) -> int:
    """Run this program again in new namespaces. Return its exit code."""
    missing = [program for program in (*required, *PROGRAMS) if not shutil.which(program)]
    expect(not missing, f"not found: {', '.join(missing)}; see tests/kubernetes/README.md")
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: sys.exit(1))
    directory = tempfile.mkdtemp(prefix="chainfire-kubernetes-")
    environment = {
        name: value
        for name, value in launch.environment().items()
        if not name.lower().endswith("_proxy")
    }
    environment[DIRECTORY_VARIABLE] = directory
    unshare = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]
    if os.geteuid() != 0:
        unshare.append("--map-root-user")
    try:
        return subprocess.call(
            [*unshare, sys.executable, *sys.argv],
            env=environment,
            preexec_fn=launch.die_with_parent,
        )
    finally:
        if keep:
            print(f"logs and data are in {directory}")
        else:
            shutil.rmtree(directory, ignore_errors=True)


def prepare() -> Path:
    """Set up the new namespaces. Return the directory for all files."""
    _, descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    network.create_bridge()
    return Path(os.environ[DIRECTORY_VARIABLE])


def main(description: str, test: Callable[[str, Path], None], *required: str) -> None:
    """The command line of a test that takes a binary and stops at its first failure."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("binary", type=os.path.abspath, help="the chainfire or etcd binary")
    parser.add_argument("--keep", action="store_true", help="keep the logs and the data")
    options = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True)
    try:
        if not is_entered():
            sys.exit(run_inside(options.binary, *required, keep=options.keep))
        test(options.binary, prepare())
    except CheckError as failure:
        sys.exit(f"FAILED {failure}")
