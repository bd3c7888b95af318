//! The input for recording a command's response.

use crate::types::LogCommand;

use super::{ApplyLimits, StoredResponse};

/// An executed command, with what is needed to record it.
#[derive(Clone, Copy)]
pub(super) struct Conclusion<'a> {
    pub(super) command: &'a LogCommand,
    pub(super) now_ms: u64,
    pub(super) response: &'a StoredResponse,
    pub(super) limits: &'a ApplyLimits,
}
