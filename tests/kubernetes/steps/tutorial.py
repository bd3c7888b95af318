"""The commands of docs/tutorials/kubernetes.md, as printed."""

import re

from tests.harness import ROOT
from tests.harness.checks import NotApplicableError, expect
from tests.harness.network import Host
from tests.harness.process import spawn
from tests.harness.waiting import TIMEOUT_S, wait_for
from tests.kubernetes.control_plane.scenario import Scenario

PAGE = ROOT / "docs/tutorials/kubernetes.md"


def tutorial(scenario: Scenario) -> str:
    """Every `sh` block succeeds in one shell, and prints the `text` block that follows it."""
    if not scenario.store.chainfire:
        raise NotApplicableError("requires --store chainfire")
    page = PAGE.read_text()
    commands, outputs = (
        re.findall(rf"^```{language}\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)
        for language in ("sh", "text")
    )
    expect(commands and outputs, f"{PAGE.name} has no commands or no output")
    directory = scenario.directory / "tutorial"
    (directory / "bin").mkdir(parents=True)
    (directory / "bin/chainfire").symlink_to(scenario.store.chainfire)
    # etcdctl's defaults of 2 and 5 seconds are too short for a busy machine.
    timeouts = f"export ETCDCTL_DIAL_TIMEOUT={TIMEOUT_S}s ETCDCTL_COMMAND_TIMEOUT={TIMEOUT_S}s"
    script = "\n".join(["set -e", 'PATH="$PWD/bin:$PATH"', timeouts, *commands])
    # In a PID namespace of its own, the shell takes its servers with it even if it fails.
    command = Host(100).command("unshare", "--pid", "--mount-proc", "--kill-child", "bash", "-c")
    shell = spawn([*command, script], directory / "tutorial.log")
    try:
        wait_for("the tutorial to finish", lambda: not shell.is_running(), 4 * TIMEOUT_S)
    finally:
        shell.stop()
        expect(shell.process.returncode == 0, f"the commands failed; {shell.log_tail()}")
    printed = shell.log.read_text(errors="replace")
    for output in outputs:
        expect(output in printed, f"the commands did not print {output!r}; {shell.log_tail()}")
    return f"{len(commands)} blocks of commands"
