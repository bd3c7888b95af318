//! Reading memory and disk as one.

pub(crate) mod events;
pub(crate) mod scan;
pub(crate) mod view;
