//! Checks which headers are signed, and that their list is sorted.

use super::canonical::Header;

/// Maximum number of headers in a request.
pub const HEADERS_MAX: usize = 64;

/// This header may be unsigned, because the payload line of the canonical request contains its
/// value.
pub(super) const CONTENT_SHA256: &str = "x-amz-content-sha256";

/// Splits `SignedHeaders` and checks it against the headers that were sent, of which there are at
/// most [`HEADERS_MAX`].
///
/// # Errors
/// Returns a description of the problem.
pub(super) fn check<'a>(
    list: &'a str,
    headers: &[Header<'_>],
    needs_date: bool,
) -> Result<Vec<&'a str>, &'static str> {
    let mut signed: Vec<&str> = Vec::with_capacity(8);
    signed.extend(list.split(';'));
    if !signed.iter().all(|name| is_lower_case_token(name)) {
        return Err("SignedHeaders must be lower-case names separated by `;`");
    }
    if !signed.is_sorted_by(|one, next| one < next) {
        return Err("SignedHeaders must be in ascending order, each once");
    }
    let required = if needs_date { &["host", "x-amz-date"][..] } else { &["host"] };
    if !required.iter().all(|name| signed.contains(name)) {
        return Err("SignedHeaders must have host, and x-amz-date unless the query is signed");
    }
    if signed.len() > headers.len() {
        return Err(NOT_SENT);
    }
    // One bit for each name in `signed`.
    let mut seen = 0_u64;
    for (name, _) in headers {
        let is = |other: &str| name.eq_ignore_ascii_case(other);
        let is_repeated = match signed.iter().position(|other| is(other)) {
            Some(index) => {
                let before = seen;
                seen |= 1 << index;
                seen == before
            }
            None if is("host") || is("content-length") || is(CONTENT_SHA256) => {
                headers.iter().filter(|(other, _)| is(other)).count() > 1
            }
            None if is_interpreted(name) => {
                return Err("every x-amz-* and x-chainfire-* header must be signed");
            }
            None => false,
        };
        if is_repeated {
            return Err("a header that is signed, or must be, was sent twice");
        }
    }
    if seen.count_ones() as usize != signed.len() {
        return Err(NOT_SENT);
    }
    Ok(signed)
}

const NOT_SENT: &str = "SignedHeaders names a header that was not sent";
const _: () = assert!(HEADERS_MAX <= u64::BITS as usize);

/// Returns whether the verifier or the service interprets this header.
fn is_interpreted(name: &str) -> bool {
    let begins_with = |prefix: &[u8]| {
        let start = name.as_bytes().get(..prefix.len());
        start.is_some_and(|start| start.eq_ignore_ascii_case(prefix))
    };
    begins_with(b"x-amz-") || begins_with(b"x-chainfire-")
}

fn is_lower_case_token(name: &str) -> bool {
    let is_token = |byte: u8| {
        matches!(
            byte,
            b'a'..=b'z' | b'0'..=b'9'
            | b'!' | b'#' | b'$' | b'%' | b'&' | b'\'' | b'*' | b'+' | b'-' | b'.' | b'^' | b'_'
            | b'`' | b'|' | b'~'
        )
    };
    !name.is_empty() && name.bytes().all(is_token)
}
