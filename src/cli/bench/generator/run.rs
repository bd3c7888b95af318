//! Runs the client tasks of a benchmark in a closed or an open loop.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep_until};

use super::driver::{Driver, Progress};
use super::plan::{Plan, Until, Workload};
use super::replay::Replay;
use super::tally::Tally;
use super::workload::Executor;

/// The number of concurrent puts while missing keys are preloaded.
const FILL_IN_FLIGHT: usize = 256;

/// The delay that is attributed to the timer and not to the store. If a task slept until an
/// operation was due and woke within this delay, latency is measured from the actual start.
const TIMER_SLACK: Duration = Duration::from_millis(2);

/// The interval between progress updates.
const PROGRESS_EVERY: Duration = Duration::from_millis(200);

/// Stores every key when the first or the last is missing.
async fn fill<D: Driver>(executor: &Executor<D>) -> Result<(), D::Error> {
    let Executor { driver, plan, .. } = executor;
    let count = plan.keys.count();
    let first = driver.contains(plan.keys.key(0)).await?;
    let last = driver.contains(plan.keys.key(count - 1)).await?;
    if first && last {
        return Ok(());
    }
    let mut progress = D::Progress::start("keys preloaded", Some(count));
    let mut filling = stream::iter(0..count)
        .map(|number| executor.create(number))
        .buffer_unordered(FILL_IN_FLIGHT);
    while let Some(stored) = filling.next().await {
        stored?;
        progress.advance(1);
    }
    drop(filling);
    progress.finish();
    Ok(())
}

/// The state that the client tasks share.
struct Measurement<D: Driver> {
    executor: Executor<D>,
    schedule: Schedule,
    started: Instant,
    begun: AtomicU64,
    tally: Mutex<Tally>,
}

/// Prepares and runs the measurement. It stops early only at an error that every further operation
/// would also return.
pub(crate) async fn measure<D: Driver>(driver: D, plan: &Plan) -> Result<Tally, D::Error> {
    if plan.workload == Workload::Replay {
        let last = driver.revision().await?;
        let mut replay = Replay::start(plan, last);
        driver.replay(&mut replay).await?;
        return Ok(replay.into_tally());
    }
    let mut executor = Executor::new(driver, plan);
    let reads = matches!(plan.workload, Workload::Get | Workload::Range | Workload::Mixed);
    if reads || (plan.workload == Workload::Put && !D::PUT_CREATES) {
        fill(&executor).await?;
    }
    executor.prepare().await?;
    let measurement = Arc::new(Measurement {
        executor,
        schedule: Schedule { until: plan.until, rate: plan.rate },
        started: Instant::now(),
        begun: AtomicU64::new(0),
        tally: Mutex::new(Tally::new()),
    });
    let mut tasks = JoinSet::new();
    for _ in 0..plan.clients {
        tasks.spawn(Arc::clone(&measurement).run_client());
    }
    let mut progress = D::Progress::start("operations measured", total(plan));
    let mut ticks = interval(PROGRESS_EVERY);
    loop {
        tokio::select! {
            done = tasks.join_next() => match done {
                Some(done) => done.expect("a task neither panics nor is aborted")?,
                None => break,
            },
            _ = ticks.tick() => progress.set(measurement.operations()),
        }
    }
    let elapsed = measurement.started.elapsed();
    progress.set(measurement.operations());
    progress.finish();
    let measurement = Arc::into_inner(measurement).expect("every task has ended");
    let mut tally = measurement.tally.into_inner().unwrap_or_else(PoisonError::into_inner);
    tally.elapsed = elapsed;
    tally.events = measurement.executor.into_events().map(|mut events| {
        events.elapsed = elapsed;
        Box::new(events)
    });
    Ok(tally)
}

fn total(plan: &Plan) -> Option<u64> {
    match (plan.until, plan.rate) {
        (Until::Operations(total), _) => Some(total),
        (Until::Time(time), Some(rate)) => Some(rate * time.as_secs()),
        (Until::Time(_), None) => None,
    }
}

