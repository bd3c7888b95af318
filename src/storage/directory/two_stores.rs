//! Refuses a data directory whose `member` says something else than the node's own files.
//!
//! Many procedures restore or reset etcd by replacing or deleting `member`. The node's own files are
//! elsewhere, so it would go on serving its old data. It cannot adopt etcd's files either, because
//! they look like those of an etcd that was started there by accident. So the operator chooses.
//!
//! # Invariants
//! - Nothing here changes a file.

use std::fs;
use std::io;
use std::path::Path;

use super::contents::holds_data;
use super::etcd_guard::{self, DATABASE, LOG, WAL_FENCE};
use super::format::{self, SEGMENTS_VERSION};
use super::member_links;
use crate::storage::StorageError;
use crate::storage::names::{ETCD_MEMBER, JOINING, LOCK, TAKEOVER};

/// Checks that a node's directory has nothing but the guard in `member`. `wal_dir` is `--wal-dir`.
///
/// # Errors
/// It has other files there. The message says how to keep either store.
pub fn check_one_store(data_dir: &Path, wal_dir: Option<&Path>) -> Result<(), StorageError> {
    let member = data_dir.join(ETCD_MEMBER);
    let is_ours = holds_data(data_dir) || data_dir.join(JOINING).exists();
    if !is_ours || !member.is_dir() {
        return Ok(());
    }
    let Some(found) = etcd_guard::foreign_file(&member) else { return Ok(()) };
    let found = found.strip_prefix(data_dir).unwrap_or(&found).display();
    let directories = directories(data_dir, wal_dir);
    let steps = if !is_complete(&member, wal_dir) {
        format!(
            "move {directories} aside and run 'etcdutl snapshot restore', because etcd's files \
             here are incomplete, unreadable or mixed with others"
        )
    } else if wal_dir.is_some() {
        format!("move everything except 'member' and the *.wal files out of {directories}")
    } else {
        format!("move everything except 'member' out of {directories}")
    };
    let mut undo = keep_data(data_dir);
    undo.extend(
        wal_dir
            .map(|it| format!(", and put back any log-* that you moved out of {}", it.display())),
    );
    let reason = format!(
        "it holds both Chainfire's data and etcd's ({found}), as after a restore or a start of \
         etcd, so each may have writes that the other lacks. Nothing was changed. To keep \
         Chainfire's data, {undo}. To use etcd's, stop all members, and on each host {steps}. \
         Then start 'chainfire etcd'"
    );
    Err(refusal(data_dir, reason))
}

/// For `chainfire etcd`: does [`check_one_store`], and checks that the guard has not been deleted or
/// restored from a copy. On etcd, that would have emptied or restored the member.
///
/// # Errors
/// It has. The message says how to complete the procedure, and how to undo it.
pub fn check_member(data_dir: &Path, wal_dir: Option<&Path>) -> Result<(), StorageError> {
    check_one_store(data_dir, wal_dir)?;
    let member = data_dir.join(ETCD_MEMBER);
    let directories = directories(data_dir, wal_dir);
    let reason = if !holds_data(data_dir) {
        return check_no_lone_guard(data_dir);
    } else if had_guard(data_dir) && !etcd_guard::has_remains(&member) {
        format!(
            "'member' was moved, deleted or emptied, but Chainfire's data lies beside it. Nothing \
             was changed. To empty or restore this member, move {directories} aside. To keep the \
             data, put 'member' back, or put an empty file in its place"
        )
    } else if member_links::hold_another_state(data_dir) {
        format!(
            "'member' is a copy that differs from the data beside it, or was mixed with one. Nothing \
             was changed. To keep that data, {}. To restore the copy, {}",
            keep_data(data_dir),
            restore_copy("COPY")
        )
    } else {
        return Ok(());
    };
    Err(refusal(data_dir, reason))
}

/// Refuses a guard that was copied into a directory without a node, which would start empty.
fn check_no_lone_guard(data_dir: &Path) -> Result<(), StorageError> {
    let has = |name| data_dir.join(name).exists();
    if has(JOINING) || has(TAKEOVER) || !etcd_guard::is_guard(&data_dir.join(ETCD_MEMBER)) {
        return Ok(());
    }
    let state = if member_links::find_copy(data_dir).is_some() {
        format!("To restore the data in it, {}", restore_copy(&data_dir.display().to_string()))
    } else if has(LOCK) {
        // The creation of the directory was interrupted.
        return Ok(());
    } else {
        "It holds no data, so put the whole directory back, or restore a snapshot".to_owned()
    };
    let reason = format!(
        "it has the 'member' of a Chainfire data directory, but not the files that lay beside it. \
         {state}. To start empty, delete 'member'"
    );
    Err(refusal(data_dir, reason))
}

/// Returns whether a release that creates a guard has used the directory. Both came with 0.4.
fn had_guard(data_dir: &Path) -> bool {
    format::read(data_dir).is_ok_and(|version| version >= Some(SEGMENTS_VERSION))
}

fn directories(data_dir: &Path, wal_dir: Option<&Path>) -> String {
    let mut directories = data_dir.display().to_string();
    directories.extend(wal_dir.map(|it| format!(" and {}", it.display())));
    directories
}

fn keep_data(data_dir: &Path) -> String {
    format!("move 'member' out of {}, and put an empty file in its place", data_dir.display())
}

fn restore_copy(directory: &str) -> String {
    format!(
        "run 'chainfire snapshot save FILE --from-data-dir {directory}', and restore that file on \
         all members"
    )
}

