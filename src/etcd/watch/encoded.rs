//! Events that are encoded once, for all the watches of a stream that receive them.

use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{DecodeContext, WireType};
use prost::{DecodeError, Message};

use crate::etcd::convert;
use crate::etcd::message::encode;
use crate::etcd::wire::etcdserverpb::WatchResponse;
use crate::types::WatchEvent;

/// The maximum size of the events in a message, for a watch that allows fragments.
const FRAGMENT_BYTES_MAX: usize = 2 * 1_024 * 1_024;

/// The events of one or more complete revisions.
pub(super) struct EncodedEvents {
    /// The revision of the last event.
    pub(super) last: u64,
    /// Each is a [`WatchResponse`] that has only events.
    pub(super) fragments: Vec<Bytes>,
}

/// A [`WatchResponse`] in parts. Protobuf merges messages that are concatenated.
pub(in crate::etcd) struct Response {
    pub(super) head: WatchResponse,
    pub(super) events: Vec<Bytes>,
}

impl EncodedEvents {
    pub(super) fn new(events: Vec<WatchEvent>) -> Self {
        let last = events.last().map_or(0, |event| event.kv.mod_revision);
        let (mut fragments, mut next, mut bytes) = (Vec::new(), WatchResponse::default(), 0);
        for event in events.into_iter().map(convert::event) {
            let size = event.encoded_len();
            if bytes > 0 && bytes + size > FRAGMENT_BYTES_MAX {
                fragments.push(encode(&std::mem::take(&mut next)));
                bytes = 0;
            }
            bytes += size;
            next.events.push(event);
        }
        fragments.push(encode(&next));
        Self { last, fragments }
    }
}

impl From<WatchResponse> for Response {
    fn from(head: WatchResponse) -> Self {
        Self { head, events: Vec::new() }
    }
}

impl Message for Response {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        self.head.encode_raw(buffer);
        self.events.iter().for_each(|events| buffer.put_slice(events));
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        self.head.merge_field(tag, wire_type, buffer, context)
    }

    fn encoded_len(&self) -> usize {
        self.head.encoded_len() + self.events.iter().map(Bytes::len).sum::<usize>()
    }

    fn clear(&mut self) {
        *self = WatchResponse::default().into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::KeyValue;

    #[test]
    fn fragments_end_between_events_and_together_equal_the_whole_response() {
        let event = |bytes: &usize| {
            let (key, value) = ("key".into(), vec![7; *bytes].into());
            let kv =
                KeyValue { key, value, create_revision: 1, mod_revision: 2, version: 2, lease: 0 };
            WatchEvent { is_delete: false, kv, prev_kv: None }
        };
        let count = |bytes: &Bytes| WatchResponse::decode(bytes.clone()).unwrap().events.len();
        for (sizes, counts) in [
            (vec![1, 2], vec![2]),
            (vec![700_000; 4], vec![2, 2]),
            (vec![3_000_000, 1], vec![1, 1]),
        ] {
            let events = EncodedEvents::new(sizes.iter().map(event).collect()).fragments;
            assert_eq!(Vec::from_iter(events.iter().map(count)), counts);
            let mut whole = WatchResponse { watch_id: 9, ..WatchResponse::default() };
            let parts = Response { head: whole.clone(), events };
            whole.events.extend(sizes.iter().map(event).map(convert::event));
            assert!(encode(&parts) == encode(&whole));
        }
    }
}
