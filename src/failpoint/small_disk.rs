//! Simulates a small disk for tests that cannot mount one.
//!
//! With `CHAINFIRE_SMALL_DISK=BYTES:DIR`, a debug build sees a disk of `BYTES` that holds only
//! `DIR`. Writes do not fail when the files outgrow it, so the test must check their size itself.

/// The variable that enables the simulated disk.
pub const SMALL_DISK_VARIABLE: &str = "CHAINFIRE_SMALL_DISK";

/// Returns the total and the free bytes of the simulated disk, if there is one.
#[cfg(debug_assertions)]
pub(crate) fn small_disk() -> Option<(u64, u64)> {
    use std::os::unix::fs::MetadataExt as _;
    use std::path::Path;

    fn used(path: &Path) -> u64 {
        match std::fs::read_dir(path) {
            Ok(entries) => entries.flatten().map(|entry| used(&entry.path())).sum(),
            Err(_) => path.metadata().map_or(0, |file| file.blocks() * 512 / file.nlink().max(1)),
        }
    }

    let setting = std::env::var(SMALL_DISK_VARIABLE).ok()?;
    let (total, directory) = setting.split_once(':')?;
    let total: u64 = total.parse().ok()?;
    Some((total, total.saturating_sub(used(Path::new(directory)))))
}

/// Always `None` in release builds.
#[cfg(not(debug_assertions))]
pub(crate) fn small_disk() -> Option<(u64, u64)> {
    None
}
