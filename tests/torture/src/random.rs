//! Seeded random numbers (splitmix64).

/// The independent random streams of one seed.
#[derive(Clone, Copy)]
pub enum Stream {
    Clients = 1,
    Network = 2,
    Strikes = 3,
    Plan = 4,
    Mutations = 5,
    Disk = 6,
    Flips = 7,
}

/// A random number generator.
#[derive(Clone)]
pub struct Rng(u64);

impl Rng {
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns the `number`-th stream of a kind. Streams are independent, so a choice depends only
    /// on the seed and not on what happened earlier in the run.
    pub fn stream(seed: u64, stream: Stream, number: u64) -> Self {
        let mut rng = Self(seed ^ (stream as u64).wrapping_mul(0xD6E8_FEB8_6659_FD93));
        let mixed = rng.next() ^ number.wrapping_mul(0xA076_1D64_78BD_642F);
        let mut rng = Self(mixed);
        rng.next();
        rng
    }

    #[expect(clippy::should_implement_trait, reason = "it never ends")]
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    pub fn below(&mut self, end: u64) -> u64 {
        self.next() % end.max(1)
    }

    pub fn index(&mut self, len: usize) -> usize {
        self.below(len as u64) as usize
    }

    pub fn between(&mut self, first: u64, last: u64) -> u64 {
        first + self.below(last - first + 1)
    }

    pub fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    pub fn one_of<'a, T>(&mut self, list: &'a [T]) -> &'a T {
        &list[self.index(list.len())]
    }

    /// Bytes that do not compress.
    pub fn bytes(&mut self, len: usize) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(len + 8);
        while bytes.len() < len {
            bytes.extend_from_slice(&self.next().to_le_bytes());
        }
        bytes.truncate(len);
        bytes
    }

    pub fn shuffle<T>(&mut self, list: &mut [T]) {
        for i in (1..list.len()).rev() {
            list.swap(i, self.index(i + 1));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_are_reproducible_and_independent() {
        let first: Vec<u64> = {
            let mut rng = Rng::stream(7, Stream::Strikes, 3);
            (0..5).map(|_| rng.next()).collect()
        };
        let mut other = Rng::stream(7, Stream::Strikes, 2);
        other.next();
        let mut again = Rng::stream(7, Stream::Strikes, 3);
        assert_eq!(first, (0..5).map(|_| again.next()).collect::<Vec<_>>());
        assert_ne!(first[0], Rng::stream(8, Stream::Strikes, 3).next());
        assert_ne!(first[0], Rng::stream(7, Stream::Clients, 3).next());
    }
}
