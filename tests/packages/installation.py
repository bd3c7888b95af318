# needs: buildah etcd helm pgrep readelf
"""The checks of tests/packages/release. The arguments are the release and the root of a Debian system."""

import json
import re
import shutil
import sys
from pathlib import Path

from tests.harness import ROOT, sandbox
from tests.harness.checks import CheckError, expect, expect_equal
from tests.harness.container import Container, Image, image_of_program
from tests.harness.network import Host
from tests.harness.process import run, spawn
from tests.harness.waiting import wait_for

ARCHITECTURE = run("dpkg", "--print-architecture").strip()
MACHINES = {"amd64": "X86-64", "arm64": "AArch64"}
URL = "http://127.0.0.1:8000"
HOME = "/home/a user"
# The script is killed when it first calls cp.
KILLED_INSTALLATION = "! sh -c 'cp() { kill -KILL $$; }; . /release/install.sh' sh --from /release"


def from_manual(start: str) -> str:
    """The line of the installation page that starts so."""
    page = (ROOT / "docs/operations/install.md").read_text()
    return re.findall(rf"^(?:\$ )?({re.escape(start)}.*)", page, re.MULTILINE)[0]


def only(directory: Path, pattern: str) -> Path:
    (path,) = directory.glob(pattern)
    return path


def load_image(archive: Path, directory: Path) -> tuple[Image, str]:
    """Return the image and the architecture that it declares."""
    buildah = ["buildah", "--storage-driver=vfs", f"--root={directory}/graph", f"--runroot={directory}/run"]
    name = run(*buildah, "from", "--quiet", "--name", archive.name, f"oci-archive:{archive}").strip()
    described = json.loads(run(*buildah, "inspect", name))["OCIv1"]
    root = Path(run(*buildah, "mount", name).strip())
    return Image(root, {"WorkingDir": "/", **described["config"]}), described["architecture"]


def contents(release: Path, directory: Path) -> dict[str, Image]:
    """Return this machine's images by their names."""
    listed = run("env", "--chdir", release, "sha256sum", "--check", "SHA256SUMS").replace(": OK", "").split()
    expect_equal({*listed, "SHA256SUMS"}, {file.name for file in release.iterdir()}, "files with a checksum")
    components = {entry["name"] for entry in json.loads(only(release, "*.cdx.json").read_text())["components"]}
    expect("openraft" in components and "proptest" not in components, "the SBOM is not that of the binary")
    images = {}
    for archive in release.glob("*.oci.tar"):
        image, architecture = load_image(archive, directory)
        expect(f"-{architecture}." in archive.name, f"{archive.name} declares {architecture}")
        for file in [*image.root.rglob("bin/*"), *image.root.rglob("*.so.*")]:
            expect(MACHINES[architecture] in run("readelf", "-h", file), f"{file.name} is not for {architecture}")
        authorities = (image.root / "etc/ssl/certs/ca-certificates.crt").read_text()
        expect(authorities.count("BEGIN CERTIFICATE") > 50, f"{archive.name} lacks the public CA certificates")
        expect((image.root / "usr/share/doc/chainfire/faults.md").is_file(), f"{archive.name} lacks the manual")
        if architecture == ARCHITECTURE:
            images[re.split(r"-\d", archive.name)[0]] = image
    print("ok     checksums, the SBOM and the contents of the images")
    return images


def packaged_chart(release: Path) -> None:
    """tests/helm installs the chart of the checkout, so the package must render the same objects."""
    values = "--set=image.repository=chainfire,prometheusRule.enabled=true,serviceMonitor.enabled=true"
    packaged, tested = (
        run("helm", "template", "db", chart, values)
        for chart in (only(release, "*-chart-*.tgz"), ROOT / "deploy/chart")
    )
    expect("kind: StatefulSet" in packaged, "the packaged chart has no StatefulSet")
    expect_equal(packaged, tested, "the objects of the packaged chart")
    print("ok     the packaged chart renders the same objects as its source")


