# shellcheck shell=bash
# Lints the simulator.

# Without the flag the simulator is an empty program. The profile is that of its build, so that both share
# their macros and C libraries.
lint_simulation() {
    RUSTFLAGS="--cfg simulation" cargo clippy --locked --package chainfire-simulation --no-deps \
        --profile simulation --target-dir "$(target_directory)/simulation" -- -D warnings
}
