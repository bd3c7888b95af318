//! Places for responses that do not end.
//!
//! A holder has no more of them than it leaves free. So whoever has a link that only reads cannot keep others
//! from watching.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

/// The places of one gateway.
#[derive(Debug)]
pub(super) struct Streams {
    max: usize,
    /// How many places each holder has; nobody is there without one.
    held: Mutex<HashMap<String, usize>>,
}

/// A place. Dropping it frees it.
#[derive(Debug)]
pub(super) struct StreamPlace {
    streams: Arc<Streams>,
    holder: String,
}

impl Streams {
    pub(super) fn new(max: usize) -> Arc<Self> {
        Arc::new(Self { max, held: Mutex::default() })
    }

    /// Takes a place; none when the holder has as many as it may have now.
    pub(super) fn enter(self: &Arc<Self>, holder: String) -> Option<StreamPlace> {
        let mut held = self.lock();
        let free = self.max.saturating_sub(held.values().sum());
        if held.get(&holder).copied().unwrap_or(0) >= free {
            return None;
        }
        *held.entry(holder.clone()).or_default() += 1;
        Some(StreamPlace { streams: Arc::clone(self), holder })
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, usize>> {
        self.held.lock()
    }
}

impl Drop for StreamPlace {
    fn drop(&mut self) {
        let mut held = self.streams.lock();
        match held.get_mut(&self.holder) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(held.remove(&self.holder)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_takes_what_others_need() {
        let streams = Streams::new(8);
        let take = |holder: &str| {
            let mut places = Vec::new();
            while let Some(place) = streams.enter(holder.to_owned()) {
                places.push(place);
            }
            places
        };
        let greedy = take("link");
        assert_eq!(greedy.len(), 4);
        assert_eq!(take("root").len(), 2);
        drop(greedy);
        assert_eq!(take("root").len(), 4);
        assert!(streams.lock().is_empty());
        assert!(Streams::new(1).enter("one".to_owned()).is_some());
    }
}