def serves(container: Container, *client: str) -> None:
    container.server.wait_logged("ready node=")
    container.execute(*client, "put", "greeting", "hello")
    expect_equal(container.execute(*client, "get", "--value-only", "greeting"), "hello", "the value")


def install_script(release: Path, debian: Path, directory: Path) -> None:
    host, served = Host(10), directory / "served"
    served.mkdir()
    archive = only(release, f"*-{ARCHITECTURE}.tar.gz")
    for file in (archive, release / "SHA256SUMS", release / "install.sh"):
        shutil.copy(file, served)
    web = host.command(sys.executable, "-um", "http.server", "--bind", "127.0.0.1", "--directory", served)
    spawn(web, directory / "web.log").wait_logged("Serving HTTP")
    variables = [f"PATH={HOME}/.local/bin:/usr/bin:/bin", f"HOME={HOME}", f"RELEASE={URL}"]
    image = Image(debian, {"Env": variables, "User": "1000:1000", "WorkingDir": HOME})
    user = Container(image, host, directory / "user.log")
    home = user.root / HOME.lstrip("/")
    run("install", "-d", "-o", 1000, home)
    user.mount(served, "/release")
    user.execute("sh", "-c", "! command -v cc && ! command -v cargo")

    user.execute("sh", "-c", from_manual('curl -fsSL "$RELEASE/install.sh"'))
    for path in ("man/man1/chainfire-put.1", "bash-completion/completions/chainfire", "doc/chainfire/settings.md"):
        expect((home / ".local/share" / path).is_file(), f"{path} is not installed")
    user.start(["chainfire", "serve"])
    serves(user, "chainfire")
    # With wget, over the binary of a running node. Then from a directory, with no program for downloads.
    (user.root / "usr/bin/curl").unlink()
    user.execute("sh", "-c", KILLED_INSTALLATION)
    expect(list(home.glob(".local/bin/.*")), "the installation was not killed halfway")
    user.execute("sh", "/release/install.sh", "--from", f"{URL}/")
    expect_equal([file.name for file in (home / ".local/bin").iterdir()], ["chainfire"], "the files in bin")
    serves(user, "chainfire")
    user.terminate()
    expect_refusal(user, "cannot get", f"--from={URL}/missing")
    (user.root / "usr/bin/wget").unlink()
    # As Windows writes checksums.
    run("sed", "-i", r"s/  / */; s/$/\r/", served / "SHA256SUMS")
    output = user.execute("sh", "-c", "umask 077; sh /release/install.sh --from /release --prefix other/")
    expect(f"as {HOME}/other/bin/chainfire" in output, f"wrong path in: {output}")
    user.execute("other/bin/chainfire", "--version")
    expect_equal(user.execute("find", "other", "!", "-perm", "-o=r"), "", "files that other users cannot read")
    user.execute("chmod", "-w", "other/share/man/man1")
    expect_refusal(user, "the binary was not installed", "--prefix=other")
    user.execute("sh", "-c", "chmod -R u+w other && rm other/bin/chainfire && mkdir other/bin/chainfire")
    expect_refusal(user, "cannot replace", "--prefix=other")

    expect_refusal(user, "needs curl or wget", f"--from={URL}")
    expect_refusal(user, "cannot write to /usr/local", "--prefix=/usr/local")
    expect_refusal(user, "did not expand the ~", "--prefix=~/x")
    expect_refusal(user, "needs a value", "--prefix")
    expect_refusal(user, "no binary for Linux", wrapper=["linux32"])
    # The archive still unpacks, so only the checksum can find this.
    run("truncate", "--size=+1", served / archive.name)
    expect_refusal(user, "does not match its checksum")
    # With a matching checksum, tar stops halfway, as it does on a full disk.
    run("truncate", f"--size={archive.stat().st_size // 2}", served / archive.name)
    (served / "SHA256SUMS").write_text(run("env", "--chdir", served, "sha256sum", archive.name))
    expect_refusal(user, "cannot unpack")
    (served / "SHA256SUMS").write_text("<html>Sign in to this network</html>\n")
    expect_refusal(user, "lists no archive")
    print("ok     the install script without root; a refused installation changes nothing")


