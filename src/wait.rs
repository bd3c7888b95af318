//! Waiting for a condition in the crate's unit and integration tests.
//!
//! Every wait has the same limit, and panics when it is reached. Only a failing test waits that long.

use std::fmt::Debug;
use std::future::IntoFuture;
use std::panic::Location;
use std::time::Duration;
use std::{iter, thread};

use tokio::time::{sleep, timeout};

use crate::clock;

/// Turns a hang into a failure. It is far above what any step takes on a busy machine.
pub const WAIT_MAX: Duration = Duration::from_secs(120);

/// The longest pause between two attempts.
const PAUSE_MAX: Duration = Duration::from_millis(20);

/// The result of one attempt: a `bool`, an `Option` or a `Result`.
pub trait Attempt {
    /// What a successful attempt yields.
    type Value;
    /// What a failed attempt yields.
    type Error: Debug;

    /// Returns the value, or the error to show after a timeout if there is one.
    fn into_result(self) -> Result<Self::Value, Option<Self::Error>>;
}

impl Attempt for bool {
    type Value = ();
    type Error = ();

    fn into_result(self) -> Result<(), Option<Self::Error>> {
        self.then_some(()).into_result()
    }
}

impl<T> Attempt for Option<T> {
    type Value = T;
    type Error = ();

    fn into_result(self) -> Result<T, Option<Self::Error>> {
        self.ok_or(None)
    }
}

impl<T, E: Debug> Attempt for Result<T, E> {
    type Value = T;
    type Error = E;

    fn into_result(self) -> Result<T, Option<Self::Error>> {
        self.map_err(Some)
    }
}

/// Awaits `future`, and panics with the caller's location if that takes longer than [`WAIT_MAX`].
#[track_caller]
pub fn soon<F: IntoFuture>(future: F) -> impl Future<Output = F::Output> {
    let caller = Location::caller();
    let future = Box::pin(future.into_future());
    async move {
        timeout(WAIT_MAX, future).await.unwrap_or_else(|_| panic!("timed out waiting at {caller}"))
    }
}

/// Repeats `attempt` until it succeeds. `what` describes the condition.
pub async fn eventually<A: Attempt>(what: &str, mut attempt: impl AsyncFnMut() -> A) -> A::Value {
    let mut failure = String::new();
    let attempts = async {
        for pause in pauses() {
            match attempt().await.into_result() {
                Ok(value) => return Some(value),
                Err(error) => failure = describe(error),
            }
            sleep(pause).await;
        }
        None
    };
    let value = timeout(WAIT_MAX, attempts).await.ok().flatten();
    value.unwrap_or_else(|| panic!("timed out waiting: {what}{failure}"))
}

/// Like [`eventually`], but blocks the thread.
#[track_caller]
pub fn wait_for<A: Attempt>(what: &str, mut attempt: impl FnMut() -> A) -> A::Value {
    let started = clock::monotonic();
    let mut failure = String::new();
    for pause in pauses().take_while(|_| started.elapsed() < WAIT_MAX) {
        match attempt().into_result() {
            Ok(value) => return value,
            Err(error) => failure = describe(error),
        }
        thread::park_timeout(pause);
    }
    panic!("timed out waiting: {what}{failure}");
}

/// Lets the paused clock of a test advance by a millisecond at a time, whenever its tasks are idle.
///
/// This is for tests of short timeouts whose sockets all belong to one runtime. A clock that is only
/// paused jumps to the next timeout while a response is in a socket. A real clock also counts the
/// time in which the test did not run.
#[expect(clippy::disallowed_methods, reason = "the task ends with the test's runtime")]
pub fn pace_clock() {
    const STEP: Duration = Duration::from_millis(1);
    tokio::spawn(async {
        loop {
            sleep(STEP).await;
            // The kernel gets this long to deliver what was sent.
            thread::sleep(STEP);
        }
    });
}

fn describe(error: Option<impl Debug>) -> String {
    error.map(|error| format!("; the last error was {error:?}")).unwrap_or_default()
}

/// The pauses between attempts. They start short, because most conditions hold within milliseconds.
fn pauses() -> impl Iterator<Item = Duration> {
    iter::successors(Some(Duration::from_millis(1)), |pause| Some(PAUSE_MAX.min(*pause * 2)))
}
