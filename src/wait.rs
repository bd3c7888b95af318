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

    /// Returns the value, or the text to append to the message of a timeout.
    fn into_result(self) -> Result<Self::Value, String>;
}

impl Attempt for bool {
    type Value = ();

    fn into_result(self) -> Result<(), String> {
        self.then_some(()).into_result()
    }
}

impl<T> Attempt for Option<T> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.ok_or_else(String::new)
    }
}

impl<T, E: Debug> Attempt for Result<T, E> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.map_err(|error| format!("; the last error was {error:?}"))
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
                Err(text) => failure = text,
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
    let (started, mut failure) = (clock::monotonic(), String::new());
    for pause in pauses().take_while(|_| started.elapsed() < WAIT_MAX) {
        match attempt().into_result() {
            Ok(value) => return value,
            Err(text) => failure = text,
        }
        thread::park_timeout(pause);
    }
    panic!("timed out waiting: {what}{failure}");
}

/// The pauses between attempts. They start short, because most conditions hold within milliseconds.
fn pauses() -> impl Iterator<Item = Duration> {
    iter::successors(Some(Duration::from_millis(1)), |pause| Some(PAUSE_MAX.min(*pause * 2)))
}
