//! Decides which connections of a listener may stay.
//!
//! ```text
//!   accepted --enter--> unknown --admit--> known
//!                          |                 | the holder has its share already
//!                          |                 +--> refused, or still unknown, as the protocol likes
//!                          +--> too many: the oldest one of the busiest address is closed
//! ```
//!
//! Whoever connects has said nothing yet, so it gets one of a few places for unknown callers. A caller
//! that has proven who it is moves on and leaves that place to the next.
//!
//! # What must stay true
//! - A new connection always gets a place. Strangers can only close strangers' connections, and
//!   those of the address that has most of them first.
//! - No holder has more places than it leaves free, or eight times as many with bursts. So there is
//!   always room for another one.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

/// How many connections of unknown callers a listener has at a time. A handshake takes a few round
/// trips, so these suffice for a thousand of new connections a second.
pub const UNKNOWN_MAX: usize = 256;

/// With bursts, how many times the free places one holder may have.
const BURST_SHARE: usize = 8;
/// For how long new connections wait while none of the unknown is admitted.
const BURST_PATIENCE: Duration = Duration::from_secs(1);
/// How often they look for a place.
const BURST_POLL: Duration = Duration::from_millis(2);

/// Where a connection comes from. A network of IPv6 is one source, because one machine has all of
/// its addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Source(IpAddr);

impl Source {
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

/// The places of one listener.
#[derive(Clone, Debug)]
pub(super) struct Places(Arc<Mutex<Table>>);

#[derive(Debug)]
struct Table {
    known_max: usize,
    expects_bursts: bool,
    /// Counts the admissions.
    admitted: u64,
    /// Whether strangers fill the places of the unknown, so that waiting is of no use.
    is_flooded: bool,
    next: u64,
    /// By number, so the oldest is first.
    unknown: BTreeMap<u64, Unknown>,
    /// The holder of each connection, and how many each holder has.
    known: HashMap<u64, Arc<str>>,
    holders: HashMap<Arc<str>, usize>,
}

#[derive(Debug)]
struct Unknown {
    source: Source,
    closed: Arc<Notify>,
}

/// The place of one connection. Dropping it frees the place.
#[derive(Debug)]
pub struct Place {
    table: Arc<Mutex<Table>>,
    number: u64,
    closed: Arc<Notify>,
}

/// A holder has as many connections as it may have now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the caller has {held} connections already")]
pub struct ShareTaken {
    /// How many it has.
    pub held: usize,
}

impl Places {
    /// Creates places for `known_max` connections of known callers, and for [`UNKNOWN_MAX`] others.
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

    /// Returns when the next connection should be accepted. During a burst the others wait in the
    /// system's queue, because closing half-made connections would only make their clients start again.
    pub(super) async fn next_turn(&self) {
        let mut progress = (lock(&self.0).admitted, Instant::now());
        loop {
            {
                let mut table = lock(&self.0);
                if table.admitted != progress.0 {
                    progress = (table.admitted, Instant::now());
                }
                table.is_flooded &= table.unknown.len() >= UNKNOWN_MAX / 2;
                table.is_flooded |= progress.1.elapsed() >= BURST_PATIENCE;
                if !table.expects_bursts || table.is_flooded || table.unknown.len() < UNKNOWN_MAX {
                    return;
                }
            }
            sleep(BURST_POLL).await;
        }
    }

    /// Gives a new connection a place among the unknown.
    pub(super) fn enter(&self, address: IpAddr) -> Place {
        let closed = Arc::new(Notify::new());
        let number =
            lock(&self.0).enter(Unknown { source: Source::of(address), closed: closed.clone() });
        Place { table: Arc::clone(&self.0), number, closed }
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
        let mut counts: HashMap<Source, usize> = HashMap::new();
        for unknown in self.unknown.values() {
            *counts.entry(unknown.source).or_default() += 1;
        }
        let most = counts.values().copied().max()?;
        let mut oldest_first = self.unknown.iter();
        oldest_first.find(|(_, unknown)| counts[&unknown.source] == most).map(|(number, _)| *number)
    }

