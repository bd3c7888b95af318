//! The `chainfire` binary. See `chainfire --help`.

use std::process::ExitCode;

use chainfire::cli::version::Commit;

/// The commit of this source: what a packager says, or else what `build.rs` found.
const COMMIT: Option<Commit> = match option_env!("CHAINFIRE_BUILD_COMMIT") {
    Some(hash) => Commit::from_hash(hash.as_bytes()),
    None => include!(concat!(env!("OUT_DIR"), "/commit.rs")),
};

/// A request is a few dozen short-lived allocations, on threads that hand them to each other: with
/// the system's allocator that was a fifth of a leader's processor time.
#[cfg(feature = "server")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    if let Some(commit) = COMMIT {
        commit.report();
    }
    chainfire::cli::main()
}
