# shellcheck shell=bash
# Builds the binary under test and runs one node of it at a time.
# shellcheck source=tests/harness/harness.sh
. tests/harness/harness.sh

# Builds the checkout and sets CHAINFIRE_BIN, unless it is set.
need_binary() {
    if [ -z "${CHAINFIRE_BIN:-}" ]; then
        need cc
        # With the examples, dependencies have the features that `cargo test` gives them, so its build is reused.
        cargo build --locked --bins --examples
        CHAINFIRE_BIN="$(target_directory)/debug/chainfire"
    fi
    echo "testing $CHAINFIRE_BIN"
}

# start_node BINARY: waits until the node is ready, and exports its endpoint and credentials.
start_node() {
    node_directory="$(mktemp -d -p "${scratch:?}")"
    start_nodes "$1" "$node_directory" default || fail "the node did not start"
    CHAINFIRE_ENDPOINTS="$(node_field client)"
    export CHAINFIRE_ENDPOINTS CHAINFIRE_CREDENTIALS="$node_directory/default/root-credentials.toml"
}

# check_put_get BINARY
check_put_get() {
    local value="hello $RANDOM"
    "$1" put greeting "$value"
    [ "$("$1" get --value-only greeting)" = "$value" ] || fail_with_log "get did not return '$value'"
}

stop_node() {
    stop_nodes || fail_with_log "the node did not exit with status 0 after SIGTERM"
}

fail_with_log() {
    cat "$node_directory/default.log" >&2
    fail "$@"
}
