//! Parses a point in time as a user types it, for `--to-time`.

use chrono::{DateTime, Local, NaiveDate, NaiveDateTime, NaiveTime, TimeZone, Utc};

use crate::clock::wall;

const EXPECTED: &str = "expected a time such as '2026-03-01 14:58', '2026-03-01T13:58:30Z', '14:58', 'yesterday 14:58' or '10m ago'";

/// Returns the Unix time in milliseconds. A time without a zone is local.
pub(super) fn parse(text: &str) -> Result<u64, &'static str> {
    parse_at(text, &DateTime::<Local>::from(std::time::UNIX_EPOCH + wall()))
}

fn parse_at<Z: TimeZone>(text: &str, now: &DateTime<Z>) -> Result<u64, &'static str> {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ").to_lowercase();
    let unix = text
        .trim_start_matches('@')
        .parse::<f64>()
        .ok()
        .filter(|seconds| (1e9..1e10).contains(seconds));
    let millis = if let Some(span) = text.strip_suffix("ago") {
        let span = crate::input::duration(span.trim()).map_err(|_| EXPECTED)?;
        now.timestamp_millis() - i64::try_from(span.as_millis()).map_err(|_| EXPECTED)?
    } else if let Some(seconds) = unix {
        (seconds * 1e3) as i64
    } else if let Some(rest) = ["z", "utc", "gmt"].iter().find_map(|zone| text.strip_suffix(zone)) {
        in_zone(rest.trim_end_matches("+0000 "), &now.with_timezone(&Utc))?
    } else if let Some(at) = text.rfind(['+', '-']).filter(|at| text[..*at].contains(':')) {
        let zone = DateTime::parse_from_str(&format!("0 {}", &text[at..]), "%s %#z")
            .map_err(|_| EXPECTED)?;
        in_zone(&text[..at], &now.with_timezone(zone.offset()))?
    } else {
        in_zone(&text, now)?
    };
    if millis > now.timestamp_millis() + 60_000 {
        return Err("that is in the future; add the date or the time zone");
    }
    u64::try_from(millis).map_err(|_| EXPECTED)
}

fn in_zone<Z: TimeZone>(text: &str, now: &DateTime<Z>) -> Result<i64, &'static str> {
    let (text, today) = (text.replace('/', "-").replace(',', "."), now.date_naive());
    let (date, rest) =
        match (NaiveDate::parse_and_remainder(&text, "%Y-%m-%d"), text.strip_prefix("yesterday")) {
            (Ok(found), _) => found,
            (_, Some(rest)) => (today.pred_opt().ok_or(EXPECTED)?, rest),
            _ if text.trim().is_empty() => return Err(EXPECTED),
            _ => (today, text.trim_start_matches("today")),
        };
    let rest = rest.trim_matches([' ', 't']);
    let formats = ["%H:%M:%S%.f", "%H:%M", "%I:%M:%S %p", "%I:%M %p"];
    let time = formats.iter().find_map(|format| NaiveTime::parse_from_str(rest, format).ok());
    let time = time.or(rest.is_empty().then_some(NaiveTime::MIN)).ok_or(EXPECTED)?;
    let local = now.timezone().from_local_datetime(&NaiveDateTime::new(date, time)).single();
    Ok(local
        .ok_or("the clocks were changed at that time; add an offset such as +01:00")?
        .timestamp_millis())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_time_formats_are_parsed() {
        let now = DateTime::parse_from_rfc3339("2026-03-01T15:08:00+01:00").unwrap();
        let ago =
            |text| parse_at(text, &now).map(|millis| now.timestamp_millis() - millis.cast_signed());
        let typed = "14:58|today 14:58:00|2:58pm|2:58 PM|13:58 UTC|2026-03-01 14:58| 2026/3/1  14:58 |2026-03-01T13:58:00Z|\
            2026-03-01T08:58:00-05:00|2026-03-01 19:28 +0530|2026-03-01 15:58:00+02|2026-03-01 13:58:00 +0000 UTC|\
            10m ago|10 minutes ago|@1772373480|1772373480";
        typed.split('|').for_each(|text| assert_eq!(ago(text), Ok(600_000), "{text}"));
        assert_eq!(ago("2026-03-01T14:07:59,250Z"), Ok(750));
        assert_eq!(ago("yesterday 15:08"), Ok(86_400_000));
        for text in [
            "",
            "z",
            "1458",
            "16:00",
            "03/01/2026 14:58",
            "01/02/03",
            "14:58 CEST",
            "2026-02-30",
            "ago",
        ] {
            assert!(ago(text).is_err(), "{text}");
        }
    }
}
