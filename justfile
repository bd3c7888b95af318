# Shortcuts for the commands in CONTRIBUTING.md.

set positional-arguments

# List the recipes
default:
    @{{ quote(just_executable()) }} --list --unsorted

# Run cargo test
test *arguments:
    cargo test "$@"

# Format the Rust code
fmt:
    cargo fmt --all

# Check formatting and run the linters
lint:
    .ci/run format shell python typescript clippy

# Run the checks for a change, or the named steps
check *steps:
    .ci/run "$@"

# Run the checks for a release, or the named steps
full *steps:
    .ci/full "$@"

# List the steps
steps:
    @.ci/full --list

# Run a single node
serve *arguments:
    cargo run -- serve "$@"

# Build a released commit and print the path of its binary
build-release commit profile="dev":
    @.ci/build-release "$@"
