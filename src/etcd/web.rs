//! `--cors` and `--host-whitelist`: which web pages and host names may use the HTTP routes.
//!
//! Both lists are in `Api::mode`, which holds the settings from etcd's flags.

use http::header::{ACCESS_CONTROL_ALLOW_ORIGIN, HOST, ORIGIN, VARY};
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Request};

use super::Api;

impl Api {
    /// Returns the origin of a request, if `--cors` names it.
    pub(super) fn listed_origin(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        headers
            .get(ORIGIN)
            .filter(|origin| self.mode.origins.iter().any(|it| it == *origin))
            .cloned()
    }

    /// Lets only a listed origin read a response, if there is a list.
    pub(super) fn restrict_origin(&self, listed: Option<HeaderValue>, response: &mut HeaderMap) {
        if !self.mode.origins.is_empty() {
            response.remove(ACCESS_CONTROL_ALLOW_ORIGIN);
            response.extend(listed.map(|origin| (ACCESS_CONTROL_ALLOW_ORIGIN, origin)));
            response.insert(VARY, ORIGIN.into());
        }
    }

    /// Returns whether a request without TLS names an allowed host.
    pub(super) fn allows_host<B>(&self, request: &Request<B>) -> bool {
        let header = || Authority::try_from(request.headers().get(HOST)?.as_bytes()).ok();
        let is_listed = |named: Authority| {
            self.mode
                .hosts
                .iter()
                .any(|it| it.eq_ignore_ascii_case(named.host().trim_matches(['[', ']'])))
        };
        self.mode.hosts.is_empty()
            || request.uri().authority().cloned().or_else(header).is_some_and(is_listed)
    }
}
