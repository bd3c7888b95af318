//! `snapshot save`: downloads a snapshot from a member in chunks, and verifies all of it.
//!
//! The chunks are staged in `FILE.ID.part`, which is renamed when it is complete, verified and
//! synced. The first attempt streams the snapshot from the node's database. After an interruption,
//! the node writes a snapshot file instead. Each run requires every write acknowledged so far, so
//! it resumes a download only if that file is still current.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::file::{hex, print_summary, verified};
use super::stream;
use crate::cli::failure::CommandError;
use crate::cli::global::GlobalOptions;
use crate::cli::print::output::{Output, open_staged};
use crate::cli::terminal::{Progress, Terminal};
use crate::client::{Client, SnapshotInfo, SnapshotOpened};
use crate::node::save_from_data_dir;
use crate::storage::{Salvaged, SnapshotFile, writeback};

const SUFFIX: &str = ".part";
/// The interval at which a snapshot that the node is still writing is polled.
const WRITING_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of consecutive attempts at a chunk that arrives corrupt.
const CORRUPT_ATTEMPTS_MAX: u32 = 3;

/// Returns the verified snapshot of a running cluster, under its temporary name.
pub(super) async fn download(
    global: &GlobalOptions,
    output: &Output,
    terminal: &Terminal,
) -> Result<SnapshotFile, CommandError> {
    let client = global.one_shot_client()?.connect().await?;
    let interrupted_save = interrupted_save(output)?;
    if interrupted_save.is_none()
        && let Some(head) = stream::open(&client).await?
    {
        let part = part_of(output, &head.id);
        let saved =
            stream::save(&client, head, &part).await.inspect_err(|_| drop(fs::remove_file(&part)));
        match saved {
            Err(CommandError::Client(error)) => {
                terminal.warn(&format!("{error}; starting again from a file on the node"))
            }
            saved => return saved,
        }
    }
    let info = open(&client).await?;
    let part = part_of(output, &info.digest);
    if let Some((_, other)) = interrupted_save.filter(|(digest, _)| *digest != info.digest) {
        remove(&other)?;
    }
    receive(&client, &info, &part).await?;
    let file = verified(&part).inspect_err(|_| {
        // The file is complete but corrupt, so the next run must download it from the start.
        let _ = fs::remove_file(&part);
    })?;
    if file.digest() != info.digest {
        remove(&part)?;
        return Err(CommandError::Snapshot(
            "it does not match what the node announced; save again".into(),
        ));
    }
    Ok(file)
}

/// Moves the verified file to its destination and prints its metadata. Nothing is printed for a
/// stream, which may be standard output.
pub(super) fn publish(
    global: &GlobalOptions,
    output: &Output,
    file: &SnapshotFile,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    output.publish(file.path())?;
    if output.is_stream() { Ok(()) } else { print_summary(global, file, output.path(), terminal) }
}

/// Returns a snapshot of a stopped node's data, under its temporary name.
pub(super) async fn from_data_dir(
    data_dir: &Path,
    accept_damage: bool,
    output: &Output,
    terminal: &Terminal,
) -> Result<SnapshotFile, CommandError> {
    let complete = output.staging_path(SUFFIX);
    let saved = save_from_data_dir(data_dir, &complete).await?;
    // The file will not show the damage, so every later check would call it sound.
    if let Some(damage) = damage_of(&saved) {
        if !accept_damage {
            remove(&complete)?;
            return Err(CommandError::Snapshot(format!(
                "{damage}; use another surviving member or a backup, or add --accept-damage"
            )));
        }
        terminal.warn(&damage);
    }
    terminal.warn(&format!(
        "this snapshot has one node's data, including {} unapplied log entries; writes that \
         reached only other members are missing. Restore it as a new cluster (snapshot restore \
         --new-cluster), and never restart a member of the old one",
        saved.replayed
    ));
    if saved.lacks_log {
        terminal.warn(
            "a copy of 'member' has no log, so it lacks the last seconds of writes unless its \
             member had stopped cleanly",
        );
    }
    Ok(saved.file)
}

/// Returns what is known to be wrong with a node's data.
fn damage_of(saved: &Salvaged) -> Option<String> {
    let lost = saved.lost_entries.then(|| {
        "the log of this node is corrupt, and entries that it had acknowledged are missing"
            .to_owned()
    });
    let distrusted = saved.distrusted.as_ref().map(|reason| {
        format!("this node's state is untrusted ({reason}), so its values may be wrong")
    });
    lost.into_iter().chain(distrusted).reduce(|first, second| format!("{first}; {second}"))
}