    fn admit(&mut self, number: u64, holder: &str) -> Result<(), ShareTaken> {
        let held = self.holders.get(holder).copied().unwrap_or_default();
        let free = self.known_max.saturating_sub(self.known.len());
        if held >= free.saturating_mul(if self.expects_bursts { BURST_SHARE } else { 1 }) {
            return Err(ShareTaken { held });
        }
        // One that was closed a moment ago is still to end.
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

impl Place {
    /// Returns a place of a listener that has no other.
    #[cfg(test)]
    pub fn alone() -> Self {
        Places::new(1).enter(Ipv6Addr::LOCALHOST.into())
    }

    /// Moves the connection to those of known callers. `holder` is who has proven to be there. A
    /// connection that is known already stays with its first holder.
    ///
    /// # Errors
    /// [`ShareTaken`]: the holder has no fewer connections than are free. This one stays unknown.
    pub fn admit(&self, holder: &str) -> Result<(), ShareTaken> {
        let mut table = lock(&self.table);
        if table.known.contains_key(&self.number) {
            Ok(())
        } else {
            table.admit(self.number, holder)
        }
    }

    /// Returns whether the caller is known.
    pub fn is_known(&self) -> bool {
        lock(&self.table).known.contains_key(&self.number)
    }

    /// Returns when the place was given to another connection.
    pub(super) async fn closed(&self) {
        self.closed.notified().await;
    }
}

impl Drop for Place {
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

    const STRANGER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));
    const FRIEND: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 2));

    fn is_closed(place: &Place) -> bool {
        place.closed().now_or_never().is_some()
    }

    #[test]
    fn a_stranger_closes_its_own_connections_only() {
        let places = Places::new(4);
        let friend = places.enter(FRIEND);
        let mut strangers: Vec<_> = (0..UNKNOWN_MAX - 1).map(|_| places.enter(STRANGER)).collect();
        assert!(!strangers.iter().any(is_closed), "as many as there are places");
        strangers.extend((0..2 * UNKNOWN_MAX).map(|_| places.enter(STRANGER)));
        assert!(!is_closed(&friend));
        let open = strangers.iter().filter(|place| !is_closed(place)).count();
        assert_eq!(open, UNKNOWN_MAX - 1);
        drop(strangers);
        assert_eq!(lock(&places.0).unknown.len(), 1);
    }

    #[test]
    fn among_equals_the_oldest_goes() {
        let places = Places::new(4);
        let network =
            |number: u128| IpAddr::V6(Ipv6Addr::from_bits((0x2001_0db8 << 96) | (number << 64)));
        let first = places.enter(network(0));
        let others: Vec<_> =
            (1..=UNKNOWN_MAX as u128).map(|number| places.enter(network(number))).collect();
        assert!(is_closed(&first));
        assert!(!others.iter().any(is_closed));
        let same =
            [1, 2].map(|host| Source::of(Ipv6Addr::from_bits((0x2001_0db8 << 96) | host).into()));
        assert_eq!(same[0], same[1], "a network is one source");
    }

    #[test]
    fn nobody_holds_more_than_is_left() {
        let places = Places::new(8);
        let enter = |holder: &str| {
            let place = places.enter(FRIEND);
            place.admit(holder).map(|()| place)
        };
        let greedy: Vec<_> = std::iter::from_fn(|| enter("greedy").ok()).collect();
        assert_eq!(greedy.len(), 4);
        let second: Vec<_> = std::iter::from_fn(|| enter("second").ok()).collect();
        assert_eq!(second.len(), 2);
        let third = enter("third").expect("there is room for one more");
        assert_eq!(enter("third").expect_err("its share"), ShareTaken { held: 1 });
        assert!(third.is_known() && third.admit("somebody else").is_ok());
        drop((greedy, second, third));
        assert!(lock(&places.0).holders.is_empty() && lock(&places.0).known.is_empty());
    }
}
