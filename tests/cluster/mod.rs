//! Clusters of real processes on loopback: started, killed, paused, restarted, and asked.
//!
//! Every test has its own nodes, ports and directories; the processes end with the test, also when
//! it panics. Nothing here waits for time to pass: it waits for a line, an answer or an exit, and
//! gives up, with the nodes' logs, after [`chainfire::wait::WAIT_MAX`].

// Without debug assertions no node can be held, and what does so is not tested.
#[cfg_attr(not(debug_assertions), allow(dead_code, unused_imports))]
mod harness;

mod access;
mod addresses;

mod backup;
mod bad_input;
mod bounded;
mod defragmenting;
mod distances;
mod doctor;
mod du_and_search;

mod etcd_clients;
mod etcd_command;
mod etcd_limits;
mod etcd_members;
mod etcd_monitoring;
mod etcd_range_stream;
mod etcd_sizes;
mod etcd_streams;
mod failover;
mod fallen_behind;
mod files;
mod filled_by_hand;
mod founding;
mod guide;
mod heal;
mod http;
mod identity;
mod join;
#[cfg(debug_assertions)]
mod join_faults;
mod lasting;
mod leasing;
mod locking;
mod log_limit;
mod logging;
mod lost_entries;
mod membership;
mod messages;
mod moving;
mod packages;
mod pause;
mod restart;
mod retry;
mod rollback;
mod rotation;
mod scoped;
mod shutdown;
mod signing;
mod slow;
#[cfg(debug_assertions)]
mod space;
#[cfg(debug_assertions)]
mod spare;
mod strangers;
#[cfg(debug_assertions)]
mod streams;
mod together;
#[cfg(debug_assertions)]
mod trouble;
mod trust;
mod typed_input;
mod watching;
