//! Loopback ports for tests, which stay reserved while nothing listens on them.
//!
//! A port that the system assigned can go to another socket as soon as its listener closes. So a test
//! takes its port from here if it starts its server later, restarts it, or needs a port that refuses.
//!
//! The ports lie below the range from which the system assigns. They are divided into blocks, and a
//! process owns a block by keeping a socket bound to its first port until it exits.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Mutex, PoisonError};

use socket2::{Domain, Socket, Type};

const FIRST: u16 = 15_000;
const COUNT: u16 = 15_000;
const BLOCK_PORTS: u16 = 50;

/// The ports of this process.
struct Ports {
    /// The distance of the next candidate from [`FIRST`].
    next: u16,
    /// The sockets that claim the blocks, by port.
    claims: BTreeMap<u16, Socket>,
}

/// Returns a free loopback address that no other test gets, in this process or in another.
///
/// # Panics
/// If other processes own all ports.
pub fn free_address() -> SocketAddr {
    static PORTS: Mutex<Ports> = Mutex::new(Ports { next: 0, claims: BTreeMap::new() });
    let mut ports = PORTS.lock().unwrap_or_else(PoisonError::into_inner);
    let port = (0..COUNT).find_map(|_| ports.take_next().ok());
    loopback(port.unwrap_or_else(|| panic!("no free port between {FIRST} and {}", FIRST + COUNT)))
}

/// Returns several such addresses.
pub fn free_addresses<const N: usize>() -> [SocketAddr; N] {
    std::array::from_fn(|_| free_address())
}

impl Ports {
    /// Returns the next port, or fails if it or its block is in use.
    fn take_next(&mut self) -> io::Result<u16> {
        let port = FIRST + self.next;
        let first_of_block = port - self.next % BLOCK_PORTS;
        self.next = (self.next + 1) % COUNT;
        if let Entry::Vacant(entry) = self.claims.entry(first_of_block) {
            let claim = Socket::new(Domain::IPV4, Type::STREAM, None)?;
            claim.bind(&loopback(first_of_block).into())?;
            entry.insert(claim);
        }
        // The probe does not listen. A child process that is starting holds a copy of it for a moment,
        // and a listener would keep the port from its server.
        let probe = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        probe.set_reuse_address(cfg!(unix))?;
        probe.bind(&loopback(port).into())?;
        Ok(port)
    }
}

fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_process_gets_no_port_of_a_claimed_block() {
        let ours = free_address().port();
        let mut other = Ports { next: ours - FIRST, claims: BTreeMap::new() };
        assert_eq!(other.take_next().unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }
}
