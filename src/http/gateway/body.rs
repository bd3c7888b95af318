//! Reads request bodies within limits of size and time.

use std::time::Duration;

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use tokio::time::{Instant, timeout, timeout_at};

use super::problem::Problem;
use crate::auth::AuthError;
use crate::budget::Reservation;
use crate::types::limits::REQUEST_BYTES_MAX;

/// The allowance for the parts of a body that are not base64, such as field names and numbers.
const OVERHEAD_BYTES_MAX: usize = 64 * 1_024;

/// The maximum size of a body, which fits the largest request in base64.
pub(super) const BODY_BYTES_MAX: usize = REQUEST_BYTES_MAX.div_ceil(3) * 4 + OVERHEAD_BYTES_MAX;

/// For how long the rest of a refused body is read and discarded, so that its sender gets to read
/// the response.
const DISCARD_TIMEOUT: Duration = Duration::from_millis(500);
const DISCARD_BYTES_MAX: usize = 2 * BODY_BYTES_MAX;

/// Reads a body to its end, and grows the reservation `held` with it. When the body is refused, its
/// unread part stays in `body`.
pub(super) async fn read(
    body: &mut Body,
    held: &mut Reservation,
    within: Duration,
) -> Result<Bytes, Problem> {
    let deadline = Instant::now() + within;
    let mut stream = std::mem::take(body).into_data_stream();
    let mut read = BytesMut::new();
    loop {
        let next = timeout_at(deadline, stream.next()).await;
        match next.map_err(|_elapsed| Problem::body_timeout(within))? {
            None => return Ok(read.freeze()),
            Some(Err(_)) => return Err(Problem::invalid("the body is truncated")),
            Some(Ok(piece)) if read.len() + piece.len() > BODY_BYTES_MAX => {
                *body = Body::from_stream(stream);
                return Err(AuthError::EntityTooLarge { max: BODY_BYTES_MAX }.into());
            }
            Some(Ok(piece)) if !held.grow(piece.len()) => {
                *body = Body::from_stream(stream);
                return Err(Problem::no_memory());
            }
            Some(Ok(piece)) => read.extend_from_slice(&piece),
        }
    }
}

/// Discards, for a short time, what a refused client is still sending.
pub(super) async fn discard(body: Body) {
    let mut stream = body.into_data_stream();
    let drain = async {
        let mut left = DISCARD_BYTES_MAX;
        while let Some(Ok(piece)) = stream.next().await {
            let Some(rest) = left.checked_sub(piece.len()) else { return };
            left = rest;
        }
    };
    // The response is sent whether or not this times out.
    let _ = timeout(DISCARD_TIMEOUT, drain).await;
}