/// Waits until there is a snapshot to read.
async fn open(client: &Client) -> Result<SnapshotInfo, CommandError> {
    let snapshot = client.snapshot();
    let mut call = snapshot.open();
    let mut progress = Progress::start("snapshots written by the node", Some(1));
    loop {
        match call.await? {
            SnapshotOpened::Ready(info) => {
                progress.set(1);
                progress.finish();
                return Ok(info);
            }
            SnapshotOpened::Writing { least_index } => {
                call = snapshot.open().holding(least_index);
                progress.set(0);
                tokio::time::sleep(WRITING_POLL_INTERVAL).await;
            }
        }
    }
}

/// Downloads the bytes that `part` still lacks.
async fn receive(client: &Client, info: &SnapshotInfo, part: &Path) -> Result<(), CommandError> {
    let failed = |source| CommandError::File { path: part.to_owned(), source };
    let mut file = open_staged(part).map_err(failed)?;
    let mut offset_bytes = file.metadata().map_err(failed)?.len();
    if offset_bytes > info.size_bytes {
        file.set_len(0).map_err(failed)?;
        offset_bytes = 0;
    }
    let mut progress = Progress::start("bytes received", Some(info.size_bytes));
    let mut corrupt = 0;
    while offset_bytes < info.size_bytes {
        let chunk = client.snapshot().read(info.digest, offset_bytes).await?;
        let fits = offset_bytes.saturating_add(chunk.bytes.len() as u64) <= info.size_bytes;
        if chunk.bytes.is_empty() || !fits || crc32fast::hash(&chunk.bytes) != chunk.checksum {
            corrupt += 1;
            if corrupt == CORRUPT_ATTEMPTS_MAX {
                let reason = format!("the chunk at byte {offset_bytes} is corrupt; save again");
                return Err(CommandError::Snapshot(reason));
            }
            continue;
        }
        corrupt = 0;
        file.write_all(&chunk.bytes).map_err(failed)?;
        writeback::after_append(&file, offset_bytes, chunk.bytes.len());
        offset_bytes += chunk.bytes.len() as u64;
        progress.set(offset_bytes);
    }
    progress.finish();
    file.sync_all().map_err(failed)
}

pub(super) fn remove(path: &Path) -> Result<(), CommandError> {
    fs::remove_file(path).map_err(|source| CommandError::File { path: path.to_owned(), source })
}

fn part_of(output: &Output, digest: &[u8; 32]) -> PathBuf {
    output.staging_path(&format!(".{}{SUFFIX}", hex(digest)))
}

/// Finds an interrupted save to the same destination, and returns its digest and its partial file.
fn interrupted_save(output: &Output) -> Result<Option<([u8; 32], PathBuf)>, CommandError> {
    let directory = output.directory();
    let failed = |source| CommandError::File { path: directory.clone(), source };
    let Some(stem) = output.path().file_name().and_then(|name| name.to_str()) else {
        return Ok(None);
    };
    for entry in fs::read_dir(&directory).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let name = entry.file_name();
        let digest = name.to_str().and_then(|name| {
            let hex = name.strip_prefix(stem)?.strip_prefix('.')?.strip_suffix(SUFFIX)?;
            parse(hex)
        });
        if let Some(digest) = digest {
            return Ok(Some((digest, entry.path())));
        }
    }
    Ok(None)
}

fn parse(hex: &str) -> Option<[u8; 32]> {
    crate::auth::hex::decode(hex.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_save_is_found_by_its_file_name() {
        let directory = tempfile::tempdir().unwrap();
        let output = |name| Output::new(&directory.path().join(name), false).unwrap();
        let backup = output("backup.snap");
        assert!(interrupted_save(&backup).unwrap().is_none());
        let part = part_of(&backup, &[0xab; 32]);
        fs::write(&part, b"some").unwrap();
        fs::write(directory.path().join("backup.snap.0g.part"), b"other").unwrap();
        assert_eq!(interrupted_save(&backup).unwrap(), Some(([0xab; 32], part)));
        assert!(interrupted_save(&output("other.snap")).unwrap().is_none());
    }
}
