# shellcheck shell=bash
# Builds the binary under test and runs one node of it at a time, on loopback ports that the system assigns.

# Builds the checkout and sets CHAINFIRE_BIN, unless it is set.
need_binary() {
    if [ -z "${CHAINFIRE_BIN:-}" ]; then
        need cc
        cargo build --locked
        CHAINFIRE_BIN="$(target_directory)/debug/chainfire"
    fi
    echo "testing $CHAINFIRE_BIN"
}

# start_node BINARY: waits until the node is ready, and exports its endpoint and credentials.
start_node() {
    local deadline=$((SECONDS + 60))
    node_directory="$(mktemp -d -p "${scratch:?}")"
    "$1" serve --data-dir "$node_directory/data" --listen-client 127.0.0.1:0 --listen-peer 127.0.0.1:0 \
        --listen-http 127.0.0.1:0 --listen-etcd 127.0.0.1:0 --listen-metrics 127.0.0.1:0 \
        >"$node_directory/out" 2>"$node_directory/log" &
    node_pid=$!
    until grep -s '^ready' "$node_directory/out"; do
        kill -0 "$node_pid" 2>/dev/null || fail_with_log "the node exited during startup"
        [ "$SECONDS" -lt "$deadline" ] || fail_with_log "timed out waiting for the node"
        sleep 0.1
    done
    CHAINFIRE_ENDPOINTS="$(node_address client)"
    export CHAINFIRE_ENDPOINTS CHAINFIRE_CREDENTIALS="$node_directory/data/root-credentials.toml"
}

# node_address LISTENER
node_address() {
    grep -oP "^ready.* $1=\K\S+" "$node_directory/out"
}

# check_put_get BINARY
check_put_get() {
    local value="hello $RANDOM"
    "$1" put greeting "$value"
    [ "$("$1" get --value-only greeting)" = "$value" ] || fail_with_log "get did not return '$value'"
}

stop_node() {
    kill -TERM "$node_pid"
    wait "$node_pid" || fail_with_log "the node exited with status $? after SIGTERM"
}

fail_with_log() {
    cat "$node_directory/log" >&2
    fail "$@"
}
