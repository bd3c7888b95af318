//! Why the arguments of a benchmark do not fit together. The load tools for other stores compile this
//! folder without `thiserror`.

use std::fmt;
use std::num::TryFromIntError;

#[derive(Debug)]
pub(crate) enum PlanError {
    LoadWithSeconds,
    LoadWithoutTotal,
    KeysTooShort { count: u64, needed: usize },
    TooLarge(TryFromIntError),
}

impl fmt::Display for PlanError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LoadWithSeconds => {
                f.write_str("bench load takes --total, the number of keys, not --seconds")
            }
            Self::LoadWithoutTotal => {
                f.write_str("bench load needs the number of keys; give --total")
            }
            Self::KeysTooShort { count, needed } => {
                write!(f, "{count} keys need {needed} bytes each; give --key-size {needed} or more")
            }
            Self::TooLarge(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for PlanError {}
