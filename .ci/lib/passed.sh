# shellcheck shell=bash
# Names the files that record which steps have passed on a commit. .ci/full skips those steps.

# The variables that change what a step checks. A pass counts only for the same values.
step_variables='^(CHAINFIRE_BIN|PREVIOUS_BIN|ONLY|POINTS|SEEDS?|(FUZZ|SIMULATION|SMALL_DISKS|SOAK|TORTURE)_[A-Z_]+)='

# pass_record STEP: prints the path of the record, or nothing unless the checkout is exactly a commit.
pass_record() {
    local root="${ci:?}/.." changes commit settings
    [ -e "$root/.git" ] || return 0
    changes="$(git -C "$root" --no-optional-locks status --porcelain)" && [ -z "$changes" ] || return 0
    commit="$(git -C "$root" rev-parse HEAD)"
    settings="$(env | { grep -E "$step_variables" || true; } | sort | sha256sum)"
    echo "${cache:?}/passed/$commit/${settings:0:12}/$1"
}
