"""The bad days: a restore of a snapshot, a restore by time, the loss of all data, and the way back to etcd."""

import datetime
import os
import re
import shutil
import signal

from tests.harness.checks import expect, expect_equal
from tests.harness.process import run
from tests.harness.waiting import wait_for
from tests.kubernetes.control_plane.stacked import CONFIG_MAPS
from tests.takeover.members import commands_for
from tests.takeover.stacked.adoption import wait_until_restorable
from tests.takeover.stacked.guide import filled_in
from tests.takeover.stacked.machine import Machine
from tests.takeover.stacked.observe import holders
from tests.takeover.stacked.registry import ETCD_REPOSITORY
from tests.takeover.stacked.site import Site

ARCHIVE_RESTORE = "2b. Or restore a point in time"
EXAMPLE_TIME = "2026-03-01T13:58:00Z"


def stop_control_plane(site: Site) -> str:
    """Return the definition of the list of members."""
    stop, members = site.guide.section("1. Stop the control plane")
    entries = [machine.shell(stop).strip() for machine in site.machines]
    expect_equal(members.strip(), f"members={','.join(entries)}", "the list of members")
    return members


def start_control_plane(site: Site, event: str, used_revision: int) -> None:
    """Every host has the earlier writes, lacks the mistake, and continues above the revisions that were used."""
    (start,) = site.guide.section("3. Start the control plane")
    for machine in site.machines:
        machine.shell(start)
    site.verify(event)
    for machine in site.machines:
        expect_equal(machine.api().status_of("GET", f"{CONFIG_MAPS}/mistake"), 404, f"a later write on {machine.name}")
    revision = write(site.machines[0], f"after-{used_revision}")
    expect(used_revision < revision < 2**53, f"revision {revision} follows {used_revision}")
    holders(site.machines[0])


def write(machine: Machine, name: str) -> int:
    """Create a ConfigMap, and return its revision."""
    return int(machine.api().create(CONFIG_MAPS, name)["metadata"]["resourceVersion"])


def computed_bump(machine: Machine, commands: str) -> str:
    """Return the definition that the commands print."""
    printed = machine.shell(commands)
    definition = re.search(r"^bump=\d+\n", printed, re.MULTILINE)
    expect(definition, printed)
    return definition[0]


def restore_snapshot(site: Site) -> None:
    (save,) = site.guide.section("Restore")
    compute_bump, restore = site.guide.section("2a. Restore a snapshot")
    first = site.machines[0]
    with site.under_writes():
        first.shell(save)
        mistake = write(first, "mistake")
    members = stop_control_plane(site)
    site.copy_to_all(first, "var/backups/etcd/snapshot.db")
    bump = computed_bump(first, compute_bump)
    for machine in site.machines:
        machine.shell(members + bump + restore)
    start_control_plane(site, "a restore by etcdutl", mistake)


def archived_ranges(site: Site) -> dict[str, list[range]]:
    """The restorable revisions in each directory of the archive."""
    list_archive, *_ = site.guide.section(ARCHIVE_RESTORE)
    listed = re.findall(r"^s3://\S+/(\w+)\n((?:  .*\n)+)", site.machines[0].shell(list_archive), re.MULTILINE)
    return {
        name: [range(int(start), int(end) + 1) for start, end in re.findall(r"revision (\d+) at \S+ to revision (\d+)", text)]
        for name, text in listed
    }


def directory_with(site: Site, revision: int) -> str | None:
    """The first directory from which this revision can be restored."""
    for name, ranges in archived_ranges(site).items():
        if any(revision in revisions for revisions in ranges):
            return name
    return None


def restore_archive(site: Site, members: str, values: dict[str, str]) -> None:
    _, point, compute_bump, restore = site.guide.section(ARCHIVE_RESTORE)
    point = filled_in(point, values)
    bump = computed_bump(site.machines[0], point + compute_bump)
    printed = [machine.shell(members + point + bump + restore) for machine in site.machines]
    cluster_ids = {re.search(r"cluster ([0-9a-f]{16,})", text)[1] for text in printed}
    expect_equal(len(cluster_ids), 1, "cluster IDs")


