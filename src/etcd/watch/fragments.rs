//! Splits a watch response into fragments that every client accepts.

use prost::Message;

use crate::etcd::wire::etcdserverpb::WatchResponse;

/// The maximum size of a message for a watch that allows fragments.
const FRAGMENT_BYTES_MAX: usize = 2 * 1_024 * 1_024;

/// Splits a response between events. Every part but the last has `fragment` set.
pub(super) fn split_into_fragments(mut response: WatchResponse) -> Vec<WatchResponse> {
    if response.encoded_len() <= FRAGMENT_BYTES_MAX {
        return vec![response];
    }
    let events = std::mem::take(&mut response.events);
    let (mut parts, mut bytes) = (vec![WatchResponse { fragment: true, ..response.clone() }], 0);
    for event in events {
        let size = event.encoded_len();
        if bytes > 0 && bytes + size > FRAGMENT_BYTES_MAX {
            parts.push(WatchResponse { fragment: true, ..response.clone() });
            bytes = 0;
        }
        bytes += size;
        parts.last_mut().expect("there is a first part").events.push(event);
    }
    parts.last_mut().expect("there is a first part").fragment = false;
    parts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::wire::mvccpb::{Event, KeyValue};

    #[test]
    fn parts_hold_every_event_once_and_only_the_last_ends_the_response() {
        let event = |bytes: usize| {
            let kv = KeyValue { value: vec![0; bytes].into(), ..KeyValue::default() };
            Event { kv: Some(kv), ..Event::default() }
        };
        let shape = |sizes: &[usize]| {
            let events = sizes.iter().map(|size| event(*size)).collect();
            let parts = split_into_fragments(WatchResponse { events, ..WatchResponse::default() });
            parts.iter().map(|part| (part.events.len(), part.fragment)).collect::<Vec<_>>()
        };
        assert_eq!(shape(&[1, 2]), [(2, false)]);
        assert_eq!(shape(&[700_000; 4]), [(2, true), (2, false)]);
        assert_eq!(shape(&[3_000_000, 1]), [(1, true), (1, false)], "an event is never cut");
    }
}
