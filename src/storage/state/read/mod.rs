//! Reading memory and disk as one.

mod count;
pub(crate) mod events;
pub(crate) mod scan;
pub(crate) mod view;
