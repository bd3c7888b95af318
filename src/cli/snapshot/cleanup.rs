//! Removes unfinished directories when a signal such as Ctrl-C terminates the command.
//!
//! A restore blocks for minutes, so a separate thread waits for the signal. It holds the lock until
//! the process dies. The command therefore cannot report success for a directory that is removed.

use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::{env, fs, io, process, thread};

use crate::cli::failure::CommandError;
use crate::cli::signals::{Signals, terminate_by};
use crate::cli::terminal::Terminal;
use crate::entropy;
use crate::sync::Mutex;

/// The command keeps creating files during the removal, which is repeated this often.
const PASSES: usize = 10;

/// `None` until the thread runs.
static UNFINISHED: Mutex<Option<Vec<Directory>>> = Mutex::new(None);

struct Directory {
    path: PathBuf,
    /// How many of the path and its ancestors did not exist.
    missing: usize,
}

/// Until this is dropped, a signal returns a directory to its former state.
pub(super) struct RemoveOnSignal(PathBuf);

impl RemoveOnSignal {
    /// `path` must be absent or empty.
    pub(super) fn new(path: &Path) -> io::Result<Self> {
        let mut unfinished = UNFINISHED.lock();
        if unfinished.is_none() {
            listen()?;
        }
        let missing = path.ancestors().take_while(|it| !it.exists()).count();
        // A path such as `missing/../other` leads to a directory that nobody has checked.
        if path.ancestors().take(missing).all(|it| !it.ends_with("..")) {
            unfinished.get_or_insert_default().push(Directory { path: path.to_owned(), missing });
        }
        Ok(Self(path.to_owned()))
    }
}

impl Drop for RemoveOnSignal {
    fn drop(&mut self) {
        UNFINISHED.lock().get_or_insert_default().retain(|it| it.path != self.0);
    }
}

/// A private directory that is removed when it is dropped, and by a signal.
pub(super) struct Scratch(RemoveOnSignal);

impl Scratch {
    pub(super) fn inside(parent: &Path) -> Result<Self, CommandError> {
        Self::create(&parent.join(format!("chainfire-restore-{:016x}", entropy::draw::<u64>())))
    }

    /// `path` must be absent.
    pub(super) fn create(path: &Path) -> Result<Self, CommandError> {
        let removal = RemoveOnSignal::new(path)?;
        fs::DirBuilder::new().mode(0o700).create(path).map_err(|error| {
            let is_default = path.parent() == Some(&env::temp_dir());
            let advice = if is_default { "; set TMPDIR to a writable directory" } else { "" };
            CommandError::Snapshot(format!("cannot create {}: {error}{advice}", path.display()))
        })?;
        Ok(Self(removal))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0.0
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(self.path())
            && error.kind() != io::ErrorKind::NotFound
        {
            Terminal::standard().warn(&format!("cannot remove {}: {error}", self.path().display()));
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "like the signal handlers, the thread never ends")]
fn listen() -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let mut signals = {
        let _entered = runtime.enter();
        Signals::listen()?
    };
    let wait = move || {
        let signal = runtime.block_on(signals.next());
        let unfinished = UNFINISHED.lock();
        for _ in 0..PASSES {
            unfinished.iter().flatten().for_each(Directory::remove);
        }
        // The first process of a container cannot signal itself.
        if process::id() != 1 {
            terminate_by(signal);
        }
        process::exit(128 + signal)
    };
    thread::Builder::new().name("cleanup".to_owned()).spawn(wait).map(drop)
}

impl Directory {
    /// Errors are ignored: the process is ending, and a later restore names what is left.
    fn remove(&self) {
        let entries = fs::read_dir(&self.path).into_iter().flatten().flatten();
        for path in entries.map(|it| it.path()).filter(|it| !it.ends_with("lost+found")) {
            let _ = fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path));
        }
        self.path.ancestors().take(self.missing).for_each(|it| drop(fs::remove_dir(it)));
    }
}
