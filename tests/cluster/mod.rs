//! Tests that start, kill, pause and restart clusters of real processes on loopback.
//!
//! Each test has its own nodes, ports and directories. Its processes are killed when it ends, even
//! if it panics. Tests wait for conditions, such as a log line, a response or an exit. A wait fails
//! after [`chainfire::wait::WAIT_MAX`] and prints the nodes' logs.

// Holding a node at a failpoint needs debug assertions. Without them, those tests are skipped.
#[cfg_attr(not(debug_assertions), allow(dead_code, unused_imports))]
mod harness;

mod access;
mod addresses;
mod backup;
mod bad_input;
mod batching;
mod bootstrap;
mod defragment;
mod doctor;
mod du_and_search;
mod etcd_bad_days;
mod etcd_clients;
mod etcd_command;
mod etcd_elections;
mod etcd_import;
mod etcd_limits;
mod etcd_members;
mod etcd_monitoring;
mod etcd_range_stream;
mod etcd_shared_watches;
mod etcd_sizes;
mod etcd_streams;
mod etcd_watch_order;
mod failover;
mod files;
mod floods;
mod full_disks;
mod guide;
pub mod http;
mod identity;
mod join;
#[cfg(debug_assertions)]
mod join_faults;
mod kubernetes_objects;
mod lagging_follower;
mod large_deletes_and_quota;
mod leases;
mod load;
mod locks;
mod log_limit;
mod logging;
mod lost_entries;
mod membership;
mod messages;
mod packages;
mod pause;
mod persistent_faults;
mod preseeded;
mod progress;
mod repair;
mod restart;
mod retry;
mod rollback;
mod rotation;
mod scoped;
#[cfg(debug_assertions)]
mod shared_disks;
mod shutdown;
mod signing;
mod slow_links;
#[cfg(debug_assertions)]
mod snapshot_streams;
#[cfg(debug_assertions)]
mod space;
#[cfg(debug_assertions)]
mod spare_follower;
#[cfg(debug_assertions)]
mod stream_faults;
#[cfg(target_os = "linux")] // It needs util-linux's `script`.
mod terminals;
mod traces;
mod trust;
mod typed_input;
mod unset_variables;
mod wall_time;
mod watches;
