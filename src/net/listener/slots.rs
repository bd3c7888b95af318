//! Connection slots: decides which connections of a listener may stay open.
//!
//! ```text
//!   accepted --enter--> unknown --admit--> known
//!                          |                 | the caller has reached its limit
//!                          |                 +--> refused or left unknown, as the protocol decides
//!                          +--> too many: the oldest one of the busiest address is closed
//! ```
//!
//! A new connection is unauthenticated, so it gets one of a few slots for *unknown* callers. Once
//! the caller has authenticated, the connection becomes *known* and frees that slot.
//!
//! # Invariants
//! - A new connection always gets a slot. It can only evict another unknown connection, starting
//!   with the address that has the most of them.
//! - No caller holds more slots than remain free, or eight times as many with bursts. So another
//!   caller can always connect.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::sync::{Mutex, MutexGuard};

/// Maximum number of unauthenticated connections per listener. A handshake takes a few round trips,
/// so this is enough for a thousand new connections a second.
pub const UNKNOWN_MAX: usize = 256;

/// With bursts, one caller may hold this many times the number of free slots.
const BURST_SHARE: usize = 8;
/// How long new connections wait for a slot while no unknown connection gets admitted.
const BURST_WAIT_MAX: Duration = Duration::from_secs(1);
/// How often the accept loop checks for a free slot.
const BURST_POLL: Duration = Duration::from_millis(2);

/// The origin of a connection. An IPv6 /64 counts as one origin, because one machine can use all of
/// its addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Origin(IpAddr);

impl Origin {
    fn of(address: IpAddr) -> Self {
        Self(match address.to_canonical() {
            IpAddr::V6(address) => {
                let network = address.to_bits() & !u128::from(u64::MAX);
                Ipv6Addr::from_bits(network).into()
            }
            address @ IpAddr::V4(_) => address,
        })
    }
}

/// The connection slots of one listener.
#[derive(Clone, Debug)]
pub(super) struct Slots(Arc<Mutex<Table>>);

#[derive(Debug)]
struct Table {
    known_max: usize,
    expects_bursts: bool,
    /// Counts the admissions.
    admitted: u64,
    /// Whether the unknown slots are full of connections that do not authenticate, so that waiting
    /// is pointless.
    is_flooded: bool,
    next: u64,
    /// Keyed by connection number, so the oldest is first.
    unknown: BTreeMap<u64, Unknown>,
    /// The caller of each known connection. `holders` counts the connections of each caller.
    known: HashMap<u64, Arc<str>>,
    holders: HashMap<Arc<str>, usize>,
}

#[derive(Debug)]
struct Unknown {
    origin: Origin,
    closed: Arc<Notify>,
}

/// The slot of one connection. Dropping it frees the slot.
#[derive(Debug)]
pub struct ConnectionSlot {
    table: Arc<Mutex<Table>>,
    number: u64,
    closed: Arc<Notify>,
}

/// The caller has reached its connection limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the caller has reached its limit of {held} connections")]
pub struct CallerLimitReached {
    /// The number of connections that it has.
    pub held: usize,
}

impl Slots {
    /// Creates slots for `known_max` authenticated connections, and for [`UNKNOWN_MAX`] others.
    pub(super) fn new(known_max: usize) -> Self {
        Self(Arc::new(Mutex::new(Table {
            known_max,
            expects_bursts: false,
            admitted: 0,
            is_flooded: false,
            next: 0,
            unknown: BTreeMap::new(),
            known: HashMap::new(),
            holders: HashMap::new(),
        })))
    }

    /// See [`ConnectionLimits::expects_bursts`](super::ConnectionLimits::expects_bursts).
    pub(super) fn expecting_bursts(self, expects_bursts: bool) -> Self {
        lock(&self.0).expects_bursts = expects_bursts;
        self
    }

    /// Waits until the next connection should be accepted. During a burst, connections wait in the
    /// kernel's backlog, because evicting half-finished handshakes would only make their clients
    /// reconnect.
    pub(super) async fn next_turn(&self) {
        let mut progress = (lock(&self.0).admitted, Instant::now());
        loop {
            {
                let mut table = lock(&self.0);
                if table.admitted != progress.0 {
                    progress = (table.admitted, Instant::now());
                }
                table.is_flooded &= table.unknown.len() >= UNKNOWN_MAX / 2;
                table.is_flooded |= progress.1.elapsed() >= BURST_WAIT_MAX;
                if !table.expects_bursts || table.is_flooded || table.unknown.len() < UNKNOWN_MAX {
                    return;
                }
            }
            sleep(BURST_POLL).await;
        }
    }

    /// Assigns an unknown slot to a new connection.
    pub(super) fn enter(&self, address: IpAddr) -> ConnectionSlot {
        let closed = Arc::new(Notify::new());
        let number =
            lock(&self.0).enter(Unknown { origin: Origin::of(address), closed: closed.clone() });
        ConnectionSlot { table: Arc::clone(&self.0), number, closed }
    }
}

