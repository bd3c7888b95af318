# shellcheck shell=bash
# Installs tools on demand. System tools come from Debian. The others are pinned here, and each
# version has its own directory in a cache outside the checkout.

cache="${CHAINFIRE_CI_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/chainfire-ci}"
cache="$(realpath -m "$cache")"

# need TOOL...: installs the tools that are missing and puts them on PATH.
need() {
    local tool
    for tool in "$@"; do
        case "$tool" in
        cargo-deb) cached from_cargo "$tool" 3.8.0 ;;
        cargo-deny) cached from_conda_or_cargo "$tool" 0.19.0 ;;
        cargo-sbom) cached from_cargo "$tool" 0.10.0 ;;
        coredns) cached from_conda "$tool" 1.8.4 ;;
        etcd) cached from_debian_suite etcd-server trixie ;;
        etcdctl) cached from_debian_suite etcd-client trixie ;;
        etcd-3.4) cached from_debian_suite etcd-server bookworm ;;
        grpcio) cached from_pypi_library "$tool" 1.86.1; export PYTHONPATH="$cache/$tool-1.86.1${PYTHONPATH:+:$PYTHONPATH}" ;;
        helm) cached from_conda kubernetes-helm 4.2.0 ;;
        kubectl) cached from_conda kubernetes-client 1.34.3 ;;
        kubernetes) cached from_conda_kubernetes "$tool" 1.34.3 ;;
        kubernetes-validate) cached from_pypi "$tool" 1.37.0 ;;
        mdbook) cached from_conda_or_cargo "$tool" 0.5.2 ;;
        mypy) cached from_pypi "$tool" 2.5.0 ;;
        oxlint) need node; cached from_npm "$tool" 1.99.0 ;;
        pyyaml) cached from_pypi_library "$tool" 6.0.2; export PYTHONPATH="$cache/$tool-6.0.2${PYTHONPATH:+:$PYTHONPATH}" ;;
        seaweedfs) cached from_conda "$tool" 4.18 ;;
        ruff) cached from_pypi "$tool" 0.17.8 ;;
        vault) cached from_conda "$tool" 2.0.1 ;;
        # The pinned version is that of Debian 12.
        shellcheck) if has micromamba; then cached from_conda "$tool" 0.9.0; else has "$tool" || from_debian "$tool"; fi ;;
        buildah | chromium | curl | git | openssl) has "$tool" || from_debian "$tool" ;;
        cc | c++ | dpkg-shlibdeps) has "$tool" || from_debian build-essential ;;
        dig) has dig || from_debian bind9-dnsutils ;;
        ip) has ip || from_debian iproute2 ;;
        nsenter | unshare) has "$tool" || from_debian util-linux ;;
        node) need_node ;;
        pgrep) has pgrep || from_debian procps ;;
        postgresql) compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || from_debian postgresql ;;
        prometheus | promtool) has "$tool" || from_debian prometheus ;;
        python) python3 -c 'import ensurepip, pip, venv' 2>/dev/null || from_debian python3-venv python3-pip ;;
        clippy) cargo clippy --version || rustup component add clippy ;;
        rustfmt) cargo fmt --version || rustup component add rustfmt ;;
        *) fail "unknown tool $tool; add it to .ci/lib/tools.sh" ;;
        esac >&2
    done
}

has() {
    command -v "$1" >/dev/null
}

need_node() {
    local minimum=20.19
    has npm || from_debian nodejs npm
    if dpkg --compare-versions "$(node --print process.versions.node)" lt "$minimum"; then
        has micromamba || fail "Node.js $(node --version) is too old; install $minimum or later, or micromamba"
        cached from_conda nodejs 22.22.3
    fi
}

# from_debian PACKAGE...
from_debian() {
    as_root apt-get update -qq
    as_root env DEBIAN_FRONTEND=noninteractive \
        apt-get install -qq -y --no-install-recommends -o DPkg::Lock::Timeout=600 "$@"
}

# cached INSTALLER NAME VERSION: calls INSTALLER NAME VERSION PREFIX once, and puts PREFIX/bin on PATH.
# An interrupted installation is repeated from the start.
cached() {
    local prefix="$cache/$2-$3"
    mkdir -p "$cache"
    {
        flock 9
        if [ ! -e "$prefix/.installed" ]; then
            echo "installing $2 $3"
            rm -rf "$prefix"
            "$@" "$prefix"
            touch "$prefix/.installed"
        fi
    } 9>"$prefix.lock"
    PATH="$prefix/bin:$PATH"
}

from_pypi() {
    need python
    python3 -m venv "$3/venv"
    # Without -I, pip leaves out the dependencies that it finds on PYTHONPATH.
    "$3/venv/bin/python" -I -m pip install --quiet --disable-pip-version-check "$1==$2"
    # Only the tool goes on PATH, not the interpreter of its environment.
    mkdir "$3/bin"
    ln -s "../venv/bin/$1" "$3/bin/"
}

from_pypi_library() {
    need python
    python3 -m pip install --quiet --disable-pip-version-check --root-user-action=ignore --target "$3" "$1==$2"
}

from_npm() {
    npm install --global --prefix "$3" --no-audit --no-fund --ignore-scripts "$1@$2"
}

from_conda() {
    has micromamba || fail "$1 $2 is installed from conda-forge; put micromamba on PATH and run the step again"
    micromamba create --quiet --yes --prefix "$3" --override-channels --channel conda-forge "$1==$2"
}

from_conda_kubernetes() {
    has micromamba || fail "Kubernetes $2 is installed from conda-forge; put micromamba on PATH and run the step again"
    micromamba create --quiet --yes --prefix "$3" --override-channels --channel conda-forge \
        "kubernetes-server==$2" "kubernetes-node==$2"
}

# from_debian_suite PACKAGE SUITE PREFIX: unpacks the package without installing it.
from_debian_suite() {
    # In its own shell, because that file also defines a function named need.
    CACHE="$3" bash -c '. tests/etcd/lib/install.sh && debs root "$2" "$1"' bash "$1" "$2"
    ln -s root/usr/bin "$3/bin"
}

# An unoptimised tool compiles sooner and is fast enough.
from_cargo() {
    need cc
    CARGO_PROFILE_DEV_DEBUG=0 cargo install --locked --debug --target-dir "${scratch:?}/tools" --root "$3" "$1@$2"
}

from_conda_or_cargo() {
    if has micromamba && from_conda "$@"; then return; fi
    from_cargo "$@"
}
