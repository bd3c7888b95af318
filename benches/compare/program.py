"""What the programs that measure have in common: numbers on the command line, binaries, a directory
for the data, and what to say about the machine."""

import contextlib
import datetime
import os
import pathlib
import platform
import shutil
import signal
import subprocess
import sys
import tempfile

from benches.compare.measure import say
from benches.compare.servers import CompareError

ROOT = pathlib.Path(__file__).resolve().parent.parent.parent


def number_list(text):
    return [positive(part) for part in text.split(",")]


def positive(text):
    number = int(text)
    if number < 1:
        raise ValueError(text)
    return number


def build(directory, profile="release"):
    """Builds the binaries of a package; next to nothing to do when they are there."""
    package = ["--package", "chainfire"] if (directory / "tests/features").exists() else []
    subprocess.run(
        ["cargo", "build", "--profile", profile, "--locked", *package,
         "--manifest-path", directory / "Cargo.toml", "--target-dir", directory / "target"],
        check=True, stdout=sys.stderr)
    return directory / "target" / profile


def chainfire_binary(profile="release"):
    """The one that CHAINFIRE names, or a new one from this checkout."""
    binary = os.environ.get("CHAINFIRE") or str(build(ROOT, profile) / "chainfire")
    if shutil.which(binary) is None:
        raise CompareError(f"{binary} is no binary; mend or unset CHAINFIRE")
    return binary


def first_line(*command):
    output = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    return output.splitlines()[0].strip()


def filesystem(directory):
    """The type of the file system a directory is on."""
    path, best = os.path.realpath(directory), ("", "unknown")
    with open("/proc/self/mounts", encoding="utf-8") as mounts:
        for line in mounts:
            _, point, kind, *_ = line.split()
            if os.path.commonpath([path, point]) == point and len(point) >= len(best[0]):
                best = (point, kind)
    return best[1]


def machine(directory):
    """What the figures of this machine hold for, with the data in this directory."""
    kind = filesystem(directory)
    if kind in ("tmpfs", "ramfs"):
        say(f"{directory} is in memory ({kind}): syncs cost nothing there; give --dir")
    return {
        "date": datetime.date.today().isoformat(),
        "processors": len(os.sched_getaffinity(0)),
        "SHA instructions": not {"sha_ni", "sha2"}.isdisjoint(
            pathlib.Path("/proc/cpuinfo").read_text(encoding="utf-8").split()),
        "kernel": platform.release(),
        "file system": kind,
    }


def on_stop_signals(handler):
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, handler)


def stop(number, _frame):
    """The first signal unwinds everything; a second one does not disturb the cleaning up."""
    on_stop_signals(signal.SIG_IGN)
    raise SystemExit(128 + number)


@contextlib.contextmanager
def temporary_directory(parent, prefix):
    """A directory that is gone afterwards, when a signal ends the program, too."""
    on_stop_signals(stop)
    parent.mkdir(parents=True, exist_ok=True)
    directory = tempfile.mkdtemp(prefix=prefix, dir=parent)
    try:
        yield directory
    finally:
        on_stop_signals(signal.SIG_IGN)
        shutil.rmtree(directory, ignore_errors=True)
