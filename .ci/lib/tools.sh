# shellcheck shell=bash
# Installs tools on demand. System tools come from Debian. The others are pinned here, and each
# version has its own directory in a cache outside the checkout.
#
# Any Bash script may source this file, and several may install at once. Callers may test the result of
# `need`, which turns off `set -e`, so every installer returns its first failure itself.

cache="${CHAINFIRE_CI_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/chainfire-ci}"
cache="$(realpath -m "$cache")"
checkout="$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")"

# need TOOL...: installs the tools that are missing. Puts programs on PATH, and libraries on PYTHONPATH or NODE_PATH.
need() {
    local tool
    for tool in "$@"; do
        case "$tool" in
        actionlint) cached from_conda "$tool" 1.7.12 ;;
        aws4) node_library aws4@1.13.2 ;;
        botocore) python_library botocore==1.45.14 ;;
        cargo-deny) cached from_conda_or_cargo "$tool" 0.19.0 ;;
        coredns) cached from_conda "$tool" 1.8.4 ;;
        etcd) cached from_debian_suite etcd-server trixie ;;
        etcd-3.4) cached from_debian_suite etcd-server bookworm ;;
        # The newest 3.5, with which the references in tests/etcd were recorded.
        etcd-sid) cached from_debian_suite etcd-server sid ;;
        etcd3gw) python_library etcd3gw==2.8.0 ;;
        etcdctl | etcdctl-3.5) cached from_debian_suite etcd-client trixie ;;
        etcdctl-3.4) cached from_debian_suite etcd-client bookworm ;;
        go) cached from_conda go-nocgo 1.26.3 ;;
        go-etcd-client) go_library golang-etcd-server-dev sid ;;
        grpcio) python_library grpcio==1.86.1 ;;
        h2) python_library h2==4.4.1 ;;
        helm) cached from_conda kubernetes-helm 4.2.0 ;;
        kit-etcd-client) cached from_rust_client "$tool" "$(cat "$checkout"/tests/etcd/clients/rust/{Cargo.*,src/*} | digest)" ;;
        kubectl) cached from_conda kubernetes-client 1.34.3 ;;
        kubernetes) cached from_conda_kubernetes "$tool" 1.34.3 ;;
        # The releases from which the guide for kubeadm upgrades.
        kubernetes-1.33.4 | kubernetes-1.34.0) cached from_conda_kubernetes kubernetes "${tool#*-}" ;;
        kubernetes-validate) cached from_pypi "$tool" 1.37.0 ;;
        lychee) cached from_conda "$tool" 0.23.0 ;;
        mdbook) cached from_conda_or_cargo "$tool" 0.5.2 ;;
        mypy) cached from_pypi "$tool" 2.5.0 ;;
        node-etcd3) node_library etcd3@1.1.2 ;;
        oxlint) need node && cached from_npm "$tool" 1.101.0 ;;
        patroni) python_library 'patroni[etcd3]==4.1.6' 'psycopg[binary]==3.3.11' ;;
        python-etcd3) python_library etcd3==0.12.0 protobuf==3.20.3 tenacity==6.3.1 grpcio==1.86.1 ;;
        pyyaml) python_library pyyaml==6.0.5 ;;
        requests-aws4auth) python_library requests-aws4auth==1.4.0 requests==2.34.2 ;;
        ruff) cached from_pypi "$tool" 0.17.8 ;;
        seaweedfs) cached from_conda "$tool" 4.18 ;;
        smithy) node_library @smithy/signature-v4@5.9.0 @aws-crypto/sha256-js@6.0.1 ;;
        vault) cached from_conda "$tool" 2.0.1 ;;
        zig) cached from_conda "$tool" 0.13.0 ;;
        # The pinned version is that of Debian 12.
        shellcheck) if has micromamba; then cached from_conda "$tool" 0.9.0; else system_program "$tool" "$tool"; fi ;;
        buildah | chromium | curl | gh | git | iptables | mmdebstrap | mount | openssl | zstd) system_program "$tool" "$tool" ;;
        cc | c++ | readelf) system_program "$tool" build-essential ;;
        dig) system_program dig bind9-dnsutils ;;
        fsfreeze | nsenter | setpriv | unshare) system_program "$tool" util-linux ;;
        ip | tc) system_program "$tool" iproute2 ;;
        mkfs.ext4) system_program "$tool" e2fsprogs ;;
        node) need_node ;;
        perf) system_program perf linux-perf ;;
        pgrep) system_program pgrep procps ;;
        postgresql) system_file '/usr/lib/postgresql/*/bin/initdb' postgresql ;;
        prometheus | promtool) system_program "$tool" prometheus ;;
        protoc) system_program protoc protobuf-compiler && system_file /usr/include/google/protobuf libprotobuf-dev ;;
        python) python3 -c 'import ensurepip, pip, venv' 2>/dev/null || from_debian python3-venv python3-pip ;;
        qemu-user) system_program qemu-aarch64 qemu-user && system_file /usr/aarch64-linux-gnu/lib/libc.so.6 libc6-arm64-cross ;;
        systemd-nspawn) system_program "$tool" systemd-container ;;
        zookeeper) system_program java default-jre-headless && system_file /usr/share/java/zookeeper.jar zookeeper ;;
        clippy) cargo clippy --version || rustup component add clippy ;;
        rustfmt) cargo fmt --version || rustup component add rustfmt ;;
        # Only the compiler's own LLVM reads its raw profiles.
        llvm-profdata) rustup component add llvm-tools && PATH="$(rustc --print target-libdir)/../bin:$PATH" ;;
        rust-std-*) need_rust_target "${tool#rust-std-}" ;;
        *) cannot_install "$tool" "add it to .ci/lib/tools.sh" ;;
        esac >&2 || return
    done
}

