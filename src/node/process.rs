//! What a node asks of the system for its process: descriptors for its connections, that nobody else can
//! read the files that it makes, that no copy of its memory is left on a disk, and that it gets memory in
//! small pages.

use rustix::fs::Mode;
use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit, umask};

use crate::config::NodeConfig;
use crate::net::listener::UNKNOWN_MAX;

/// Descriptors for everything but connections of callers: files, threads and other nodes.
const OTHERS: u64 = 1_024;
/// The listeners of a node: for clients, peers, HTTP, etcd's clients, and metrics.
const LISTENERS: u64 = 5;

/// Prepares the process, and says in the log what the system refuses.
pub(super) fn prepare(config: &NodeConfig) {
    umask(Mode::RWXG | Mode::RWXO);
    let wanted = descriptors(config);
    match raise_descriptors(wanted) {
        Ok(limit) if limit >= wanted => {}
        Ok(limit) => tracing::warn!(
            limit,
            wanted,
            "the node may open fewer files than its limits of connections need; raise the limit \
             (LimitNOFILE of systemd, ulimit -n), or lower the section [limits]"
        ),
        Err(error) => tracing::warn!(%error, "the limit of open files cannot be raised"),
    }
    // In pages of 2 MiB the heap takes half as much again, and the node is no faster.
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        tracing::info!(%error, "the node may take more memory than it needs");
    }
    // The memory contains the keys of users.
    let none = Rlimit { current: Some(0), maximum: Some(0) };
    if let Err(error) = setrlimit(Resource::Core, none) {
        tracing::warn!(%error, "a crash may leave a copy of the memory, with keys, on a disk");
    }
}

/// Raises the limit of open files to `wanted`, or as far as the system allows. Returns the limit.
fn raise_descriptors(wanted: u64) -> Result<u64, Errno> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if let Some(current) = current.filter(|current| *current < wanted) {
        let raised = maximum.map_or(wanted, |maximum| maximum.min(wanted)).max(current);
        setrlimit(Resource::Nofile, Rlimit { current: Some(raised), maximum })?;
        return Ok(raised);
    }
    Ok(current.unwrap_or(u64::MAX))
}

/// Returns how many files may be open when every limit of connections is reached.
fn descriptors(config: &NodeConfig) -> u64 {
    let (limits, http) = (&config.limits, &config.http);
    let known = [
        limits.client_connections_max,
        config.etcd_connections_max(),
        limits.peer_connections_max,
        http.connections_max,
    ];
    let unknown = LISTENERS * UNKNOWN_MAX as u64;
    known.iter().fold(unknown + OTHERS, |sum, connections| sum.saturating_add(*connections))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_limits_need_fewer_than_20_000_files() {
        let wanted = descriptors(&NodeConfig::default());
        assert!((16_384..20_000).contains(&wanted), "{wanted}");
    }
}
