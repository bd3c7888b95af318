"""A driver is a process around one real client. It reads a command from each line, and prints one line for it.

    connect [USER PASSWORD]   replaces the client, and prints "ok"
    put KEY BYTES             prints "ok"
    get KEY                   prints the length of the value
    delete PREFIX             prints what the client returns, usually the number of keys
    watch PREFIX REVISION     prints "ok"
    events COUNT              reads from the last watch, and prints the number of distinct keys and the bytes of the values
    renew LEASE               prints the TTL

A command that fails prints the error as the client reports it. A driver exits when its input ends.
"""

import os
import select
import signal
import subprocess

from tests.harness import ROOT
from tests.harness.checks import expect
from tests.harness.process import environment
from tests.harness.waiting import TIMEOUT_S

PYTHON = "python3 -m tests.etcd.sizes.clients"
# The tool and the command of each client.
DRIVERS = {
    "etcdctl": ("etcdctl-3.5", f"{PYTHON} Etcdctl"),
    "etcdctl34": ("etcdctl-3.4", f"{PYTHON} Etcdctl"),
    "etcd3": ("python-etcd3", f"{PYTHON} Etcd3"),
    "etcd3gw": ("etcd3gw", f"{PYTHON} Etcd3gw"),
    "patroni": ("patroni", f"{PYTHON} Patroni"),
    "node": ("node-etcd3", "node tests/etcd/sizes/node_etcd3.js"),
    "rust": ("kit-etcd-client", "sizes-driver"),
}


class Driver:
    def __init__(self, name, variables):
        tool, command = DRIVERS[name]
        install = f'. .ci/lib/tools.sh && need {tool} && echo "$PATH" && echo "$PYTHONPATH" && echo "$NODE_PATH"'
        paths = subprocess.check_output(["bash", "-c", install], cwd=ROOT, text=True).splitlines()
        variables = environment() | variables | dict(zip(("PATH", "PYTHONPATH", "NODE_PATH"), paths, strict=True))
        self.name = name
        self.process = subprocess.Popen(
            command.split(), cwd=ROOT, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, process_group=0
        )

    def __enter__(self):
        return self

    def __exit__(self, *_):
        with self.process:
            os.killpg(self.process.pid, signal.SIGKILL)

    def send(self, command):
        print(command, file=self.process.stdin, flush=True)

    def receive(self):
        expect(select.select([self.process.stdout], [], [], TIMEOUT_S)[0], f"{self.name} does not respond")
        line = self.process.stdout.readline()
        expect(line, f"{self.name} has exited")
        return line.strip()