# need_missing TOOL...: as need, but a program of that name on PATH is used in place of the pinned one.
need_missing() {
    local tool
    for tool in "$@"; do
        has "$tool" || need "$tool" || return
    done
}

has() {
    command -v "$1" >/dev/null
}

# with_tools_as_root [NAME=VALUE...] COMMAND...: root uses the tools that the caller has installed.
with_tools_as_root() {
    local command=(env "PATH=$PATH" "CHAINFIRE_CI_CACHE=$cache" "$@")
    if [ "$(id -u)" -eq 0 ]; then "${command[@]}"; else sudo "${command[@]}"; fi
}

# cannot_install TOOL ADVICE
cannot_install() {
    echo "ci: cannot install $1; $2" >&2
    return 1
}

digest() {
    sha256sum | cut -c 1-12
}

need_node() {
    local minimum=26
    if has node && has npm && dpkg --compare-versions "$(node --print process.versions.node)" ge "$minimum"; then return; fi
    has micromamba || cannot_install "Node.js $minimum" "install it or a later release, or micromamba" || return
    cached from_conda nodejs 26.10.0
}

# need_rust_target TARGET: the standard library for cross-compilation.
need_rust_target() {
    [ ! -d "$(rustc --print target-libdir --target "$1")" ] || return 0
    # rustup has no lock of its own.
    mkdir -p "$cache" && flock "$cache/rustup.lock" rustup target add "$1"
}

# system_program PROGRAM PACKAGE...
system_program() {
    { has "$1" && ! is_half_installed "${@:2}"; } || from_debian "${@:2}"
}

# system_file PATTERN PACKAGE...
system_file() {
    { compgen -G "$1" >/dev/null && ! is_half_installed "${@:2}"; } || from_debian "${@:2}"
}

# A package's files appear before its libraries and users do, while another script installs it.
is_half_installed() {
    # shellcheck disable=SC2016
    [[ $(dpkg-query --show --showformat '${db:Status-Status} ' "$@" 2>/dev/null) =~ half|unpacked ]]
}

# from_debian PACKAGE...
from_debian() {
    # `apt-get update` fails if another runs, so this machine's scripts take turns. Services that a package
    # starts must not inherit the lock.
    with_tools_as_root flock --close /var/lib/apt/lists sh -ec '
        apt-get update -qq
        DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends -o DPkg::Lock::Timeout=600 "$@"
    ' sh "$@"
}

# cached INSTALLER NAME VERSION [ARGUMENT...]: calls INSTALLER NAME VERSION PREFIX [ARGUMENT...] once, and puts
# PREFIX/bin on PATH. A failed or interrupted installation is repeated from the start.
cached() {
    local prefix="$cache/$2-$3"
    if [ ! -e "$prefix/.installed" ]; then
        mkdir -p "$cache"
        {
            flock 9
            if [ ! -e "$prefix/.installed" ]; then
                echo "installing $2 $3"
                rm -rf "$prefix"
                "$1" "$2" "$3" "$prefix" "${@:4}" 9>&- || cannot_install "$2 $3" "see above" || return
                touch "$prefix/.installed"
            fi
        } 9>"$prefix.lock"
    fi
    [ ! -d "$prefix/bin" ] || PATH="$prefix/bin:$PATH"
}

# python_library REQUIREMENT...
python_library() {
    local name="python-${1%%[[=]*}" version
    version="$(digest <<<"$*")"
    cached from_pypi_library "$name" "$version" "$@" &&
        export PYTHONPATH="$cache/$name-$version/lib${PYTHONPATH:+:$PYTHONPATH}"
}

# node_library PACKAGE@VERSION...
node_library() {
    local name="${1%@*}" version
    name="node-${name##*/}" version="$(digest <<<"$*")"
    need node && cached from_npm_library "$name" "$version" "$@" &&
        export NODE_PATH="$cache/$name-$version/node_modules${NODE_PATH:+:$NODE_PATH}"
}