def expect_refusal(user: Container, reason: str, *arguments: str, wrapper=()) -> None:
    listing = ("find", ".", "-type", "f", "!", "-path", "./other/share/*", "-printf", "%p %i %T@\n")
    before = user.execute(*listing)
    command = [*wrapper, "sh", "/release/install.sh", "--from=/release", *arguments]
    output = user.execute("sh", "-c", '! "$@" 2>&1', "sh", *command)
    expect(reason in output, f"expected '{reason}' in: {output}")
    expect_equal(user.execute(*listing), before, "the installed files")


def debian_package(release: Path, debian: Path, directory: Path) -> None:
    variables = ["PATH=/usr/sbin:/usr/bin:/sbin:/bin", "CREDENTIALS_DIRECTORY=/etc/chainfire"]
    image = Image(debian, {"Env": variables, "User": "0:0", "WorkingDir": "/release"})
    machine = Container(image, Host(11), directory / "package.log")
    machine.mount(release, "/release", read_only=True)
    machine.execute(*from_manual("sudo apt install").replace("amd64", ARCHITECTURE).split()[1:])
    command = machine.execute("sed", "-n", "s/^ExecStart=/exec /p", "/usr/lib/systemd/system/chainfire.service")
    machine.start(["sh", "-c", command])
    serves(machine, "chainfire", "--credentials", "/etc/chainfire/root-credentials.toml")
    machine.terminate()
    print("ok     the Debian package, with the command of its unit")


def default_image(image: Image, directory: Path) -> None:
    """A new volume takes its owner from the image, so the node must be able to write to the image's /data."""
    container = Container(image, Host(12), directory / "image.log")
    container.start()
    serves(container, "chainfire", "--credentials", "/data/root-credentials.toml")
    container.terminate()
    print("ok     the image, with its default command and user")


def takeover(image: Image, directory: Path) -> None:
    host = Host(13)
    old = Container(image_of_program("etcd", directory), host, directory / "etcd.log")
    new = Container(image, host, directory / "takeover.log")

    def etcdctl(*arguments: object) -> str:
        return new.execute("etcdctl", "--command-timeout=60s", *arguments)

    def start(container: Container) -> None:
        container.mount(directory / "member", "/etcd-data")
        container.start(["etcd", "--data-dir", "/etcd-data"])
        container.server.wait_logged("ready to serve client requests")
        wait_for("a read", lambda: etcdctl("get", "key", "--write-out=json"))

    def pairs() -> list:
        return json.loads(etcdctl("get", "--prefix", "key", "--write-out=json"))["kvs"]

    start(old)
    for number in range(5):
        etcdctl("put", f"key{number % 3}", number)
    written = pairs()
    old.terminate()
    start(new)
    expect_equal(pairs(), written, "the keys and their revisions after the takeover")
    expect_equal(json.loads(etcdctl("put", "next", "", "--write-out=json"))["header"]["revision"], 7, "the revision")
    new.execute("etcdutl", "version")
    new.terminate()
    print("ok     the etcd-compatible image takes over a single etcd")


def main() -> None:
    if not sandbox.is_entered():
        sys.exit(sandbox.run_inside("etcd", keep=False))
    release, debian = map(Path, sys.argv[1:])
    directory = sandbox.prepare()
    images = contents(release, directory)
    packaged_chart(release)
    takeover(images["chainfire-etcd"], directory)
    install_script(release, debian, directory)
    debian_package(release, debian, directory)
    default_image(images["chainfire"], directory)


if __name__ == "__main__":
    try:
        main()
    except CheckError as failure:
        sys.exit(f"FAILED {failure}")
