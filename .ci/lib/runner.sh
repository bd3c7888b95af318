# shellcheck shell=bash
# Selects steps from steps.txt, runs them and reports their results. A failed step does not stop the
# later ones. The exit status is 1 if a step failed, and 2 if nothing could be run.

ci="$(dirname "${BASH_SOURCE[0]}")/.."

# step_names TIER
step_names() {
    awk -v tier="$1" 'NF && !/^#/ && (tier == "full" || $2 == tier) { print $1 }' "$ci/steps.txt"
}

# require_listed STEP...
require_listed() {
    local step
    for step in "$@"; do
        if ! grep -qxF -- "$step" <<<"$(step_names full)"; then
            echo "ci: step '$step' is not in .ci/steps.txt; see $0 --list" >&2
            exit 2
        fi
    done
}

# Starts .ci/build-ahead in a process group of its own, which ends with the runner.
build_ahead() {
    set -m
    chrt --idle 0 "$ci/build-ahead" </dev/null >/dev/null 2>&1 &
    set +m
    # shellcheck disable=SC2064
    trap "kill -- -$! 2>/dev/null || true" EXIT
}

# run_steps STEP...
run_steps() {
    local step start result line results=() failed=0 others
    trap 'exit 130' INT
    for step in "$@"; do
        printf '\n=== %s\n' "$step"
        start=$SECONDS result=ok
        "$ci/steps/$step" </dev/null || result=FAILED failed=$((failed + 1))
        printf -v line '%-14s %-6s %5d s' "$step" "$result" $((SECONDS - start))
        echo "=== $line"
        results+=("$line")
    done
    printf '\n'
    printf '%s\n' "${results[@]}"
    printf '%-21s %5d s\n' total "$SECONDS"
    if others="$(step_names full | grep -vxF "$(printf '%s\n' "$@")")"; then
        echo "not run: ${others//$'\n'/ }"
    fi
    echo "steps: $(($# - failed)) passed, $failed failed"
    [ "$failed" -eq 0 ]
}

# run_tier TIER [--list | STEP...]
run_tier() {
    local tier="$1" steps=("${@:2}") scripts=("$ci"/steps/*)
    case "${2:-}" in
    --list) exec grep -v '^#' "$ci/steps.txt" ;;
    -h | --help) exec echo "usage: $0 [--list | STEP...]" ;;
    esac
    [ ${#steps[@]} -gt 0 ] || mapfile -t steps < <(step_names "$tier")
    # A script that is missing from the list would never run.
    require_listed "${steps[@]}" "${scripts[@]##*/}"
    # Incremental compilation slows down a first build, and one that is not repeated.
    [[ -z ${CI:-} && -d ${CARGO_TARGET_DIR:-$ci/../target} ]] || export CARGO_INCREMENTAL=0
    # Line tables are a quarter of the time to compile the tests. A panic names its line without them.
    [[ -z ${CI:-} ]] || export CARGO_PROFILE_DEV_DEBUG="${CARGO_PROFILE_DEV_DEBUG:-0}"
    # rustc uses jemalloc, and compiles faster with transparent huge pages. Chainfire ignores the variable.
    export MALLOC_CONF="${MALLOC_CONF-thp:always,metadata_thp:always}"
    local later=" ${steps[*]:1} "
    if [[ $later == *" clippy "* && $later == *" seeds "* ]]; then build_ahead; fi
    run_steps "${steps[@]}"
}
