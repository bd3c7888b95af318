//! The `chainfire` binary. See `chainfire --help`.

use std::process::ExitCode;

use chainfire::cli::version::Commit;

/// The Git commit of this source: from `CHAINFIRE_BUILD_COMMIT` if a packager sets it, and
/// otherwise from `build.rs`.
const COMMIT: Option<Commit> = match option_env!("CHAINFIRE_BUILD_COMMIT") {
    Some(hash) => Commit::from_hash(hash.as_bytes()),
    None => include!(concat!(env!("OUT_DIR"), "/commit.rs")),
};

/// A request makes a few dozen short-lived allocations, which are often freed on another thread.
/// With the system allocator, that costs a fifth of a leader's CPU time.
#[cfg(feature = "server")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// LMDB allocates its dirty pages with the C allocator. By default, glibc returns those of large values
/// to the kernel at each commit, and faulting them in again is a tenth of the cost of a large put.
#[cfg(all(feature = "server", target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "mallopt")]
fn retain_freed_pages() {
    const RETAINED_BYTES_MAX: i32 = 32 << 20;
    for option in [libc::M_TRIM_THRESHOLD, libc::M_MMAP_THRESHOLD] {
        // SAFETY: it takes no pointer, and no other thread exists yet.
        unsafe { libc::mallopt(option, RETAINED_BYTES_MAX) };
    }
}

fn main() -> ExitCode {
    #[cfg(all(feature = "server", target_os = "linux", target_env = "gnu"))]
    retain_freed_pages();
    if let Some(commit) = COMMIT {
        commit.report();
    }
    chainfire::cli::main()
}
