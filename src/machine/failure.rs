//! The three ways in which an evaluation can end early.
//!
//! - The operation is refused. A refusal is a response: it is the same on every member and is
//!   recorded for the client's retries.
//! - The state cannot be read. There is no response, and the node must stop.
//! - A read is abandoned, because its caller has stopped waiting for the response.
//!
//! Inside the machine, all three propagate through `?` as one [`Failure`]. At the machine's
//! boundary, [`settle`] separates them again.

use crate::types::{OperationError, Refusal};

/// Why an evaluation ended without a result.
#[derive(Debug)]
pub(super) enum Failure<E> {
    /// The operation is refused.
    Refused(OperationError),
    /// The caller has stopped waiting. This happens only to reads, never to commands.
    Abandoned,
    /// The state could not be read.
    State(E),
}

/// The result of an evaluation inside the machine.
pub(super) type Outcome<T, E> = Result<T, Failure<E>>;

impl<E> From<OperationError> for Failure<E> {
    fn from(refusal: OperationError) -> Self {
        Self::Refused(refusal)
    }
}

impl<E> From<Refusal> for Failure<E> {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal.in_apply())
    }
}

/// Separates a refusal, which is a response, from an error in reading the state. Returns `None`
/// when the read was abandoned.
pub(super) fn settle<T, E>(outcome: Outcome<T, E>) -> Result<Option<Result<T, OperationError>>, E> {
    match outcome {
        Ok(response) => Ok(Some(Ok(response))),
        Err(Failure::Refused(refusal)) => Ok(Some(Err(refusal))),
        Err(Failure::Abandoned) => Ok(None),
        Err(Failure::State(error)) => Err(error),
    }
}

/// Like [`settle`], for commands, which are never abandoned.
pub(super) fn settle_command<T, E>(outcome: Outcome<T, E>) -> Result<Result<T, OperationError>, E> {
    let settled = settle(outcome)?;
    Ok(settled.unwrap_or_else(|| unreachable!("only reads are abandoned")))
}