impl Table {
    fn enter(&mut self, newcomer: Unknown) -> u64 {
        let number = self.next;
        self.next += 1;
        self.unknown.insert(number, newcomer);
        if self.unknown.len() > UNKNOWN_MAX
            && let Some(oldest) = self.oldest_of_the_busiest()
            && let Some(evicted) = self.unknown.remove(&oldest)
        {
            evicted.closed.notify_one();
        }
        number
    }

    fn oldest_of_the_busiest(&self) -> Option<u64> {
        let mut counts: HashMap<Origin, usize> = HashMap::new();
        for unknown in self.unknown.values() {
            *counts.entry(unknown.origin).or_default() += 1;
        }
        let most = counts.values().copied().max()?;
        let mut oldest_first = self.unknown.iter();
        oldest_first.find(|(_, unknown)| counts[&unknown.origin] == most).map(|(number, _)| *number)
    }

    fn admit(&mut self, number: u64, holder: &str) -> Result<(), CallerLimitReached> {
        let held = self.holders.get(holder).copied().unwrap_or_default();
        let free = self.known_max.saturating_sub(self.known.len());
        if held >= free.saturating_mul(if self.expects_bursts { BURST_SHARE } else { 1 }) {
            return Err(CallerLimitReached { held });
        }
        // The connection may have just been evicted, and not be closed yet.
        if self.unknown.remove(&number).is_some() {
            self.admitted += 1;
            let holder: Arc<str> = holder.into();
            self.known.insert(number, holder.clone());
            *self.holders.entry(holder).or_default() += 1;
        }
        Ok(())
    }

    fn leave(&mut self, number: u64) {
        self.unknown.remove(&number);
        let Some(holder) = self.known.remove(&number) else { return };
        if let Some(held) = self.holders.get_mut(&holder) {
            *held -= 1;
            if *held == 0 {
                self.holders.remove(&holder);
            }
        }
    }
}

impl ConnectionSlot {
    /// Marks the connection as known. `holder` identifies the authenticated caller. A connection
    /// that is already known keeps its first holder.
    ///
    /// # Errors
    /// Fails with [`CallerLimitReached`] if the caller has too many connections. This one then
    /// stays unknown.
    pub fn admit(&self, holder: &str) -> Result<(), CallerLimitReached> {
        let mut table = lock(&self.table);
        if table.known.contains_key(&self.number) {
            Ok(())
        } else {
            table.admit(self.number, holder)
        }
    }

    /// Returns whether the connection has been admitted.
    pub fn is_known(&self) -> bool {
        lock(&self.table).known.contains_key(&self.number)
    }

    /// Waits until the connection is evicted.
    pub(super) async fn closed(&self) {
        self.closed.notified().await;
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        lock(&self.table).leave(self.number);
    }
}

fn lock(table: &Mutex<Table>) -> MutexGuard<'_, Table> {
    table.lock()
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const FLOODER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));
    const OTHER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 2));

    fn is_closed(slot: &ConnectionSlot) -> bool {
        slot.closed().now_or_never().is_some()
    }

    #[test]
    fn a_flood_evicts_only_connections_from_its_own_address() {
        let slots = Slots::new(4);
        let other = slots.enter(OTHER);
        let mut flood: Vec<_> = (0..UNKNOWN_MAX - 1).map(|_| slots.enter(FLOODER)).collect();
        assert!(!flood.iter().any(is_closed), "as many as there are slots");
        flood.extend((0..2 * UNKNOWN_MAX).map(|_| slots.enter(FLOODER)));
        assert!(!is_closed(&other));
        let open = flood.iter().filter(|slot| !is_closed(slot)).count();
        assert_eq!(open, UNKNOWN_MAX - 1);
        drop(flood);
        assert_eq!(lock(&slots.0).unknown.len(), 1);
    }

    #[test]
    fn the_oldest_connection_is_evicted_on_a_tie() {
        let slots = Slots::new(4);
        let network =
            |number: u128| IpAddr::V6(Ipv6Addr::from_bits((0x2001_0db8 << 96) | (number << 64)));
        let first = slots.enter(network(0));
        let others: Vec<_> =
            (1..=UNKNOWN_MAX as u128).map(|number| slots.enter(network(number))).collect();
        assert!(is_closed(&first));
        assert!(!others.iter().any(is_closed));
        let same =
            [1, 2].map(|host| Origin::of(Ipv6Addr::from_bits((0x2001_0db8 << 96) | host).into()));
        assert_eq!(same[0], same[1], "a network is one origin");
    }

    #[test]
    fn no_caller_holds_more_slots_than_remain_free() {
        let slots = Slots::new(8);
        let enter = |holder: &str| {
            let slot = slots.enter(OTHER);
            slot.admit(holder).map(|()| slot)
        };
        let greedy: Vec<_> = std::iter::from_fn(|| enter("greedy").ok()).collect();
        assert_eq!(greedy.len(), 4);
        let second: Vec<_> = std::iter::from_fn(|| enter("second").ok()).collect();
        assert_eq!(second.len(), 2);
        let third = enter("third").expect("one more caller fits");
        assert_eq!(enter("third").expect_err("its share"), CallerLimitReached { held: 1 });
        assert!(third.is_known() && third.admit("somebody else").is_ok());
        drop((greedy, second, third));
        assert!(lock(&slots.0).holders.is_empty() && lock(&slots.0).known.is_empty());
    }
}