def restore_time(site: Site) -> None:
    first = site.machines[0]
    with site.under_writes():
        wait_until_restorable(site)
        write(first, "last-good-write")
        moment = datetime.datetime.now(datetime.UTC).replace(microsecond=0) + datetime.timedelta(seconds=1)
        wait_for("that second to pass", lambda: datetime.datetime.now(datetime.UTC) > moment + datetime.timedelta(seconds=1))
        mistake = write(first, "mistake")
        directory = wait_for("the archive to have the mistake", lambda: directory_with(site, mistake), interval_s=2)
    members = stop_control_plane(site)
    restore_archive(site, members, {"DIRECTORY": directory, EXAMPLE_TIME: f"{moment:%Y-%m-%dT%H:%M:%SZ}"})
    start_control_plane(site, "a restore by time", mistake)
    first.api().get(f"{CONFIG_MAPS}/last-good-write")


def destroy_data(site: Site) -> None:
    """Kill every member without a last upload, and empty its data directory. Its kubelet then starts it again."""
    pods = [machine.kubelet.pods["etcd"] for machine in site.machines]
    processes = [int(run("pgrep", "--parent", pod.container.server.process.pid)) for pod in pods]
    for process in processes:
        os.kill(process, signal.SIGSTOP)
    for machine in site.machines:
        run("find", machine.root / "var/lib/etcd", "-mindepth", "1", "-delete")
    for process in processes:
        os.kill(process, signal.SIGKILL)


def bootstraps_alone(machine: Machine) -> bool:
    """The manifest of the host of `kubeadm init` lists no other member."""
    return "," not in machine.shell("flag initial-cluster")


def objects_of(machine: Machine) -> dict[str, dict]:
    """The objects that no controller changes, with their versions and contents."""
    lists = (machine.api().get(f"/api/v1/{kind}")["items"] for kind in ("configmaps", "secrets", "serviceaccounts"))
    return {item["metadata"]["uid"]: item for items in lists for item in items}


def lose_all_data(site: Site) -> None:
    """The hosts lose all that Chainfire and the guide have put there. The operator has the bucket and one file."""
    first = site.machines[0]
    with site.under_writes():
        wait_until_restorable(site)
    objects = objects_of(first)
    last = write(first, "last-write")
    directory = wait_for("the archive to have the last write", lambda: directory_with(site, last), interval_s=2)
    directories = len(archived_ranges(site))
    destroy_data(site)
    if any(map(bootstraps_alone, site.machines)):
        wait_for("the archive of an empty cluster", lambda: len(archived_ranges(site)) > directories, interval_s=2)

    members = stop_control_plane(site)
    for machine in site.machines:
        for path in (machine.root / "var/backups/etcd", *machine.root.glob("var/lib/etcd-old.*")):
            shutil.rmtree(path)
        for name in ("cluster-key.toml", "s3-credentials"):
            (machine.pki / "etcd" / name).unlink()
        # The operator pastes the definitions into a new shell.
        machine.shell("")
        site.install_keys(machine)
    restore_archive(site, members, {"DIRECTORY": directory, f" --to-time {EXAMPLE_TIME}": ""})
    start_control_plane(site, "the loss of all data directories", last)
    for machine in site.machines:
        restored = objects_of(machine)
        expect_equal({uid: restored.get(uid) for uid in objects}, objects, f"the objects on {machine.name}")
        machine.api().get(f"{CONFIG_MAPS}/last-write")
    wait_until_restorable(site)
    print(f"       {len(objects)} objects are unchanged, and the restored cluster archives again")


def go_back(site: Site) -> None:
    edit, pull, save, stop, start = site.guide.section("Go back to etcd")
    first = site.machines[0]
    with site.under_writes() as workload:
        first.edit_cluster_configuration(edit, {"imageRepository": None, "imageTag": None, "extraEnvs": None})
        for machine in site.machines:
            machine.shell(pull)
            # The operator's shell keeps the variable.
            machine.definitions += pull
        first.shell(f"{save.strip()} >printed")
        # The snapshot has no history, so etcd refuses a watch from an earlier revision.
        workload.list_again()
        printed = (first.root / "root/printed").read_text()
        site.copy_to_all(first, "var/lib/etcd/for-etcd.db")
        for machine in site.machines:
            machine.shell("\n".join([stop, commands_for(machine.name, printed), start]))
    # etcd lists a restored member without its name until that member has started.
    wait_for("every etcd", lambda: all(member.get("name") for machine in site.machines for member in machine.members()))
    site.cluster.verify(f"the way back, with a pause of {workload.pause_s():.1f} s")
    for machine in site.machines:
        image = machine.kubelet.pods["etcd"].image
        expect(image.startswith(ETCD_REPOSITORY), f"{machine.name} runs {image}")
    holders(first)
