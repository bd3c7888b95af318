//! The keys of a benchmark: `bench/` and a number, zero-padded to the requested length.
//!
//! A number maps to the same key in every workload, so `get` reads the keys that `load` stored.

use std::io::Write;

use bytes::Bytes;

use super::error::PlanError;

/// The prefix of every key.
pub(crate) const PREFIX: &str = "bench/";

/// The default key length, in bytes.
pub(crate) const KEY_BYTES_DEFAULT: usize = 24;

/// A set of numbered keys of equal length.
#[derive(Clone, Debug)]
pub(crate) struct KeySpace {
    /// [`PREFIX`], unless a store needs another. The number of digits does not depend on it.
    pub(crate) prefix: &'static str,
    count: u64,
    digits: usize,
}

impl KeySpace {
    /// Returns `count` keys of `key_bytes` bytes each. Fails if that length is too short for
    /// distinct keys.
    pub(crate) fn new(count: u64, key_bytes: usize) -> Result<Self, PlanError> {
        let needed = PREFIX.len() + (count - 1).to_string().len();
        if key_bytes < needed {
            return Err(PlanError::KeysTooShort { count, needed });
        }
        Ok(Self { prefix: PREFIX, count, digits: key_bytes - PREFIX.len() })
    }

    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// Returns the key of `number`, which must be less than the count.
    pub(crate) fn key(&self, number: u64) -> Bytes {
        let Self { prefix, digits, .. } = *self;
        let mut key = Vec::with_capacity(prefix.len() + digits);
        write!(key, "{prefix}{number:0digits$}").expect("writing to a Vec cannot fail");
        key.into()
    }

    pub(crate) fn random(&self) -> Bytes {
        self.key(rand::random_range(0..self.count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_the_requested_length_and_sort_by_number() {
        let keys = KeySpace::new(1_000, 24).expect("long enough");
        assert_eq!(keys.key(7), "bench/000000000000000007");
        assert!(keys.key(9) < keys.key(10));
        assert_eq!(keys.random().len(), 24);
    }

    #[test]
    fn a_length_too_short_for_distinct_keys_is_rejected() {
        assert_eq!(KeySpace::new(10, 7).expect("just enough").key(9), "bench/9");
        let error = KeySpace::new(11, 7).expect_err("two digits").to_string();
        assert!(error.contains("--key-size 8"), "{error}");
    }
}
