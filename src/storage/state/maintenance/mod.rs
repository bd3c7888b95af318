//! Finding damage, and reclaiming unused space.

pub(crate) mod defragment;
pub(crate) mod scrub;
