# shellcheck shell=bash
# Sourced first by a step. Changes to the root of the checkout and provides the temporary directory $scratch.
# Reports the command that failed, and kills the step's background jobs on exit.
set -o errtrace
shopt -s inherit_errexit

fail() {
    echo "ci: $*" >&2
    exit 1
}

as_root() {
    if [ "$(id -u)" -eq 0 ]; then "$@"; else sudo "$@"; fi
}

target_directory() {
    cargo metadata --format-version 1 --no-deps --locked | sed 's/.*"target_directory":"\([^"]*\)".*/\1/'
}

# when_idle COMMAND...: for compilers, which then use only the processor time that running tests leave.
when_idle() {
    chrt --idle 0 "$@"
}

# cargo_lint SUBCOMMAND...: Cargo locks its build directory, so the linters have their own and never make a test wait.
# They run none of the C code, so it is not optimized.
cargo_lint() {
    when_idle env CARGO_TARGET_DIR="$(lint_directory)" CFLAGS=-O0 cargo "$@"
}

lint_directory() {
    echo "$(target_directory)/lint"
}

clean_up() {
    local pid
    for pid in $(jobs -pr); do
        { kill -KILL "$pid" && wait "$pid"; } 2>/dev/null || true
    done
    # Commands that ran under sudo leave files that belong to root.
    rm -rf "$scratch" 2>/dev/null || as_root rm -rf "$scratch"
}

if [ -n "${CHAINFIRE_BIN:-}" ]; then
    [[ -f $CHAINFIRE_BIN && -x $CHAINFIRE_BIN ]] || fail "CHAINFIRE_BIN is not an executable file: $CHAINFIRE_BIN"
    CHAINFIRE_BIN="$(realpath "$CHAINFIRE_BIN")"
fi
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit
scratch="$(mktemp -d)"
trap clean_up EXIT
trap 'echo "ci: ${BASH_SOURCE[0]##*/}, line $LINENO, failed: $BASH_COMMAND" >&2' ERR

export CARGO_NET_RETRY=5 PYTHONDONTWRITEBYTECODE=1
# Debian keeps these off the path of ordinary users.
export PATH="$PATH:/usr/sbin:/sbin"
[ -z "${CI:-}" ] || export CARGO_TERM_COLOR=never

# shellcheck source=.ci/lib/tools.sh
. .ci/lib/tools.sh
