//! All access to randomness.
//!
//! The state machine uses no randomness: a random value is generated beforehand and stored in the
//! command. This module serves keys, nonces, IDs and jitter. They all come from one
//! cryptographically secure generator, which the operating system seeds.

use rand::CryptoRng;
use rand::distr::{Distribution, StandardUniform};

/// Returns a uniformly distributed value. A floating-point value is in `[0, 1)`.
#[expect(clippy::disallowed_methods, reason = "all other code gets randomness through this")]
pub fn draw<T>() -> T
where
    StandardUniform: Distribution<T>,
{
    rand::random()
}

/// Returns the generator itself, for key generation.
#[expect(clippy::disallowed_methods, reason = "all other code gets randomness through this")]
pub fn source() -> impl CryptoRng {
    rand::rng()
}
