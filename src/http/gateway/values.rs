//! The values of parameters and headers.

use super::problem::Problem;

/// Parses a number: digits alone, without a sign.
pub(super) fn number(name: &str, value: &[u8]) -> Result<u64, Problem> {
    let text = std::str::from_utf8(value).ok();
    let digits = text.filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()));
    let number = digits.and_then(|digits| digits.parse().ok());
    number.ok_or_else(|| Problem::invalid(format!("{name} must be a number")))
}

/// Parses a boolean parameter. An empty value means true.
pub(super) fn flag(name: &str, value: &[u8]) -> Result<bool, Problem> {
    match value {
        b"" | b"true" => Ok(true),
        b"false" => Ok(false),
        _ => Err(Problem::invalid(format!("{name} must be true or false"))),
    }
}

/// Returns the error for an unknown parameter. It is not ignored, because the client expects it to
/// have an effect.
pub(super) fn unknown_parameter(name: &[u8]) -> Problem {
    let name: String = String::from_utf8_lossy(name).chars().take(64).collect();
    Problem::invalid(format!("unknown parameter {name:?}"))
}
