//! `import --from-etcd` and `--from-etcd-snapshot`: the data of an etcd cluster, live, from a
//! snapshot or from a data directory.
//!
//! An administrator's import into an empty store is `exact`. It downloads a snapshot from a running
//! etcd, so all three sources are read in the same way. Every other import is `plain`, and starts
//! with a warning.
//!
//! # Invariants
//! - etcd is only read.
//! - Nothing is written unless all data is within the target's limits.
//! - A key keeps its lease ID from etcd, so clients can continue to renew their leases.

mod access;
mod accounts;
mod arguments;
mod compare;
mod database;
mod exact;
mod expected;
mod feed;
mod follow;
mod grpc;
mod job;
mod live;
mod pair;
mod plain;
mod source;
mod target;
mod writers;

use std::time::Duration;

use crate::cli::bytes::from_argument;
use crate::cli::failure::CommandError;
use crate::cli::global::GlobalOptions;
use crate::cli::terminal::Terminal;
use crate::etcd::database::fit;
use crate::machine::RequestRules;
use crate::types::KeyRange;
use crate::types::command_format::COMMAND_FORMAT_FIRST;
use crate::types::import::Step;
pub(in crate::cli) use arguments::EtcdArguments;
use database::EtcdDatabase;
use exact::{Inexact, Store};
use feed::ChangeFeed;
use job::{Job, Summary};
use live::Etcd;

pub(in crate::cli) use source::download_from;

enum ImportSource {
    Live(Etcd),
    File(EtcdDatabase),
}

pub(in crate::cli) async fn run(
    global: &GlobalOptions,
    arguments: EtcdArguments,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    // Open the source first, so that an invalid one is reported without a connection to the
    // cluster.
    let source = match &arguments.from_etcd_snapshot {
        _ if arguments.abandon => None,
        Some(path) => Some(ImportSource::File(source::open(path).await?)),
        None => {
            let mut etcd = Etcd::new(arguments.clone(), global.timeout)?;
            etcd.revision().await?;
            Some(ImportSource::Live(etcd))
        }
    };
    let mut job = Job {
        global,
        terminal,
        // Longer than a write waits for space, so that a full store is not an unknown outcome.
        client: global.client()?.attempt_timeout(Duration::from_secs(5)).connect().await?,
        range: KeyRange::prefix(from_argument(arguments.prefix)),
        follows: arguments.follow,
        prunes: arguments.prune,
        is_dry_run: arguments.dry_run,
        summary: Summary::default(),
        unfit: 0,
        format: Default::default(),
    };
    match source {
        Some(source) => Box::pin(import(&mut job, source, arguments.exact)).await?,
        None => {
            job.send(&Step::Abandon).await?;
            job.print("abandoned the import and deleted every key")?;
        }
    }
    if global.json() {
        job.terminal.json(&job.summary)?;
    }
    Ok(job.terminal.flush()?)
}

/// Imports exactly if that is possible.
async fn import(
    job: &mut Job<'_>,
    source: ImportSource,
    is_exact: bool,
) -> Result<(), CommandError> {
    let (mut etcd, mut saved) = match source {
        ImportSource::Live(etcd) => {
            let feed = Box::pin(ChangeFeed::start(&etcd, job.range.clone())).await?;
            (Some((etcd, feed)), None)
        }
        ImportSource::File(saved) => (None, Some(saved)),
    };
    let Inexact { reason, is_old } = match Store::inspect(job).await? {
        Err(inexact) => inexact,
        Ok(store) => {
            let mut reason = String::new();
            if let Some((etcd, _)) = &mut etcd {
                saved = source::download(etcd).await?.map_err(|refusal| reason = refusal).ok();
            }
            if let Some(database) = saved.take() {
                match store.plan(job, &database).await? {
                    Ok(plan) => {
                        return Box::pin(exact::import(job, database, plan, etcd.as_mut())).await;
                    }
                    Err(refusal) => (reason, saved) = (refusal, Some(database)),
                }
            }
            if store.mark.is_importing {
                return Err(CommandError::Etcd(format!(
                    "the interrupted import cannot be finished: {reason}; give its source, or run \
                     'chainfire import --abandon'"
                )));
            }
            Inexact { reason, is_old: false }
        }
    };
    if is_exact {
        return Err(CommandError::Etcd(format!("the import cannot be exact: {reason}")));
    }
    job.terminal.warn(&format!(
        "the import is not exact: {reason}. Keys get new revisions and versions, which breaks \
         Kubernetes and the order of locks and elections"
    ));
    let rules =
        if is_old { RequestRules::of_format(COMMAND_FORMAT_FIRST) } else { RequestRules::DEFAULT };
    match (&mut etcd, saved) {
        (Some((etcd, feed)), _) => Box::pin(plain::import_live(job, etcd, feed, rules)).await,
        (None, Some(saved)) => Box::pin(plain::import_file(job, &saved, rules)).await,
        (None, None) => unreachable!("a source is live or a file"),
    }
}
