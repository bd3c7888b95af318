"""The command line shows the stored objects as kubectl does."""

import json

from tests.harness.checks import NotApplicableError, expect, expect_equal
from tests.harness.process import run
from tests.kubernetes.control_plane import samples
from tests.kubernetes.control_plane.scenario import Scenario


def decoded(scenario: Scenario) -> str:
    """`get -o kubernetes` decodes every value, and agrees with `kubectl get -o json`."""
    store = scenario.store
    if not store.chainfire:
        raise NotApplicableError("requires --store chainfire")
    samples.create(scenario.api)
    served = served_objects(scenario)
    listing = json.loads(store.command("get", "/registry/", "--prefix", "-o", "json"))
    text = store.command(
        "get", "/registry/", "--prefix", "--rev", listing["revision"], "--value-only",
        "-o", "kubernetes",
    )  # fmt: skip
    samples.remove(scenario.api)
    # Only the last brace of an object is at the start of a line.
    shown = json.loads("[" + text.replace("\n}\n{", "\n},{") + "]")
    expect_equal(len(shown), len(listing["kvs"]), "decoded values")
    kinds = []
    for pair, item in zip(listing["kvs"], shown, strict=True):
        # The controllers may have changed the object, and some objects are not served at all.
        if expected := served.get((item["apiVersion"], item["kind"], pair["mod_revision"])):
            expect_equal(without_nulls(item), without_nulls(expected), item["kind"])
            kinds.append(item["kind"])
    missing = {"ConfigMap", "Secret", "Service", "Lease", "ClusterRole", "Sample"} - set(kinds)
    expect(not missing, f"not compared: {missing}")
    expect(len(kinds) > len(shown) / 2, f"compared only {len(kinds)} of {len(shown)} objects")
    return f"{len(kinds)} objects of {len(set(kinds))} kinds"


def served_objects(scenario: Scenario) -> dict[tuple[str, str, int], dict]:
    """Return all objects by API version, kind and revision. The revision is not in the value."""
    kubectl = ["kubectl", f"--kubeconfig={scenario.api.write_kubeconfig()}"]
    kubectl.append(f"--cache-dir={scenario.directory}/kubectl")
    resources = ",".join(run(*kubectl, "api-resources", "--verbs=watch", "-o", "name").split())
    listing = run(*kubectl, "get", resources, "-A", "-o", "json", "--show-managed-fields")
    return {
        (item["apiVersion"], item["kind"], int(item["metadata"].pop("resourceVersion"))): item
        for item in json.loads(listing)["items"]
    }


def without_nulls(value: object) -> object:
    """The API server sends null for some of the fields that are not stored."""
    if isinstance(value, dict):
        return {name: without_nulls(part) for name, part in value.items() if part is not None}
    return [without_nulls(part) for part in value] if isinstance(value, list) else value
