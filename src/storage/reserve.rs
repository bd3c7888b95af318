//! A file that reserves disk space, so that a node can still start and be cleaned up after another
//! program has filled the disk. It has blocks but a length of zero, so copies of it take no space.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;

use super::budget::margin;
use super::environment::{allocate_after, disk_space};
use super::names::RESERVE;

/// Removes the file from a data directory when the disk is full. Blocks.
pub fn release_if_full(data_dir: &Path) {
    let is_full =
        disk_space(data_dir).is_ok_and(|disk| disk.free_bytes < margin(disk.total_bytes) / 8 * 3);
    if is_full && fs::remove_file(data_dir.join(RESERVE)).is_ok() {
        tracing::warn!("the disk is full; released the reserved space");
    }
}

/// Reserves the space if plenty is free. It is released only at startup. A running node would use
/// it up or lose it to the other program, and then could not restart. Blocks.
pub(super) fn ensure_reserved(data_dir: &Path) {
    let path = data_dir.join(RESERVE);
    if fs::metadata(&path).is_ok_and(|file| file.blocks() > 0) {
        return;
    }
    let Ok(disk) = disk_space(data_dir) else { return };
    if disk.free_bytes > 4 * margin(disk.total_bytes) {
        let file = File::options().write(true).create(true).truncate(false).mode(0o600).open(path);
        if let Err(error) = file.and_then(|file| allocate_after(&file, 0, margin(disk.total_bytes)))
        {
            tracing::debug!(%error, "no space is reserved");
        }
    }
}