# go_library PACKAGE SUITE: Debian's Go sources are no modules, so they are built in GOPATH mode.
# That mode would otherwise compile our code as Go 1.21.
go_library() {
    cached from_debian_go_sources "$1" "$2" &&
        export GO111MODULE=off CGO_ENABLED=0 GOCACHE="$cache/go-build" GOFLAGS=-gcflags=-lang=go1.26 \
            GOPATH="$cache/$1-$2/usr/share/gocode${GOPATH:+:$GOPATH}"
}

from_pypi() {
    # Without -I, pip leaves out the dependencies that it finds on PYTHONPATH.
    # Only the tool goes on PATH, not the interpreter of its environment.
    need python && python3 -m venv "$3/venv" &&
        "$3/venv/bin/python" -I -m pip install --quiet --disable-pip-version-check "$1==$2" &&
        mkdir "$3/bin" && ln -s "../venv/bin/$1" "$3/bin/"
}

from_pypi_library() {
    need python && python3 -m pip install --quiet --disable-pip-version-check --root-user-action=ignore \
        --no-warn-conflicts --target "$3/lib" "${@:4}"
}

from_npm() {
    npm install --global --prefix "$3" --no-audit --no-fund --ignore-scripts "$1@$2"
}

from_npm_library() {
    mkdir -p "$3" && npm install --silent --prefix "$3" --no-audit --no-fund --ignore-scripts "${@:4}"
}

from_conda() {
    create_conda_environment "$3" "$1==$2"
}

from_conda_kubernetes() {
    create_conda_environment "$3" "kubernetes-server==$2" "kubernetes-node==$2"
}

# create_conda_environment PREFIX PACKAGE...: one at a time, because all share micromamba's package cache.
create_conda_environment() {
    has micromamba || cannot_install "$2" "it comes from conda-forge, so put micromamba on PATH" || return
    system_file /etc/ssl/certs/ca-certificates.crt ca-certificates || return
    # With --quiet, it would not print why a download failed.
    local output
    output="$(flock "$cache/conda.lock" micromamba create --yes --override-channels --channel conda-forge --prefix "$@" 2>&1)" ||
        { tail -n 20 <<<"$output" >&2 && return 1; }
}

# from_debian_suite PACKAGE SUITE PREFIX
from_debian_suite() {
    unpack_debian "$2" "$(dpkg --print-architecture)" "$3/root" "$1" && ln -s root/usr/bin "$3/bin"
}

# from_debian_go_sources PACKAGE SUITE PREFIX
from_debian_go_sources() {
    unpack_debian --with-dependencies "$2" "$(dpkg --print-architecture)" "$3" "$1" &&
        find "$3" -name testdata -prune -exec rm -rf {} +
}

debian_mirror() {
    sed -sn 's/^URIs: *//p; s/^deb \(\[[^]]*\] \)\?\([^ ]*\) .*/\2/p' \
        /etc/apt/sources.list.d/debian.sources /etc/apt/sources.list 2>/dev/null | head -n 1 || true
}

# unpack_debian [--with-dependencies] SUITE ARCHITECTURE ROOT PACKAGE...: unpacks the packages without installing
# them. The suite's package lists are separate from the machine's, and come from the same mirror.
unpack_debian() (
    local download=(download)
    if [ "$1" = --with-dependencies ]; then
        shift
        download=(install --download-only --no-install-recommends -o "Dir::Cache::archives=$3")
    fi
    local state="$cache/apt-$1-$2" package
    mkdir -p "$state/lists/partial" "$3" && cd "$3" && exec 8>"$state/lock" && flock 8 || exit
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $(debian_mirror) $1 main" >"$state/sources.list"
    local apt=(apt-get -qq -o "Dir::Etc::sourcelist=$state/sources.list" -o Dir::Etc::sourceparts=-
        -o "Dir::State::Lists=$state/lists" -o "Dir::Cache=$state" -o APT::Sandbox::User=root
        -o "APT::Architecture=$2" -o "APT::Architectures=$2" -o Dir::State::status=/dev/null)
    "${apt[@]}" update && "${apt[@]}" "${download[@]}" "${@:4}" || exit
    for package in ./*.deb; do
        dpkg -x "$package" . && rm "$package" || exit
    done
)

# from_cargo CRATE VERSION PREFIX
from_cargo() {
    cargo_install "$3" "$1@$2"
}

from_rust_client() {
    need protoc && cargo_install "$3" --path "$checkout/tests/etcd/clients/rust"
}

# cargo_install PREFIX ARGUMENT...: an unoptimised tool compiles sooner and is fast enough.
cargo_install() {
    need cc && CARGO_PROFILE_DEV_DEBUG=0 cargo install --locked --debug --target-dir "${scratch:-$1}/tools" --root "$@" &&
        rm -rf "$1/tools"
}

from_conda_or_cargo() {
    if has micromamba && from_conda "$@"; then return; fi
    from_cargo "$@"
}
