//! The arguments of `bench`, and the plan that is derived from them.

use std::time::Duration;

use bytes::Bytes;
use clap::{Args, ValueEnum};

use super::error::PlanError;
use super::keys::{KEY_BYTES_DEFAULT, KeySpace};

/// Chainfire's limits, which hold for every store so that all get the same load. The native
/// driver asserts that they are those of `types::limits`.
pub(crate) const KEY_BYTES_MAX: u64 = 1_974;
pub(crate) const VALUE_BYTES_MAX: u64 = 1_536 * 1_024;
pub(crate) const LEASES_PER_CLIENT_MAX: u64 = 16_384;
pub(crate) const LEASE_TTL_SECONDS_MIN: i64 = 2;

/// The default duration of a measurement.
const SECONDS_DEFAULT: u64 = 10;

/// The maximum numbers of tasks and connections. With more, the generator would be the bottleneck.
const CLIENTS_MAX: u64 = 100_000;
const CONNECTIONS_MAX: u64 = 1_024;

const WATCHES_MAX: u64 = 1_000_000;

const LEASE_TTL_SECONDS_DEFAULT: i64 = 60;

/// The arguments of `bench`.
#[derive(Clone, Debug, Args)]
pub(crate) struct BenchArguments {
    /// The workload
    #[arg(value_enum)]
    workload: Workload,
    /// Number of concurrent operations
    #[arg(long, default_value_t = 64, value_name = "N",
        value_parser = clap::value_parser!(u64).range(1..=CLIENTS_MAX))]
    clients: u64,
    /// Number of connections, shared by the clients
    #[arg(long, default_value_t = 1, value_name = "N",
        value_parser = clap::value_parser!(u64).range(1..=CONNECTIONS_MAX))]
    conns: u64,
    /// Duration in seconds [default: 10]
    #[arg(long, value_name = "S", value_parser = clap::value_parser!(u64).range(1..=86_400))]
    seconds: Option<u64>,
    /// Number of operations; for load, the number of keys
    #[arg(long, value_name = "N", conflicts_with = "seconds",
        value_parser = clap::value_parser!(u64).range(1..))]
    total: Option<u64>,
    /// Number of distinct keys
    #[arg(long, default_value_t = 10_000, value_name = "N",
        value_parser = clap::value_parser!(u64).range(1..))]
    key_space: u64,
    /// Key size in bytes
    #[arg(long, default_value_t = KEY_BYTES_DEFAULT as u64, value_name = "B",
        value_parser = clap::value_parser!(u64).range(1..=KEY_BYTES_MAX))]
    key_size: u64,
    /// Value size in bytes
    #[arg(long, default_value_t = 256, value_name = "B",
        value_parser = clap::value_parser!(u64).range(0..=VALUE_BYTES_MAX))]
    value_size: u64,
    /// Start this many operations per second, without waiting for earlier responses
    #[arg(long, value_name = "R", value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    rate: Option<u64>,
    /// Use serializable reads, which do not contact the leader
    #[arg(long)]
    serializable: bool,
    /// For watch: total number of watches, spread over the keys [default: one per client]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=WATCHES_MAX))]
    watches: Option<u64>,
    /// For watch: number of connections, shared by the watches
    #[arg(long, default_value_t = 1, value_name = "N",
        value_parser = clap::value_parser!(u64).range(1..=CONNECTIONS_MAX))]
    watch_conns: u64,
    /// For lease: leases per client, renewed in one request
    #[arg(long, default_value_t = 1, value_name = "N",
        value_parser = clap::value_parser!(u64).range(1..=LEASES_PER_CLIENT_MAX))]
    leases: u64,
    /// For lease: TTL in seconds
    #[arg(long, default_value_t = LEASE_TTL_SECONDS_DEFAULT, value_name = "S",
        value_parser = clap::value_parser!(i64).range(LEASE_TTL_SECONDS_MIN..))]
    ttl: i64,
    /// For lease: attach a key to each lease
    #[arg(long)]
    attach: bool,
    /// For replay: start the watch this many revisions back
    #[arg(long, default_value_t = 1_000_000, value_name = "N",
        value_parser = clap::value_parser!(u64).range(1..))]
    back: u64,
}

