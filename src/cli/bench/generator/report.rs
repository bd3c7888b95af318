//! The results of a benchmark as JSON.

use serde::Serialize;

use super::tally::Tally;

/// The JSON output. Latencies are in microseconds.
#[derive(Debug, Serialize)]
pub(crate) struct BenchJson {
    pub(crate) ops: u64,
    pub(crate) errors: u64,
    pub(crate) ops_per_second: f64,
    pub(crate) p50_us: u64,
    pub(crate) p99_us: u64,
    pub(crate) p999_us: u64,
    pub(crate) max_us: u64,
    #[serde(flatten)]
    pub(crate) events: Option<EventsJson>,
}

/// The events of watches. Latencies are from the acknowledgement of the put.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct EventsJson {
    pub(crate) events: u64,
    pub(crate) events_per_second: f64,
    pub(crate) event_p50_us: u64,
    pub(crate) event_p99_us: u64,
    pub(crate) event_max_us: u64,
}

/// Converts a tally to the documented JSON output.
pub(crate) fn to_json(tally: &Tally) -> BenchJson {
    BenchJson {
        ops: tally.operations(),
        errors: tally.errors().values().sum(),
        ops_per_second: rounded(tally.rate()),
        p50_us: tally.quantile_us(0.5),
        p99_us: tally.quantile_us(0.99),
        p999_us: tally.quantile_us(0.999),
        max_us: tally.max_us(),
        events: tally.events.as_deref().map(events_to_json),
    }
}

fn events_to_json(events: &Tally) -> EventsJson {
    EventsJson {
        events: events.operations(),
        events_per_second: rounded(events.rate()),
        event_p50_us: events.quantile_us(0.5),
        event_p99_us: events.quantile_us(0.99),
        event_max_us: events.max_us(),
    }
}

fn rounded(rate: f64) -> f64 {
    (rate * 10.0).round() / 10.0
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_json_has_its_documented_shape() {
        let mut tally = Tally::new();
        tally.succeeded(Duration::from_micros(250));
        tally.elapsed = Duration::from_millis(300);
        let json = serde_json::to_string(&to_json(&tally)).expect("serialisable");
        let expected = concat!(
            r#"{"ops":1,"errors":0,"ops_per_second":3.3,"#,
            r#""p50_us":250,"p99_us":250,"p999_us":250,"max_us":250}"#
        );
        assert_eq!(json, expected);
    }

    #[test]
    fn event_figures_are_appended_if_there_are_watches() {
        let mut events = Tally::new();
        events.succeeded(Duration::from_micros(40));
        events.elapsed = Duration::from_millis(500);
        let mut tally = Tally::new();
        tally.events = Some(Box::new(events));
        let json = serde_json::to_string(&to_json(&tally)).expect("serialisable");
        let expected = concat!(
            r#","events":1,"events_per_second":2.0,"#,
            r#""event_p50_us":40,"event_p99_us":40,"event_max_us":40}"#
        );
        assert!(json.ends_with(expected), "{json}");
    }
}