fn refusal(data_dir: &Path, reason: String) -> StorageError {
    StorageError::io("serve", data_dir, io::Error::other(reason))
}

/// Returns whether there is a database, and a WAL that has not been fenced. A fenced WAL belongs to
/// an earlier database, and must never be replayed over this one.
fn is_complete(member: &Path, wal_dir: Option<&Path>) -> bool {
    let database = member.join(DATABASE);
    let is_fenced = match wal_dir {
        Some(wal_dir) => wal_dir.join(WAL_FENCE).is_symlink(),
        None => member.join(LOG).exists(),
    };
    let wal = fs::read_dir(wal_dir.unwrap_or(&member.join("wal")));
    let mut paths = wal.into_iter().flatten().flatten().map(|entry| entry.path());
    let has_wal = paths.any(|path| path.extension().is_some_and(|it| it == "wal"));
    database.is_file() && !etcd_guard::has_text(&database) && has_wal && !is_fenced
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;
    use crate::storage::DataDir;
    use crate::storage::directory::fence_etcd_wal;
    use crate::storage::directory::identity::tests::identity;

    const MOVE: &str = "move everything except 'member'";
    const RESTORE: &str = "run 'etcdutl snapshot restore'";

    fn node_directory() -> TempDir {
        let directory = tempfile::tempdir().unwrap();
        DataDir::create_or_open(directory.path(), identity).unwrap();
        directory
    }

    fn write(directory: &TempDir, name: &str) {
        let path = directory.path().join(name);
        let _ = fs::remove_dir_all(&path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "etcd's").unwrap();
    }

    fn refusal(directory: &TempDir, wal_dir: Option<&Path>) -> String {
        check_one_store(directory.path(), wal_dir).unwrap_err().to_string()
    }

    #[test]
    fn a_guard_or_what_is_left_of_it_is_no_second_store() {
        let directory = node_directory();
        let member = directory.path().join(ETCD_MEMBER);
        check_one_store(directory.path(), None).unwrap();
        for name in ["snap", "wal"] {
            fs::remove_dir_all(member.join(name)).unwrap();
            check_one_store(directory.path(), None).unwrap();
        }
        fs::remove_dir_all(&member).unwrap();
        check_one_store(directory.path(), None).unwrap();
        fs::write(&member, "the guard of release 0.4").unwrap();
        check_one_store(directory.path(), None).unwrap();
    }

    #[test]
    fn a_deleted_or_emptied_member_is_refused_until_an_empty_file_takes_its_place() {
        let directory = node_directory();
        let member = directory.path().join(ETCD_MEMBER);
        let assert_refused = || {
            let message = check_member(directory.path(), None).unwrap_err().to_string();
            assert!(message.contains("was moved, deleted or emptied"), "{message}");
        };
        fs::remove_dir_all(member.join(DATABASE)).unwrap();
        check_member(directory.path(), None).unwrap();
        fs::remove_file(member.join(LOG)).unwrap();
        assert_refused();
        fs::remove_dir_all(&member).unwrap();
        assert_refused();

        fs::write(&member, "").unwrap();
        check_member(directory.path(), None).unwrap();
        DataDir::create_or_open(directory.path(), identity).unwrap();
        assert!(member.join(DATABASE).is_dir() && member.join(LOG).is_file());
        assert!(!member.join(etcd_guard::ROLLBACK).exists());
    }

    #[test]
    fn a_guard_alone_is_refused_unless_a_creation_was_interrupted() {
        let directory = tempfile::tempdir().unwrap();
        etcd_guard::place(directory.path());
        let message = check_member(directory.path(), None).unwrap_err().to_string();
        assert!(message.contains("It holds no data"), "{message}");
        write(&directory, LOCK);
        check_member(directory.path(), None).unwrap();
    }

    #[test]
    fn any_other_file_in_the_guard_is_named_and_needs_a_new_restore() {
        for name in
            ["snap/db", "snap/db/backup.db", "snap/backup.db", "wal/0-0.wal", "member/snap/db"]
        {
            let directory = node_directory();
            write(&directory, &format!("member/{name}"));
            let message = refusal(&directory, None);
            assert!(message.contains(&format!("(member/{name})")), "{message}");
            assert!(message.contains(RESTORE), "{message}");
        }
    }

    #[test]
    fn etcds_files_are_offered_for_a_takeover_only_with_a_wal_that_was_never_fenced() {
        let directory = node_directory();
        write(&directory, "member/snap/db");
        write(&directory, "member/wal/0-0.wal");
        assert!(refusal(&directory, None).contains(RESTORE));
        fs::remove_file(directory.path().join(ETCD_MEMBER).join(LOG)).unwrap();
        assert!(refusal(&directory, None).contains(MOVE));

        let wal_dir = tempfile::tempdir().unwrap();
        assert!(refusal(&directory, Some(wal_dir.path())).contains(RESTORE));
        write(&wal_dir, "0-0.wal");
        assert!(refusal(&directory, Some(wal_dir.path())).contains(MOVE));
        fence_etcd_wal(wal_dir.path()).unwrap();
        assert!(refusal(&directory, Some(wal_dir.path())).contains(RESTORE));
    }

    #[test]
    fn etcds_files_are_accepted_alone_but_not_beside_an_unfinished_join() {
        let directory = tempfile::tempdir().unwrap();
        write(&directory, "member/snap/db");
        check_one_store(directory.path(), None).unwrap();
        write(&directory, JOINING);
        assert!(refusal(&directory, None).contains("both Chainfire's data and etcd's"));
    }
}
