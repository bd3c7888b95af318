//! Detects programs that still write to etcd when an import ends. Their writes would be lost.
//!
//! etcd is only read, so writers cannot be stopped from here. Instead etcd must have had no write for
//! longer than the pauses that its writers made while they were followed.

use std::time::Duration;

use tokio::time::Instant;

use super::follow::{ask_progress, create, revision};
use super::job::Job;
use super::live::Etcd;
use super::pair::shown;
use crate::cli::failure::CommandError;
use crate::etcd::wire::etcdserverpb::watch_request::RequestUnion;
use crate::etcd::wire::mvccpb::Event;
use crate::etcd::wire::mvccpb::event::EventType;

/// The least time without a write after which the writers count as stopped.
const QUIET_MIN: Duration = Duration::from_secs(2);
/// A longer pause is not taken for the interval of a writer. Kubernetes' nodes write every 10 s.
const PAUSE_MAX: Duration = Duration::from_secs(12);
/// How often etcd is asked how far the watch is.
const TICK: Duration = Duration::from_millis(100);

/// When etcd was seen to change.
#[derive(Clone, Copy)]
pub(super) struct Activity {
    last: Instant,
    longest_pause: Duration,
}

impl Activity {
    pub(super) fn since(start: Instant) -> Self {
        Self { last: start, longest_pause: Duration::ZERO }
    }

    pub(super) fn changed(&mut self, now: Instant) {
        let pause = now - self.last;
        if pause <= PAUSE_MAX {
            self.longest_pause = self.longest_pause.max(pause);
        }
        self.last = now;
    }

    /// Returns when a writer that still runs will have written again.
    pub(super) fn quiet_at(self) -> Instant {
        self.last + self.longest_pause + QUIET_MIN
    }
}

/// Fails if etcd was written to after the last revision that was copied.
pub(super) async fn check_stopped(job: &Job<'_>, etcd: &mut Etcd) -> Result<(), CommandError> {
    let Some(write) = first_write(job, etcd).await? else { return Ok(()) };
    Err(CommandError::Etcd(format!("a program still writes to it: {write}; stop every writer")))
}

/// Warns if a copy of one revision is already outdated.
pub(super) async fn warn_unless_stopped(job: &Job<'_>, etcd: &mut Etcd) {
    let found = first_write(job, etcd).await;
    let unknown = |error| Some(format!("its later changes cannot be read ({error})"));
    if let Some(write) = found.unwrap_or_else(unknown) {
        job.terminal.warn(&format!(
            "etcd may have writes that this store lacks: {write}; to switch over, import again \
             with --follow"
        ));
    }
}

/// Describes the first write in the job's range that was not copied.
async fn first_write(job: &Job<'_>, etcd: &mut Etcd) -> Result<Option<String>, CommandError> {
    let (copied, current) = (job.summary.etcd_revision, etcd.revision().await?);
    if current <= copied {
        return Ok(None);
    }
    let mut request = create(&job.range, copied);
    if let Some(RequestUnion::CreateRequest(create)) = &mut request.request_union {
        create.prev_kv = true;
    }
    let (mut watch, mut seen) = (etcd.watch(&request).await?, copied);
    let deadline = Instant::now() + job.global.timeout;
    while seen < current && Instant::now() < deadline {
        let Ok(response) = tokio::time::timeout(TICK, watch.responses.message()).await else {
            ask_progress(&watch);
            continue;
        };
        let Some(response) = response? else { break };
        seen = seen.max(revision(&response)?);
        if let Some(pair) = response.events.into_iter().find(is_write).and_then(|it| it.kv) {
            let (key, at) = (shown(&pair.key), pair.mod_revision);
            return Ok(Some(format!("{key} changed at revision {at}, which was not copied")));
        }
    }
    if seen < current {
        return Err(CommandError::Etcd(format!("it did not send its changes after {copied}")));
    }
    Ok(None)
}

/// Leases expire once their holders have stopped. Their keys expire here too, so nothing is lost.
fn is_write(event: &Event) -> bool {
    event.r#type() != EventType::Delete || event.prev_kv.as_ref().is_none_or(|it| it.lease == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn etcd_must_be_quiet_for_longer_than_its_writers_pause() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        for (changes, quiet) in
            [(&[][..], 2), (&[1, 2, 3], 6), (&[5, 10, 10, 10], 17), (&[1, 600], 603)]
        {
            let mut activity = Activity::since(start);
            changes.iter().for_each(|seconds| activity.changed(at(*seconds)));
            assert_eq!(activity.quiet_at(), at(quiet), "{changes:?}");
        }
    }
}
