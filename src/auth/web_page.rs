//! Detects cross-origin browser requests on a node that runs without authentication.
//!
//! Such a node listens only on loopback, where any page in a browser on the same machine can reach
//! it. With every cross-origin request, a browser sends the page's origin, or at least marks the
//! request as cross-site.

use std::str::from_utf8;

/// Returns whether a request comes from a web page whose origin is not one of `authorities`.
/// `header` looks up a request header by name.
pub fn is_foreign<'a>(
    header: impl Fn(&'static str) -> Option<&'a [u8]>,
    authorities: &[String],
) -> bool {
    let is_ours = |origin: &[u8]| {
        let host = from_utf8(origin).ok().and_then(|origin| origin.split_once("://"));
        host.is_some_and(|(_, host)| authorities.iter().any(|own| own.eq_ignore_ascii_case(host)))
    };
    let is_cross_site = |site: &[u8]| !matches!(site, b"same-origin" | b"none");
    header("sec-fetch-site").is_some_and(is_cross_site)
        || header("origin").is_some_and(|origin| !is_ours(origin))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_requests_from_pages_of_other_origins_are_foreign() {
        let own = ["127.0.0.1:1".to_owned(), "localhost:1".to_owned()];
        let check = |origin: &'static str, site: &'static str| {
            let header = |name| if name == "origin" { origin } else { site };
            is_foreign(|name| Some(header(name).as_bytes()).filter(|it| !it.is_empty()), &own)
        };
        for (origin, site, foreign) in [
            ("", "", false),
            ("http://localhost:1", "same-origin", false),
            ("", "none", false),
            ("http://localhost:2", "", true),
            ("null", "", true),
            ("", "cross-site", true),
            ("", "same-site", true),
            ("http://localhost:1", "cross-site", true),
        ] {
            assert_eq!(check(origin, site), foreign, "{origin} {site}");
        }
    }
}
