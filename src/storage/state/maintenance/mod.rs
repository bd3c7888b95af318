//! Background work that detects corruption and reclaims unused space.

pub(crate) mod defragment;
pub(crate) mod scrub;
