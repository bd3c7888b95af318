//! The clocks, the processor and the disk of one machine.

use super::{NEVER, Nanos, SECOND};

/// The value of the monotonic clocks at the start of a run.
const UPTIME: Nanos = 100_000 * SECOND;
/// The value of a correct wall clock at the start of a run.
const DATE: Nanos = 1_800_000_000 * SECOND;
const MILLION: i64 = 1_000_000;

#[derive(Clone, Debug, Default)]
pub struct Machine {
    /// The number of processes that have ended here. Threads of an ended process cannot write.
    pub ended: u32,
    /// How much faster than true time its clocks run, in parts per million. Constant during a run.
    pub drift_ppm: i64,
    pub wall_offset: i64,
    pub is_paused: bool,
    /// Its tasks do not run before this time.
    pub busy_until: Nanos,
    /// Whether its tasks are waiting for a lock that is held during a hung sync.
    pub awaits_disk: bool,
    /// `None` on a client machine.
    pub disk: Option<Disk>,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Disk {
    /// A sync takes between half of this time and all of it.
    pub sync_time: Nanos,
    pub hangs: bool,
    pub fails: bool,
}

impl Machine {
    pub fn monotonic(&self, now: Nanos) -> Nanos {
        (UPTIME + now).saturating_add_signed(now.cast_signed() * self.drift_ppm / MILLION)
    }

    pub fn wall(&self, now: Nanos) -> Nanos {
        (DATE + self.monotonic(now)).saturating_add_signed(self.wall_offset)
    }

    /// Returns the first true time at which the monotonic clock shows at least `reading`.
    pub fn true_time(&self, reading: Nanos) -> Nanos {
        let rate = (MILLION + self.drift_ppm) as u128;
        let elapsed = u128::from(reading.saturating_sub(UPTIME)) * MILLION as u128;
        // Add one, because `monotonic` rounds too.
        (elapsed.div_ceil(rate) + 1).try_into().unwrap_or(NEVER)
    }

    pub fn disk_hangs(&self) -> bool {
        self.disk.is_some_and(|disk| disk.hangs)
    }

    /// Returns when its tasks may run next.
    pub fn free_at(&self) -> Nanos {
        let is_stuck = self.is_paused || self.awaits_disk && self.disk_hangs();
        if is_stuck { NEVER } else { self.busy_until }
    }
}