/// The operation to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Workload {
    /// Put a value under a random key
    Put,
    /// Read a random key
    Get,
    /// Read 100 keys, starting at a random key
    Range,
    /// Compare, put and get a random key in one transaction
    Txn,
    /// Four gets to one put
    Mixed,
    /// Put --total different keys, once each
    Load,
    /// Put a key and wait until all its watches have received the event
    Watch,
    /// Keep leases alive
    Lease,
    /// Watch from a past revision until the watch has caught up
    Replay,
}

/// When to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Until {
    /// No operation starts after this duration.
    Time(Duration),
    /// This many operations have started.
    Operations(u64),
}

/// The validated parameters of a benchmark.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) workload: Workload,
    pub(crate) clients: u64,
    pub(crate) connections: usize,
    pub(crate) until: Until,
    pub(crate) keys: KeySpace,
    pub(crate) value_bytes: usize,
    /// Operations due per second, or `None` for a closed loop.
    pub(crate) rate: Option<u64>,
    pub(crate) serializable: bool,
    pub(crate) watches: u64,
    /// Zero unless the workload is `watch`.
    pub(crate) watch_connections: u64,
    pub(crate) leases: u64,
    pub(crate) ttl: Duration,
    /// Whether each lease has a key.
    pub(crate) attach: bool,
    /// How many revisions back a replay starts.
    pub(crate) back: u64,
}

impl Plan {
    /// Builds the plan, with the validation that clap cannot do.
    pub(crate) fn from_arguments(arguments: BenchArguments) -> Result<Self, PlanError> {
        let until = match (arguments.total, arguments.seconds) {
            (Some(total), _) => Until::Operations(total),
            (None, Some(_)) if arguments.workload == Workload::Load => {
                return Err(PlanError::LoadWithSeconds);
            }
            (None, None) if arguments.workload == Workload::Load => {
                return Err(PlanError::LoadWithoutTotal);
            }
            (None, seconds) => Until::Time(Duration::from_secs(seconds.unwrap_or(SECONDS_DEFAULT))),
        };
        let count = match (arguments.workload, until) {
            (Workload::Load, Until::Operations(total)) => total,
            _ => arguments.key_space,
        };
        let to_usize = |size: u64| usize::try_from(size).map_err(PlanError::TooLarge);
        let keys = KeySpace::new(count, to_usize(arguments.key_size)?)?;
        Ok(Self {
            workload: arguments.workload,
            clients: arguments.clients,
            connections: to_usize(arguments.conns)?,
            until,
            keys,
            value_bytes: to_usize(arguments.value_size)?,
            rate: arguments.rate,
            serializable: arguments.serializable,
            watches: arguments.watches.unwrap_or(arguments.clients),
            watch_connections: match arguments.workload {
                Workload::Watch => arguments.watch_conns,
                _ => 0,
            },
            leases: arguments.leases,
            ttl: Duration::from_secs(arguments.ttl.unsigned_abs()),
            attach: arguments.attach,
            back: arguments.back,
        })
    }

    /// Returns the number of watched keys. They are the first keys of the key space.
    pub(crate) fn watched_keys(&self) -> u64 {
        self.keys.count().min(self.watches)
    }

    /// The key of the `number`th watch, which the `number`th operation changes.
    pub(crate) fn watched_key(&self, number: u64) -> Bytes {
        self.keys.key(number % self.watched_keys())
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct CommandLine {
        #[command(flatten)]
        bench: BenchArguments,
    }

    fn plan(line: &str) -> Result<Plan, Box<dyn std::error::Error>> {
        let words = std::iter::once("bench").chain(line.split_whitespace());
        let line = CommandLine::try_parse_from(words)?;
        Ok(Plan::from_arguments(line.bench)?)
    }

    #[test]
    fn a_plan_is_limited_by_time_or_by_operations() {
        let ten = Until::Time(Duration::from_secs(10));
        assert_eq!(plan("put").expect("valid").until, ten);
        assert_eq!(plan("get --total 5").expect("valid").until, Until::Operations(5));
        let load = plan("load --total 70000 --clients 3").expect("valid");
        assert_eq!((load.until, load.keys.count()), (Until::Operations(70_000), 70_000));
        assert_eq!((load.clients, load.connections), (3, 1));
    }

    #[test]
    fn invalid_plans_are_rejected() {
        let lines = [
            "load",
            "load --seconds 3",
            "lease --ttl 0",
            "put --seconds 3 --total 3",
            "put --clients 0",
            "put --key-size 7",
            "put --key-size 2000",
            "follow",
            "put --rate 0",
            "",
        ];
        for line in lines {
            plan(line).expect_err(line);
        }
    }
}
