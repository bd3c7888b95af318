//! How much of a snapshot file has arrived, for a reader that keeps up with the one who receives it.
//!
//! # What must stay true
//! - A reader gets only bytes that have arrived.
//! - No reader goes on forever: it fails when the receiver gives up, and when nothing more has arrived
//!   for too long, whatever the receiver says meanwhile.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

/// The receiver's side. Dropping it gives up: readers fail, even if everything is there.
#[derive(Debug)]
pub struct Arrival(Arc<Shared>);

/// The readers' side.
#[derive(Clone, Debug)]
pub struct Arrived {
    shared: Arc<Shared>,
    quiet_max: Duration,
}

#[derive(Debug, Default)]
struct Shared {
    progress: Mutex<Progress>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Progress {
    bytes: u64,
    is_over: bool,
}

/// Both sides of a file of which nothing has arrived yet. A reader fails when nothing more has
/// arrived for `quiet_max`.
pub fn arrival(quiet_max: Duration) -> (Arrival, Arrived) {
    let shared = Arc::<Shared>::default();
    (Arrival(Arc::clone(&shared)), Arrived { shared, quiet_max })
}

impl Arrival {
    /// The first `bytes` of the file are in it.
    pub fn reached(&self, bytes: u64) {
        self.0.lock().bytes = bytes;
        self.0.changed.notify_all();
    }
}

impl Drop for Arrival {
    fn drop(&mut self) {
        self.0.lock().is_over = true;
        self.0.changed.notify_all();
    }
}

impl Arrived {
    /// Waits until more than `offset` bytes are there. Returns how many there are. Blocks.
    ///
    /// # Errors
    /// The receiver gave up, or nothing beyond `offset` has arrived for too long.
    pub(super) fn beyond(&self, offset: u64) -> io::Result<u64> {
        let Shared { progress, changed } = &*self.shared;
        let mut progress = progress.lock();
        let waits = |progress: &mut Progress| !progress.is_over && progress.bytes <= offset;
        changed.wait_while_for(&mut progress, waits, self.quiet_max);
        if progress.is_over {
            return Err(io::Error::other("the rest of the file will not come"));
        }
        if progress.bytes <= offset {
            Err(io::ErrorKind::TimedOut.into())
        } else {
            Ok(progress.bytes)
        }
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock()
    }
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "tests start their own tasks")]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_that_stands_still_is_given_up_however_often_it_is_begun_again() {
        let (arrival, arrived) = arrival(Duration::from_millis(30));
        let (over, is_over) = std::sync::mpsc::channel();
        let again = std::thread::spawn(move || {
            while is_over.recv_timeout(Duration::from_millis(3)).is_err() {
                arrival.reached(7);
            }
        });
        assert_eq!(arrived.beyond(6).expect("it is there"), 7);
        let error = arrived.beyond(7).expect_err("nothing more comes");
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        over.send(()).expect("it waits for that");
        again.join().expect("it does not panic");
        // Everything that was wanted is there, and nobody wants it any more.
        assert!(arrived.beyond(6).is_err());
    }
}
