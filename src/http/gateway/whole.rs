//! Reads ranges to their end. The store answers in pages of at most 2 MiB, and whoever asks for a range
//! without a limit expects all of it: a response that is cut short looks like a complete one.

use super::problem::Problem;
use super::request::Request;
use super::shared::Shared;
use crate::budget::Reservation;
use crate::rpc::sizes::WireSize as _;
use crate::service::Pages;
use crate::types::{RangeRequest, RangeResponse};

/// Largest response, in bytes of its keys and values.
const WHOLE_BYTES_MAX: usize = 16 * 1_024 * 1_024;

/// A range as it was asked for, and its place in the memory for responses.
pub(super) struct Whole {
    pub(super) response: RangeResponse,
    /// Dropped when the response has been encoded, which has a place of its own.
    _held: Reservation,
}

/// Reads a range up to its limit.
pub(super) async fn read(
    gateway: &Shared,
    request: &Request,
    read: RangeRequest,
) -> Result<Whole, Problem> {
    let mut pages = Pages::new(&gateway.service, request.caller(), gateway.timeout, read);
    let mut response = pages.next().await?.unwrap_or_default();
    let mut held = gateway.memory.reserve(0);
    let mut bytes = 0;
    let mut grow = |page: &RangeResponse| {
        bytes += page.wire_bytes();
        match bytes <= WHOLE_BYTES_MAX {
            true if held.grow(page.wire_bytes()) => Ok(()),
            true => Err(Problem::no_memory()),
            false => Err(Problem::range_too_long(WHOLE_BYTES_MAX)),
        }
    };
    grow(&response)?;
    while let Some(page) = pages.next().await? {
        grow(&page)?;
        response.more = page.more;
        response.kvs.extend(page.kvs);
    }
    Ok(Whole { response, _held: held })
}
