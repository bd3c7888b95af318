//! Prints the results of a benchmark as text.

use std::io;

use super::generator::plan::Plan;
use super::generator::report::{BenchJson, EventsJson, to_json};
use super::generator::tally::Tally;
use crate::cli::terminal::Terminal;

/// Prints the same figures as the JSON output, and the errors by kind.
pub(super) fn print(terminal: &mut Terminal, plan: &Plan, tally: &Tally) -> io::Result<()> {
    let BenchJson { ops, errors, ops_per_second, p50_us, p99_us, p999_us, max_us, events } =
        to_json(tally);
    let workload = format!("{:?}", plan.workload).to_lowercase();
    let load = match plan.rate {
        Some(rate) => format!("{rate} scheduled per second, at most {} in flight", plan.clients),
        None => format!("{} in flight", plan.clients),
    };
    let seconds = tally.elapsed.as_secs_f64();
    terminal.line(format!("{workload}: {load}, connections: {}", plan.connections))?;
    terminal.line(format!("operations  {ops} in {seconds:.2} s, {ops_per_second} per second"))?;
    terminal.line(format!("errors      {errors}"))?;
    for (kind, count) in tally.errors() {
        terminal.line(format!("            {count} {kind}"))?;
    }
    let latencies = [("p50", p50_us), ("p99", p99_us), ("p99.9", p999_us), ("max", max_us)];
    for (name, latency_us) in latencies {
        terminal.line(format!("{name:<11} {} ms", latency_us as f64 / 1_000.0))?;
    }
    events.map_or(Ok(()), |events| print_events(terminal, &events))
}

fn print_events(terminal: &mut Terminal, json: &EventsJson) -> io::Result<()> {
    let EventsJson { events, events_per_second, event_p50_us, event_p99_us, event_max_us } = json;
    terminal.line(format!("events      {events}, {events_per_second} per second"))?;
    terminal.line("after the acknowledgement of the put:")?;
    for (name, latency_us) in [("p50", event_p50_us), ("p99", event_p99_us), ("max", event_max_us)]
    {
        terminal.line(format!("{name:<11} {} ms", *latency_us as f64 / 1_000.0))?;
    }
    Ok(())
}
