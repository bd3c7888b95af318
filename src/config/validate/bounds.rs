//! Range checks of numeric settings. The message is built from the same bound that is checked.

use crate::config::ConfigError;

/// A configured number.
pub(super) struct Number {
    /// The name of the setting.
    field: &'static str,
    value: u64,
}

/// Pairs a value with the name of its setting.
pub(super) fn number(field: &'static str, value: u64) -> Number {
    Number { field, value }
}

impl Number {
    /// Rejects the number unless `holds`. `bounds` completes the sentence "it must be".
    pub(super) fn must(&self, holds: bool, bounds: impl Into<String>) -> Result<(), ConfigError> {
        if holds {
            return Ok(());
        }
        Err(ConfigError::OutOfBounds {
            field: self.field,
            value: self.value,
            bounds: bounds.into(),
        })
    }

    /// Rejects a smaller number. `why` follows the bound in the message, and may be empty.
    pub(super) fn at_least(&self, least: u64, why: &str) -> Result<(), ConfigError> {
        self.must(self.value >= least, format!("at least {least}{why}"))
    }

    /// Rejects a larger number. `why` is as for [`at_least`](Self::at_least).
    pub(super) fn at_most(&self, most: u64, why: &str) -> Result<(), ConfigError> {
        self.must(self.value <= most, format!("at most {most}{why}"))
    }
}

/// Rejects the first number that is 0.
pub(super) fn all_positive(numbers: &[(&'static str, u64)]) -> Result<(), ConfigError> {
    numbers.iter().try_for_each(|(field, value)| number(field, *value).at_least(1, ""))
}
