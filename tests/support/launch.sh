# shellcheck shell=bash
# Runs one set of nodes at a time through launch.py, which describes the arguments and the files.
launcher="$(realpath "$(dirname "${BASH_SOURCE[0]}")/launch.py")"

# start_nodes BINARY DIRECTORY NAME,... [FLAG...]: waits until the nodes are ready.
start_nodes() {
    mkfifo "$2/ready"
    "$launcher" "$@" >"$2/ready" &
    launcher_pid=$!
    ready_lines="$(cat "$2/ready")"
    [ -n "$ready_lines" ]
}

# node_field FIELD [NAME]: the address of a listener, or the pid, of the named node or of all nodes.
node_field() {
    grep -oP "name=${2:-\\S+} (.* )?$1=\K\S+" <<<"$ready_lines"
}

# Fails unless every node exits with 0 after SIGTERM.
stop_nodes() {
    kill -TERM "${launcher_pid:-}" && wait "$launcher_pid"
}
