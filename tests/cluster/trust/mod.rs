//! An operator can trust what the cluster reports, and no command locks its owner out.

mod deleted_log;
mod keys;
mod leases;
mod read_only;
mod records;
mod reports;
