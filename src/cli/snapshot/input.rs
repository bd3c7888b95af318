//! Opens a snapshot, however it was saved: by Chainfire, by etcdctl, or as an encrypted backup.

use std::fs::{self, File};
use std::io::{self, BufReader};
use std::path::{Path, PathBuf};

use clap::Args;

use crate::auth::sealed_file::{OpenSealedError, is_sealed};
use crate::auth::{ClusterKey, stored_secrets};
use crate::cli::failure::CommandError;
use crate::cli::print::shell::quoted;
use crate::cli::seekable::open_seekable;
use crate::cli::terminal::Terminal;
use crate::config::ArchiveUrl;
use crate::storage::contents::access_tables;
use crate::storage::directory::holds_data;
use crate::storage::{SnapshotError, SnapshotFile, StorageError};

/// The extensions of scheduled backups, and the usual one of etcdctl's snapshots.
const EXTENSIONS: [&str; 3] = ["snap", "sealed", "db"];

/// `--cluster-key`, for commands that read a snapshot.
#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct KeyArgument {
    /// The cluster key file. It is checked against the snapshot, and decrypts a sealed backup
    #[arg(long, value_name = "FILE")]
    pub(super) cluster_key: Option<PathBuf>,
}

impl KeyArgument {
    pub(super) fn load(&self) -> Result<Option<ClusterKey>, CommandError> {
        Ok(self.cluster_key.as_deref().map(ClusterKey::load).transpose()?)
    }
}

/// Which point of an archive is read. Without either option it is the last.
#[derive(Clone, Debug, Default, Args)]
pub(in crate::cli) struct RestorePointArguments {
    /// With an archive URL: the last point at or before this time, such as '2026-03-01 14:58' (local),
    /// '2026-03-01T13:58:30Z' or '10m ago' [default: the end]
    #[arg(long, value_name = "TIME", value_parser = crate::cli::parse::point_in_time::parse)]
    pub(super) to_time: Option<u64>,
    /// With an archive URL: exactly this revision
    #[arg(long, value_name = "REVISION", conflicts_with = "to_time")]
    pub(super) to_revision: Option<u64>,
    /// With --cluster-key: accept an archive that is not sealed, although nothing shows who wrote it
    #[arg(long)]
    pub(super) allow_unsealed: bool,
}

/// Returns the URL if an argument is one, or is the path of an archive.
pub(super) fn url_of(source: &Path) -> Result<Option<ArchiveUrl>, CommandError> {
    let is_url = |text: &&str| text.contains("://") && !source.exists();
    let text = source.to_str().filter(|text| is_url(text) || holds_archive(source));
    text.map(parse_url).transpose().map_err(|reason| CommandError::Usage(reason.to_owned()))
}

/// Parses the URL of an archive, or the path of an existing directory.
pub(super) fn parse_url(text: &str) -> Result<ArchiveUrl, &'static str> {
    match fs::canonicalize(text) {
        Ok(path) if path.is_dir() => format!("file://{}", path.display()).parse(),
        _ => text.parse(),
    }
}

pub(super) fn is_backup(path: &Path) -> bool {
    !path.is_dir() && path.extension().is_some_and(|it| EXTENSIONS.iter().any(|known| it == *known))
}

/// A directory that also has backup files stands for those.
fn holds_archive(directory: &Path) -> bool {
    let entries = || fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.path());
    let is_archive = |path: &Path| ["snapshot", "part"].iter().all(|it| path.join(it).is_dir());
    is_archive(directory)
        || entries().any(|it| is_archive(&it)) && !entries().any(|it| is_backup(&it))
}

/// Opens a file or a point of an archive, verifies it and checks `key` against it.
pub(super) async fn open_at(
    source: &Path,
    point: &RestorePointArguments,
    key: Option<&ClusterKey>,
    scratch: &Path,
    terminal: &Terminal,
) -> Result<SnapshotFile, CommandError> {
    let file = open_unverified(source, point, key, scratch, terminal).await?;
    verify_during(&file, key, terminal, || Ok(())).map(|()| file)
}

/// Checks `key` and runs `load` while the file is verified. Corruption of the file is reported in
/// preference to their errors.
pub(super) fn verify_during<T>(
    file: &SnapshotFile,
    key: Option<&ClusterKey>,
    terminal: &Terminal,
    load: impl FnOnce() -> Result<T, CommandError>,
) -> Result<T, CommandError> {
    let load = || key.map_or(Ok(()), |key| check_key(file, key, terminal)).and_then(|()| load());
    super::file::verify_during(file, load)?
}

