"""The steps of a cure. Each is taken from the runbook's section for the alert, and fails if that lacks it."""

import re
import shlex
from collections.abc import Callable

from tests.harness import ROOT
from tests.harness.checks import expect
from tests.incidents.shapes import Site

PAGE = (ROOT / "docs/operations/alerts.md").read_text()
# Gets the site and the section.
Step = Callable[[Site, str], None]


def section(alert: str) -> str:
    _, found, rest = PAGE.partition(f"### Chainfire{alert}\n")
    expect(found, f"the runbook has no section for {alert}")
    return " ".join(rest.partition("\n### ")[0].split())


def command(containing: str, on: str = "") -> Step:
    """Run the printed command that has these words. `on` names the machines for systemctl."""

    def step(site: Site, text: str) -> None:
        printed = {it for it in re.findall(r"`((?:chainfire|systemctl) [^`]*)`", text) if containing in it}
        expect(len(printed) == 1, f"the runbook has these commands with '{containing}': {printed}")
        match [site.placeholders.get(word, word) for word in shlex.split(printed.pop())]:
            case ["chainfire", *arguments]:
                site.cli(*arguments)
            case ["systemctl", verb, "chainfire"]:
                for name in on:
                    {"start": site[name].start, "stop": site[name].stop}[verb]()
            case words:
                expect(False, f"cannot run {words}")

    return step


def by_hand(words: str, action: Callable[[Site], object]) -> Step:
    """Do what the section asks for in these words."""

    def step(site: Site, text: str) -> None:
        expect(words in text, f"the runbook does not say '{words}': {text}")
        action(site)

    return step


def setting(name: str, value: object, on: str) -> Step:
    """Change a setting that the section names, and restart the members one at a time."""

    def change(site: Site) -> None:
        for member in on:
            site[member].settings[name] = value
            site[member].restart()

    return by_hand(f"`{name}`", change)
