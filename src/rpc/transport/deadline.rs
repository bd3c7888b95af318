//! Deadlines. They are sent as the remaining time, and clamped on arrival.
//!
//! tarpc has its own timer for every call. When it fires, tarpc drops the call without a response
//! and logs an error. Callers should get a typed error instead, so tarpc's timer is set [`GRACE`]
//! later than the deadline. The timeouts that count are our own: the caller's around the call, and
//! the server's around the handler. Only the real remaining time is sent.

use std::time::{Duration, Instant};

use tarpc::context::Context;

use super::limits::DEADLINE_MAX;
use crate::clock;

/// How much later than the deadline tarpc's own timer fires.
const GRACE: Duration = Duration::from_secs(2);

/// Returns the context for a call that must complete within `timeout`, which is limited to
/// [`DEADLINE_MAX`].
///
/// tarpc's timer does not cover a call that waits for a connection whose other end has stopped
/// reading. The caller must therefore put its own timeout around the call as well.
pub fn call_context(timeout: Duration) -> Context {
    let mut context = Context::current();
    context.deadline = clock::monotonic() + timeout.min(DEADLINE_MAX) + GRACE;
    context
}

/// Shortens the deadline of a call, so that no more than `max` remains.
pub fn shorten(context: &mut Context, max: Duration) {
    if let Some(latest) = clock::monotonic().checked_add(max.saturating_add(GRACE)) {
        context.deadline = context.deadline.min(latest);
    }
}

/// Returns the remaining time of a call, for its handler.
pub fn remaining(context: &Context) -> Duration {
    until(context.deadline)
}

/// Returns the remaining time until a deadline made by [`call_context`] or [`from_wire`].
fn until(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(clock::monotonic()).saturating_sub(GRACE)
}

/// Returns the remaining time in milliseconds, rounded up, as it is sent.
pub(super) fn to_wire(deadline: Instant) -> u64 {
    let micros = until(deadline).as_micros();
    u64::try_from(micros.div_ceil(1_000)).unwrap_or(u64::MAX)
}

/// Converts a received remaining time to tarpc's deadline, after limiting it.
pub(super) fn from_wire(remaining_ms: u64) -> Instant {
    clock::monotonic() + Duration::from_millis(remaining_ms).min(DEADLINE_MAX) + GRACE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_absurd_deadline_is_clamped() {
        for context in [call_context(Duration::MAX), {
            let mut context = Context::current();
            context.deadline = from_wire(u64::MAX);
            context
        }] {
            let rest = remaining(&context);
            assert!(rest <= DEADLINE_MAX && rest > DEADLINE_MAX - Duration::from_secs(5));
        }
    }

    #[test]
    fn the_wire_carries_the_remaining_time_without_the_grace() {
        let sent = to_wire(call_context(Duration::from_secs(5)).deadline);
        assert!((4_000..=5_000).contains(&sent), "{sent}");
    }

    #[test]
    fn a_deadline_is_only_ever_shortened() {
        for (asked, left) in [(5, 2), (1, 1)] {
            let mut context = call_context(Duration::from_secs(asked));
            shorten(&mut context, Duration::from_secs(2));
            let rest = remaining(&context).as_secs_f64();
            assert!((left as f64 - 0.5..=left as f64).contains(&rest), "{rest}");
        }
        let mut context = call_context(Duration::from_secs(1));
        shorten(&mut context, Duration::MAX);
        assert!(!remaining(&context).is_zero());
    }

    #[test]
    fn a_deadline_that_passed_leaves_nothing() {
        let context = call_context(Duration::ZERO);
        assert_eq!(remaining(&context), Duration::ZERO);
        assert_eq!(to_wire(context.deadline), 0);
        assert_eq!(to_wire(clock::monotonic()), 0);
    }
}
