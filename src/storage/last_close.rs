//! Frees the blocks of a removed file in the background.
//!
//! Whoever closes a removed file last waits until the file system has freed it, which takes seconds
//! for a few gigabytes. Any reader may be the last, including the thread that applies the log.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use tokio::runtime::Handle;

/// One more handle of a file. Drop it after all others: if the file has been removed by then, it is
/// closed on a blocking thread of the runtime in which it was opened.
#[derive(Debug)]
pub(crate) struct LastClose(Option<(File, Handle)>);

impl LastClose {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        Ok(Self(Some(File::open(path)?).zip(Handle::try_current().ok())))
    }
}

impl Drop for LastClose {
    fn drop(&mut self) {
        if let Some((file, runtime)) = self.0.take()
            && file.metadata().is_ok_and(|file| file.nlink() == 0)
        {
            let _entered = runtime.enter();
            drop(crate::runtime::start_blocking(move || drop(file)));
        }
    }
}
