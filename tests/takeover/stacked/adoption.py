"""The first day: the check, the takeover, the archive and the tools."""

import re
import shutil

import yaml

from tests.archive import s3
from tests.harness.checks import expect, expect_equal
from tests.harness.waiting import wait_for
from tests.takeover.stacked.guide import filled_in
from tests.takeover.stacked.observe import CONTROLLERS, holders
from tests.takeover.stacked.site import KEYS, Site

S3_CREDENTIALS = {"EXAMPLE_ID": s3.KEY, "EXAMPLE_SECRET": s3.SECRET}


def check(site: Site) -> None:
    commands, result = site.guide.section("1. Check each host")
    with site.under_writes():
        for machine in site.machines:
            printed = machine.shell(commands)
            expect(result in printed, printed)
    site.cluster.verify("the check from the image")


def lead_on_last_host(site: Site) -> None:
    """Then the order that the check prints is the one that restarts the controllers."""
    *others, last = site.machines
    for machine in others:
        machine.shell(f"stop_pods {' '.join(CONTROLLERS)}")
    wait_for("new leaders", lambda: all(holder.startswith(last.name) for holder in holders(last)))
    for machine in others:
        machine.shell("start_pods")
        machine.wait_ready()


def take_over(site: Site) -> None:
    (show_leases,) = site.guide.section("2. Choose the order")
    (replace,) = site.guide.section("3. Replace the members")
    edit, fields = site.guide.section("4. Tell kubeadm")
    (clean_up,) = site.guide.section("5. Remove etcd's files")
    first = site.machines[0]
    lead_on_last_host(site)
    before = holders(first)
    leases = first.shell(show_leases)
    order = sorted(site.machines, key=lambda machine: f" {machine.name}_" not in leases)
    expect_equal([machine.name for machine in order], ["node3", "node1", "node2"], "the order")
    with site.under_writes(order) as workload:
        for machine in order:
            machine.shell(replace)
    expect_equal(holders(first), before, "the leaders of the controllers")
    first.edit_cluster_configuration(edit, yaml.safe_load(fields)["etcd"]["local"])
    for machine in site.machines:
        machine.shell(clean_up)
        expect(not (machine.root / "var/lib/etcd/member.etcd").exists(), f"{machine.name} still has etcd's files")
    # An operator who has lost track repeats the step.
    member = first.kubelet.pods["etcd"]
    first.shell(replace)
    site.verify(f"the takeover, with a pause of {workload.pause_s():.1f} s")
    expect(member.is_running(), "repeating the step has restarted the member")


def archive(site: Site) -> None:
    s3.start_server(site.directory)
    proxy = s3.Proxy()
    for machine in site.machines:
        proxy.serve_on(machine.host)
    (pack_keys,) = site.guide.section("1. Keep the keys")
    edit, fields, set_variables, rehearse = site.guide.section("3. Start the archive")
    endpoint = {"https://s3.example.com": proxy.url}
    local_etcd = yaml.safe_load(filled_in(fields, endpoint))["etcd"]["local"]
    site.variables = {entry["name"]: entry["value"] for entry in local_etcd["extraEnvs"]}
    first = site.machines[0]
    with site.under_writes():
        first.shell(filled_in(pack_keys, S3_CREDENTIALS))
        shutil.copy(first.root / KEYS, site.kept_keys)
        for machine in site.machines:
            site.install_keys(machine)
        first.edit_cluster_configuration(edit, local_etcd)
        for machine in site.machines:
            machine.shell(filled_in(set_variables, endpoint))
        wait_until_restorable(site)
        first.shell(rehearse)
    visible = first.shell("kubectl -n kube-system get configmaps,pods -o yaml")
    expect("s3-credentials" in visible and s3.SECRET not in visible, "the API server shows the bucket's secret")
    site.verify("the archive")


def wait_until_restorable(site: Site) -> None:
    def is_restorable() -> bool:
        return "the last restorable point" in site.machines[0].shell("in_member chainfire doctor")

    wait_for("a restorable point", is_restorable, interval_s=2)


def tools(site: Site) -> None:
    status_and_top, print_link = site.guide.section("Use the tools")
    machine = site.machines[1]
    with site.under_writes():
        printed = machine.shell(status_and_top)
    for text in ("kube-apiserver-etcd-client", "/registry/", *(member.name for member in site.machines)):
        expect(text in printed, f"status and top do not show {text}: {printed}")
    printed = machine.shell(print_link)
    link = re.search(r"http://127\.0\.0\.1:61225(/ui/)#key=", printed)
    expect(link, f"not the link that the guide forwards: {printed}")
    status, page = machine.host.get_local(61225, link[1])
    expect(status == 200 and "<html" in page, f"the console: status {status}: {page:.300}")
    site.verify("top and the console")
