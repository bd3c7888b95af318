# shellcheck shell=bash
# Runs the client suites in tests/etcd against CHAINFIRE_BIN.

need cc curl node openssl postgresql python
# The suites install each client once, so the name of the cache depends on what they install.
recipe="$(cat tests/etcd/lib/install.sh tests/etcd/clients/rust/{Cargo.*,src/*} | sha256sum)"
export ETCD_CLIENTS_CACHE="${ETCD_CLIENTS_CACHE:-${cache:?}/etcd-clients-${recipe:0:12}}"

# check_clients CLIENT,... [MODE]: a client that skips its suite is a failure.
check_clients() {
    echo "--- $*"
    tests/etcd/check "$CHAINFIRE_BIN" "${@:2}" --only "$1" | tee "${scratch:?}/results"
    grep -q ' 0 failed, 0 skipped$' "$scratch/results" || fail "a client skipped its suite"
}

# check_differences [OPTION...]: compares the responses of CHAINFIRE_BIN with those of etcd.
check_differences() {
    echo "--- differential $*"
    tests/etcd/differential/run "$CHAINFIRE_BIN" "$@"
}

# check_patroni [MODE]: Patroni runs as the user postgres, who cannot read a cache in a home directory.
check_patroni() {
    echo "--- patroni $*"
    chmod 711 "$scratch"
    as_root env "ETCD_CLIENTS_CACHE=$scratch/patroni" "PATH=$PATH" \
        tests/etcd/check "$CHAINFIRE_BIN" "$@" --only patroni --out "$scratch/patroni-out" ||
        fail "Patroni failed: $(tail -n 40 "$scratch/patroni-out/patroni.err")"
}
