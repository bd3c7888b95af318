//! `snapshot rehearse`: restores a backup into a temporary directory next to it, and compares the
//! result with the backup.

use std::env::temp_dir;
use std::fs;
use std::io::BufReader;
use std::path::{Path, PathBuf};

use super::cleanup::Scratch;
use super::file::print_summary;
use super::input::{self, KeyArgument, RestorePointArguments};
use crate::auth::sealed_file::is_sealed;
use crate::auth::{AmzDate, ClusterKey};
use crate::cli::failure::CommandError;
use crate::cli::global::GlobalOptions;
use crate::cli::terminal::Terminal;
use crate::clock::wall;
use crate::node::{new_member_from, save_from_data_dir};
use crate::storage::SnapshotFile;
use crate::storage::contents::read_revision;
use crate::storage::migrate::converted_digest;

const NAME: &str = "rehearsal";

/// Restores the snapshot at `path`, or the newest one in that directory. The restored data is
/// removed afterwards.
pub(super) async fn run(
    global: &GlobalOptions,
    path: &Path,
    point: &RestorePointArguments,
    key: &KeyArgument,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    #[cfg(feature = "archive")]
    if let Some(url) = input::url_of(path)? {
        super::archive::verify(&url, key.load()?.as_ref(), terminal).await?;
    }
    let mut path = path.to_owned();
    if path.is_dir() && input::url_of(&path)?.is_none() {
        let Newest { file, postdated, all } = newest(&path)?;
        if let Some(higher) = with_higher_revision(&file, &all, key.load()?.as_ref()) {
            return Err(CommandError::Snapshot(format!(
                "{} has a higher revision than the newest backup, {}; if the cluster has lost data \
                 since, restore the first file, and otherwise move it away. Give a file to test it",
                higher.display(),
                file.display()
            )));
        }
        if let Some(postdated) = postdated {
            let name = postdated.display();
            terminal
                .warn(&format!("{name} is dated in the future and may be newer; testing it too"));
            rehearse(&postdated, point, key, terminal).await?;
        }
        path = file;
        if !global.json() {
            terminal.line(format!("file        {}", path.display()))?;
            terminal.flush()?;
        }
    }
    let file = rehearse(&path, point, key, terminal).await?;
    print_summary(global, &file, &path, terminal)?;
    if !global.json() {
        terminal.line("restored    yes, with the same contents")?;
    }
    Ok(terminal.flush()?)
}

async fn rehearse(
    path: &Path,
    point: &RestorePointArguments,
    key: &KeyArgument,
    terminal: &Terminal,
) -> Result<SnapshotFile, CommandError> {
    let scratch = input::url_of(path)?.map(|_| Scratch::inside(&temp_dir())).transpose()?;
    let directory = scratch.as_ref().map_or(path.with_extension(NAME), |it| it.path().join(NAME));
    let beside = directory.parent().filter(|parent| parent.is_dir()).unwrap_or(Path::new("."));
    let file = input::open_at(path, point, key.load()?.as_ref(), beside, terminal).await?;
    if directory.exists() {
        let directory = directory.display();
        let reason = format!("{directory} exists; delete it unless another rehearsal is running");
        return Err(CommandError::Snapshot(reason));
    }
    let directory = Scratch::create(&directory)?;
    if restore(&file, directory.path()).await? != converted_digest(&file)? {
        let path = path.display();
        let reason = format!("the restored data differs from {path}; take another backup");
        return Err(CommandError::Snapshot(reason));
    }
    Ok(file)
}

/// Restores a snapshot into a data directory, and returns the digest of a snapshot of that
/// directory.
async fn restore(file: &SnapshotFile, directory: &Path) -> Result<[u8; 32], CommandError> {
    let data_dir = directory.join("data");
    new_member_from(file, &data_dir, NAME)?;
    let saved = save_from_data_dir(&data_dir, &directory.join("again")).await?;
    Ok(saved.file.digest())
}

/// The files of a directory that may be its newest backup.
struct Newest {
    file: PathBuf,
    /// The latest of the files that are dated in the future. Their real age is unknown.
    postdated: Option<PathBuf>,
    /// Every backup in the directory.
    all: Vec<PathBuf>,
}

/// Chooses by the date in the name, because a copy changes the modification time. That time decides
/// only if no name has a date.
fn newest(directory: &Path) -> Result<Newest, CommandError> {
    let failed = |source| CommandError::File { path: directory.to_owned(), source };
    let now = Some(AmzDate::from_unix(wall()));
    let mut past = None;
    let mut future = None;
    let mut all = Vec::new();
    for entry in fs::read_dir(directory).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let path = entry.path();
        if !input::is_backup(&path) {
            continue;
        }
        all.push(path.clone());
        let date = date_in_name(&path);
        let modified = entry.metadata().and_then(|data| data.modified()).ok();
        let latest = if date > now { &mut future } else { &mut past };
        *latest = latest.take().max(Some((date, modified, path)));
    }
    match [past, future].map(|latest| latest.map(|(.., path)| path)) {
        [Some(file), postdated] => Ok(Newest { file, postdated, all }),
        [None, Some(file)] => Ok(Newest { file, postdated: None, all }),
        [None, None] => Err(CommandError::Snapshot(format!(
            "no file in {} ends with .snap, .sealed or .db",
            directory.display()
        ))),
    }
}

/// Returns the backup of the same node with the highest revision, if that is above the revision of
/// `newest`. This happens when a cluster loses its data and backs up the empty store.
fn with_higher_revision<'a>(
    newest: &Path,
    all: &'a [PathBuf],
    key: Option<&ClusterKey>,
) -> Option<&'a PathBuf> {
    let revision = |path: &Path| {
        let file = fs::File::open(path).ok()?;
        match key.filter(|_| is_sealed(&file)) {
            Some(key) => read_revision(key.read_sealed(BufReader::new(file)).ok()?).ok(),
            None => read_revision(file).ok(),
        }
    };
    let node = |path: &Path| Some(path.file_stem()?.to_str()?.rsplit_once('-')?.0.to_owned());
    let own = all.iter().filter(|path| node(path) == node(newest));
    let (highest, path) = own.filter_map(|path| Some((revision(path)?, path))).max()?;
    (highest > revision(newest)?).then_some(path)
}

/// Returns the date of a scheduled backup, `NODE-DATE.snap`.
fn date_in_name(path: &Path) -> Option<AmzDate> {
    AmzDate::parse(path.file_stem()?.to_str()?.rsplit('-').next()?.as_bytes())
}