/// Opens a file or a point of an archive, for [`verify_during`].
#[cfg_attr(not(feature = "archive"), expect(unused_variables, reason = "only archives warn"))]
pub(super) async fn open_unverified(
    source: &Path,
    point: &RestorePointArguments,
    key: Option<&ClusterKey>,
    scratch: &Path,
    terminal: &Terminal,
) -> Result<SnapshotFile, CommandError> {
    match url_of(source)? {
        #[cfg(feature = "archive")]
        Some(url) => Box::pin(super::archive::snapshot(&url, point, key, scratch, terminal)).await,
        _ if point.to_time.or(point.to_revision).is_none() => open(source, key, scratch),
        _ => Err(CommandError::Usage(
            "--to-time and --to-revision require an archive URL".to_owned(),
        )),
    }
}

/// Opens a snapshot file. An encrypted backup is decrypted into an anonymous file in `scratch`, so
/// that no plaintext outlasts the process.
fn open(
    path: &Path,
    key: Option<&ClusterKey>,
    scratch: &Path,
) -> Result<SnapshotFile, CommandError> {
    let failed = |source| {
        let source = SnapshotError::Io { action: "open", source };
        StorageError::Snapshot { path: path.to_owned(), source }
    };
    let mut file = open_seekable(path, scratch).map_err(failed)?;
    if holds_data(path) {
        let path = quoted(&path.display().to_string());
        return Err(CommandError::Snapshot(format!(
            "{path} is a data directory; stop its node and run: chainfire snapshot save FILE \
             --from-data-dir {path}"
        )));
    }
    if path.join("member/snap/db").exists() {
        return Err(of_etcd(path, "is a data directory of etcd; 'chainfire etcd' takes it over"));
    }
    if path.is_dir() {
        return Err(CommandError::Snapshot(format!(
            "{} is a directory; give a snapshot file, or an archive as file:///DIRECTORY",
            path.display()
        )));
    }
    if is_sealed(&file) {
        file = unseal(file, path, key, scratch)?;
    } else if path.extension().is_some_and(|it| it == "sealed") {
        return Err(CommandError::Snapshot(format!(
            "{} is named as a sealed backup, but is not sealed, so it was damaged or replaced; if \
             you trust it, rename it",
            path.display()
        )));
    }
    SnapshotFile::of(file, path).map_err(|error| match error {
        StorageError::Snapshot { source: SnapshotError::EtcdDatabase, .. } => of_etcd(
            path,
            "was written by etcd; for 'chainfire etcd', use 'etcdutl snapshot restore'",
        ),
        other => other.into(),
    })
}

fn of_etcd(path: &Path, what: &str) -> CommandError {
    let path = quoted(&path.display().to_string());
    CommandError::Snapshot(format!(
        "{path} {what}. Otherwise start an empty cluster and run: \
         chainfire import --from-etcd-snapshot {path}"
    ))
}

fn unseal(
    sealed: File,
    path: &Path,
    key: Option<&ClusterKey>,
    scratch: &Path,
) -> Result<File, CommandError> {
    let refused = |reason| CommandError::Snapshot(format!("{}: {reason}", path.display()));
    let missing = "it is a sealed backup; give its cluster's key file with --cluster-key";
    let key = key.ok_or_else(|| refused(missing.to_owned()))?;
    let failed = |error: io::Error| {
        refused(format!("cannot decrypt it into {}: {error}", scratch.display()))
    };
    let opened = tempfile::tempfile_in(scratch).map_err(failed)?;
    match key.open_file(BufReader::new(sealed), &opened) {
        Ok(()) => Ok(opened),
        Err(OpenSealedError::Io(error)) => Err(failed(error)),
        Err(error) => Err(refused(error.to_string())),
    }
}

/// Rejects a key that decrypts none of the secrets in the snapshot. If none is encrypted, any key
/// is accepted.
pub(super) fn check_key(
    file: &SnapshotFile,
    key: &ClusterKey,
    terminal: &Terminal,
) -> Result<(), CommandError> {
    let tables = access_tables(file)?;
    let keys = tables.keys.values();
    let keys = keys.filter(|it| stored_secrets::access_key_secret(key, it).is_none());
    let passwords = tables.passwords.values();
    let passwords = passwords.filter(|it| stored_secrets::password_hash(key, it).is_none());
    let undecryptable: Vec<_> = keys
        .map(|it| format!("access key {} of {}", it.id, it.user))
        .chain(passwords.map(|it| format!("the password of {}", it.user)))
        .collect();
    let encrypted_passwords =
        tables.passwords.values().filter(|it| stored_secrets::is_encrypted(it));
    let encrypted = tables.keys.len() + encrypted_passwords.count();
    if encrypted > 0 && undecryptable.len() == encrypted {
        return Err(CommandError::Snapshot(
            "--cluster-key decrypts none of its secrets; give the key file that its cluster used \
             when it was saved"
                .to_owned(),
        ));
    }
    for secret in undecryptable {
        terminal.warn(&format!("--cluster-key does not decrypt {secret}"));
    }
    Ok(())
}