impl<D: Driver> Measurement<D> {
    /// Runs one client's operations in sequence.
    async fn run_client(self: Arc<Self>) -> Result<(), D::Error> {
        loop {
            let number = self.begun.fetch_add(1, Ordering::Relaxed);
            let Some(due) = self.schedule.due(number, self.started, Instant::now()) else {
                return Ok(());
            };
            let waited = due > Instant::now();
            if waited {
                sleep_until(due).await;
            }
            let begun = measured_from(due, Instant::now(), waited);
            let result = self.executor.execute(number).await;
            let latency = begun.elapsed();
            let mut tally = self.tally.lock().unwrap_or_else(PoisonError::into_inner);
            match result {
                Ok(()) => tally.succeeded(latency),
                Err(error) if D::is_hopeless(&error) => return Err(error),
                Err(error) => tally.failed(D::kind(&error)),
            }
        }
    }

    fn operations(&self) -> u64 {
        self.tally.lock().unwrap_or_else(PoisonError::into_inner).operations()
    }
}

/// Decides when each operation is due and when the run ends.
#[derive(Clone, Copy, Debug)]
struct Schedule {
    until: Until,
    rate: Option<u64>,
}

impl Schedule {
    /// Returns when the `number`th operation (from 0) is due, or `None` if it is beyond the end of
    /// the run.
    fn due(&self, number: u64, started: Instant, now: Instant) -> Option<Instant> {
        let due = match self.rate {
            // In nanoseconds, so that the schedule does not drift.
            Some(rate) => started + Duration::from_nanos(nanoseconds(number, rate)),
            None => now,
        };
        let is_in_run = match self.until {
            Until::Operations(total) => number < total,
            Until::Time(time) => due < started + time,
        };
        is_in_run.then_some(due)
    }
}

fn nanoseconds(number: u64, rate: u64) -> u64 {
    let exact = u128::from(number) * 1_000_000_000 / u128::from(rate);
    u64::try_from(exact).unwrap_or(u64::MAX)
}

/// Returns the start of an operation's latency. That is its due time, unless only the timer delayed
/// it.
fn measured_from(due: Instant, now: Instant, waited: bool) -> Instant {
    if waited && now.saturating_duration_since(due) <= TIMER_SLACK { now } else { due }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_open_loop_schedules_at_fixed_times_until_its_limit() {
        let started = Instant::now();
        let second = Duration::from_secs(1);
        let schedule = Schedule { until: Until::Time(second), rate: Some(4) };
        let late = started + second * 9;
        assert_eq!(schedule.due(0, started, late), Some(started));
        assert_eq!(schedule.due(3, started, late), Some(started + second * 3 / 4));
        assert_eq!(schedule.due(4, started, started), None);
        let counted = Schedule { until: Until::Operations(5), ..schedule };
        assert_eq!(counted.due(4, started, late), Some(started + second));
        assert_eq!(counted.due(5, started, late), None);
    }

    #[test]
    fn a_closed_loop_schedules_immediately_until_its_limit() {
        let started = Instant::now();
        let second = Duration::from_secs(1);
        let schedule = Schedule { until: Until::Time(second), rate: None };
        let half = started + second / 2;
        assert_eq!(schedule.due(1_000_000, started, half), Some(half));
        assert_eq!(schedule.due(0, started, started + second), None);
    }

    #[test]
    fn a_delayed_operation_is_measured_from_its_due_time() {
        let due = Instant::now();
        let slightly = due + TIMER_SLACK;
        assert_eq!(measured_from(due, slightly, true), slightly);
        assert_eq!(measured_from(due, slightly + TIMER_SLACK, true), due);
        assert_eq!(
            measured_from(due, slightly, false),
            due,
            "it waited for the store, not a timer"
        );
    }
}
