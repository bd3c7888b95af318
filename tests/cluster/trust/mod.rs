//! An operator can trust what the cluster reports, and no command locks its owner out.

mod keys;
mod records;
mod reports;
