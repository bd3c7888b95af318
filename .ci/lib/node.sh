# shellcheck shell=bash
# Builds the binary under test and runs one node of it at a time.
# shellcheck source=tests/harness/harness.sh
. tests/harness/harness.sh

# Builds the checkout and sets CHAINFIRE_BIN, unless it is set. The steps of one run share a copy of one build,
# so that they neither wait for Cargo's lock again nor see the file being replaced.
need_binary() {
    if [ -z "${CHAINFIRE_BIN:-}" ]; then
        need cc
        CHAINFIRE_BIN="${CI_RUN:-${scratch:?}}/chainfire"
        {
            flock 9
            if [ ! -e "$CHAINFIRE_BIN" ]; then
                cargo build --locked 9>&-
                cp "$(target_directory)/debug/chainfire" "$CHAINFIRE_BIN"
            fi
        } 9>"$CHAINFIRE_BIN.lock"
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
