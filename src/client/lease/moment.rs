//! Time that goes on while the machine is suspended, as it does in the cluster.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::clock::since_boot;

/// How long a wait may go on after a suspend that ended it. Timers do not count a suspend.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// A moment by both clocks. The one that has advanced more is believed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    monotonic: Instant,
    since_boot: Option<Duration>,
}

impl Moment {
    pub(super) fn now() -> Self {
        Self { monotonic: Instant::now(), since_boot: since_boot() }
    }

    /// What is left of `time`, counted from this moment.
    pub(super) fn left_of(self, time: Duration) -> Duration {
        let both = since_boot().zip(self.since_boot);
        let with_suspend = both.map(|(now, then)| now.saturating_sub(then)).unwrap_or_default();
        time.saturating_sub(self.monotonic.elapsed().max(with_suspend))
    }

    /// Waits until `time` has passed since this moment.
    pub(super) async fn wait(self, time: Duration) {
        loop {
            match self.left_of(time) {
                Duration::ZERO => return,
                left => sleep(left.min(LOOK_EVERY)).await,
            }
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    /// Tokio's paused clock stands still, as the monotonic clock does in a suspend.
    #[tokio::test(start_paused = true)]
    async fn time_passes_while_the_monotonic_clock_stands() {
        let (began, really) = (Moment::now(), crate::clock::monotonic());
        while !began.left_of(Duration::from_millis(50)).is_zero() {
            assert!(really.elapsed() < Duration::from_secs(60), "no time is counted");
            std::thread::yield_now();
        }
        began.wait(Duration::from_millis(50)).await;
        assert_eq!(began.monotonic.elapsed(), Duration::ZERO);
    }
}
