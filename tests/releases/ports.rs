//! The ports of the fixtures.
//!
//! A node dials the addresses in its state, so a test cannot choose them. Tests therefore take
//! turns, also across processes. The test that listens on the first port owns all the others.

use std::net::TcpListener;
use std::sync::{Mutex, MutexGuard, PoisonError};

use chainfire::wait::wait_for;

const FIRST_PORT: u16 = 9640;
const PORTS: u16 = 20;

pub struct Ports {
    _first: TcpListener,
    _turn: MutexGuard<'static, ()>,
}

impl Ports {
    pub fn take() -> Self {
        static TURN: Mutex<()> = Mutex::new(());
        let turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
        let bind = |port| {
            wait_for(&format!("port {port} to be free"), || {
                TcpListener::bind(("127.0.0.1", port)).ok()
            })
        };
        let first = bind(FIRST_PORT);
        (1..=PORTS).for_each(|offset| drop(bind(FIRST_PORT + offset)));
        Self { _first: first, _turn: turn }
    }
}

/// An address of a node from `a` to `e`: 0 for clients, 1 for peers, 2 for HTTP, 3 for etcd.
pub fn address(name: char, listener: u16) -> String {
    format!("127.0.0.1:{}", FIRST_PORT + 1 + 4 * (name as u16 - 'a' as u16) + listener)
}
