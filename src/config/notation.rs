//! Rewrites the durations, sizes and URLs in a configuration file as the numbers and addresses that
//! its settings hold. The name of a setting gives its unit.

use std::ops::Range;

use toml::de::{DeTable, DeValue};

use crate::input::{self, InputError};

/// A setting whose value cannot be rewritten.
#[derive(Debug, thiserror::Error)]
#[error("{name}: {source}")]
pub(super) struct InvalidSetting {
    /// The byte offset of the value in the text.
    pub(super) offset: usize,
    name: String,
    source: QuantityError,
}

/// Why a duration or a size is invalid.
#[derive(Debug, thiserror::Error)]
enum QuantityError {
    #[error(transparent)]
    Malformed(#[from] InputError),
    #[error("expected whole {unit}")]
    Fractional { unit: &'static str },
}

/// Returns the text with plain values, and with unchanged line numbers.
pub(super) fn normalize(text: &str) -> Result<String, InvalidSetting> {
    // Leave a syntax error for the parser of the settings to report.
    let Ok(table) = DeTable::parse(text) else { return Ok(text.to_owned()) };
    let mut edits = Vec::new();
    for (name, value) in table.get_ref() {
        collect(name.get_ref(), value, &mut edits)?;
    }
    edits.sort_by_key(|(span, _)| span.start);
    let mut plain = text.to_owned();
    for (span, value) in edits.into_iter().rev() {
        plain.replace_range(span, &value);
    }
    Ok(plain)
}

fn collect(
    name: &str,
    value: &toml::Spanned<DeValue<'_>>,
    edits: &mut Vec<(Range<usize>, String)>,
) -> Result<(), InvalidSetting> {
    match value.get_ref() {
        DeValue::Table(table) => {
            table.iter().try_for_each(|(name, value)| collect(name.get_ref(), value, edits))
        }
        DeValue::Array(items) => items.iter().try_for_each(|item| collect(name, item, edits)),
        DeValue::String(text) => {
            let plain = plain(name, text).transpose();
            let plain = plain.map_err(|source| InvalidSetting {
                offset: value.span().start,
                name: name.to_owned(),
                source,
            })?;
            edits.extend(plain.map(|plain| (value.span(), plain)));
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Returns the TOML value that replaces a string, or `None` if the string needs no conversion.
fn plain(name: &str, text: &str) -> Option<Result<String, QuantityError>> {
    let whole = |unit_ns: u128, unit: &'static str| {
        let nanos = input::duration(text)?.as_nanos();
        let count = nanos.is_multiple_of(unit_ns).then(|| (nanos / unit_ns).to_string());
        count.ok_or(QuantityError::Fractional { unit })
    };
    let is_address = ["listen_", "advertise_", "join", "bootstrap_from", "otlp_endpoint"];
    if name.ends_with("_ms") {
        Some(whole(1_000_000, "milliseconds"))
    } else if name.ends_with("_s") || name.ends_with("_seconds") {
        Some(whole(1_000_000_000, "seconds"))
    } else if name.contains("bytes") {
        Some(input::size(text).map(|bytes| bytes.to_string()).map_err(QuantityError::from))
    } else if is_address.iter().any(|start| name.starts_with(start)) {
        Some(Ok(toml::Value::from(input::address(text)).to_string()))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use crate::config::NodeConfig;

    #[test]
    fn a_file_with_units_and_urls_equals_one_with_plain_values() {
        let typed = "\u{feff}listen_client = 'http://127.0.0.1:1/'\r\njoin = ['HTTP://a:1', 'b:2']\r\n\r\n\
                     name = '5s'\r\nraft.heartbeat_ms = '0.2s'\r\nhistory = { keep_s = \"24h\" }\r\n\
                     [storage]\r\nquota_bytes = \"2GiB\" # small\r\n[backup]\r\nevery_seconds = '1h30m'";
        let plain = "listen_client = '127.0.0.1:1'\njoin = ['a:1', 'b:2']\nname = '5s'\n\
                     raft.heartbeat_ms = 200\nhistory.keep_s = 86400\n\
                     storage.quota_bytes = 2147483648\nbackup.every_seconds = 5400";
        assert_eq!(NodeConfig::from_toml(typed), Ok(NodeConfig::from_toml(plain).expect("valid")));
    }

    #[test]
    fn a_wrong_quantity_is_reported_with_its_line_and_never_rounded() {
        for (setting, reason) in
            [("keep_s = '1.5s'", "whole seconds"), ("keep_s = '8GiB'", "a unit")]
        {
            let text = format!("name = 'a'\n[history]\n{setting}\n");
            let (line, message) = NodeConfig::from_toml(&text).expect_err(setting);
            assert!(line == 3 && message.starts_with("keep_s: ") && message.contains(reason));
        }
    }
}
