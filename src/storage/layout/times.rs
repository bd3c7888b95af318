//! The time index in the `meta` table. It exists once a command of format 5 has been applied.
//!
//! ```text
//! key:   "times"
//! value: envelope 1 of a list of [revision, term, first time, last time, replicated time], each
//!        as the signed difference from the same field of the previous element
//! ```

use std::{array, mem};

use super::LayoutError;
use crate::machine::times::{Stamp, TimeIndex};
use crate::storage::envelope;

const VERSION: u8 = 1;

/// The record's key.
pub(crate) const TIMES_KEY: &[u8] = b"times";

pub(crate) fn encode_times(times: &TimeIndex) -> Vec<u8> {
    let mut last = [0; 5];
    let steps = times.stamps.iter().map(|it| -> [i64; 5] {
        let fields = [it.position, it.term, it.first_ms, it.last_ms, it.replicated_ms];
        let previous = mem::replace(&mut last, fields);
        array::from_fn(|at| fields[at].wrapping_sub(previous[at]).cast_signed())
    });
    envelope::seal(VERSION, &Vec::from_iter(steps))
}

/// The inverse of [`encode_times`].
pub(crate) fn decode_times(bytes: &[u8]) -> Result<TimeIndex, LayoutError> {
    let mut fields = [0_u64; 5];
    let stamps = envelope::unseal::<Vec<[i64; 5]>>(VERSION, bytes)?.into_iter().map(|step| {
        fields = array::from_fn(|at| fields[at].wrapping_add_signed(step[at]));
        let [position, term, first_ms, last_ms, replicated_ms] = fields;
        Stamp { position, term, first_ms, last_ms, replicated_ms }
    });
    Ok(TimeIndex { stamps: stamps.collect() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_pinned() {
        let times = TimeIndex { stamps: [Stamp::new(2, 1, 50, 7), Stamp::new(3, 1, 49, 9)].into() };
        let bytes = encode_times(&times);
        assert_eq!(bytes[envelope::ENVELOPE_BYTES..], [2, 4, 2, 100, 100, 14, 2, 0, 1, 1, 4]);
        assert_eq!((bytes[0], decode_times(&bytes)), (1, Ok(times)));
    }
}
