"""Tools that a script needs only with some options. `.ci/lib/tools.sh` pins and installs them."""

import os
import subprocess

from tests.harness import ROOT
from tests.harness.checks import expect


def need(*tools: str) -> None:
    """Install the programs that are not on PATH, and put them there."""
    script = '. "$0" && need_missing "$@" && printf %s "$PATH"'
    command = ["bash", "-c", script, str(ROOT / ".ci/lib/tools.sh"), *tools]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    expect(done.returncode == 0, f"cannot install {', '.join(tools)}")
    os.environ["PATH"] = done.stdout
