//! Per-node clocks. Each is controlled through a file that the node's process maps.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{Ordering, fence};

use super::Cluster;
use crate::system::monotonic_ns;

/// One node's clock, as `shim/clock.c` reads it: five words of eight bytes.
pub(super) struct Clock {
    path: PathBuf,
    file: fs::File,
    sequence: u64,
    real_anchor_ns: i64,
    fake_anchor_ns: i64,
    wall_offset_ns: i64,
    rate: f64,
}

impl Clock {
    /// Creates a clock that matches the real one.
    pub(super) fn new(root: &Path, slot: usize) -> Result<Self, String> {
        let path = root.join(format!("clock{slot}"));
        let file = fs::File::options().create(true).truncate(true).write(true).open(&path);
        let file = file.map_err(|error| format!("{}: {error}", path.display()))?;
        let now = monotonic_ns();
        let mut clock = Self {
            path,
            file,
            sequence: 0,
            real_anchor_ns: now,
            fake_anchor_ns: now,
            wall_offset_ns: 0,
            rate: 1.0,
        };
        clock.write();
        Ok(clock)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Advances the monotonic clock by `jump_ns`, and lets it continue from there at `rate`.
    fn change(&mut self, rate: f64, jump_ns: i64) {
        let now = monotonic_ns();
        let elapsed = (now - self.real_anchor_ns) as f64 * self.rate;
        self.fake_anchor_ns += elapsed as i64 + jump_ns;
        self.real_anchor_ns = now;
        self.rate = rate;
        self.write();
    }

    fn write(&mut self) {
        let word = |at: u64, bytes: [u8; 8]| {
            self.file.write_all_at(&bytes, at * 8).expect("the clock's file");
        };
        word(0, (self.sequence + 1).to_ne_bytes());
        fence(Ordering::SeqCst);
        word(1, self.real_anchor_ns.to_ne_bytes());
        word(2, self.fake_anchor_ns.to_ne_bytes());
        word(3, self.wall_offset_ns.to_ne_bytes());
        word(4, self.rate.to_ne_bytes());
        fence(Ordering::SeqCst);
        word(0, (self.sequence + 2).to_ne_bytes());
        self.sequence += 2;
    }
}

impl Cluster {
    /// Sets the rate of a node's clocks. 1.0 is real time.
    pub fn set_clock_rate(&mut self, slot: usize, rate: f64) {
        if let Some(clock) = &mut self.clocks[slot] {
            let recorded = &mut self.world.leases.lock().unwrap().clocks;
            recorded.slowest = recorded.slowest.min(rate);
            recorded.fastest = recorded.fastest.max(rate);
            clock.change(rate, 0);
        }
    }

    /// Advances all clocks of a node, as if its machine had been suspended.
    pub fn jump_clock(&mut self, slot: usize, ms: u64) {
        if let Some(clock) = &mut self.clocks[slot] {
            self.world.leases.lock().unwrap().clocks.jumps.push(self.world.now());
            let rate = clock.rate;
            clock.change(rate, ms as i64 * 1_000_000);
        }
    }

    /// Sets the offset of a node's wall clock.
    pub fn set_wall_offset(&mut self, slot: usize, seconds: i64) {
        if let Some(clock) = &mut self.clocks[slot] {
            clock.wall_offset_ns = seconds * 1_000_000_000;
            let rate = clock.rate;
            clock.change(rate, 0);
        }
    }

    /// Restores the correct wall clock and rate. The monotonic clock keeps its accumulated offset.
    pub(super) fn reset_clock(&mut self, slot: usize) {
        if let Some(clock) = &mut self.clocks[slot] {
            clock.change(1.0, 0);
            clock.wall_offset_ns = clock.real_anchor_ns - clock.fake_anchor_ns;
            clock.change(1.0, 0);
        }
    }
}
