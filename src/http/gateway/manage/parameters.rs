//! The query parameters of the management routes.

use crate::http::gateway::problem::Problem;
use crate::http::gateway::request::Request;
use crate::http::gateway::values::{number, unknown_parameter};

/// The parameters of a request. Unknown ones are refused, because the client expects them to have an
/// effect.
pub(super) struct Parameters<'a>(&'a [(Vec<u8>, Vec<u8>)]);

impl<'a> Parameters<'a> {
    /// Reads the parameters, and refuses any that is not in `known`.
    pub(super) fn read(request: &'a Request, known: &[&str]) -> Result<Self, Problem> {
        let query = request.target().query();
        let is_unknown = |(name, _): &&(Vec<u8>, Vec<u8>)| {
            // Parameters of a presigned URL; the verifier has checked them.
            !name.starts_with(b"X-Amz-") && !known.iter().any(|known| known.as_bytes() == &name[..])
        };
        if let Some((name, _)) = query.iter().find(is_unknown) {
            return Err(unknown_parameter(name));
        }
        Ok(Self(query))
    }

    /// Returns the bytes of a parameter, if it is present.
    pub(super) fn bytes(&self, name: &str) -> Option<&'a [u8]> {
        let found = self.0.iter().find(|(known, _)| known == name.as_bytes());
        found.map(|(_, value)| &value[..])
    }

    /// Returns a parameter as UTF-8 text.
    pub(super) fn text(&self, name: &str) -> Result<Option<String>, Problem> {
        let text = self.bytes(name).map(|value| String::from_utf8(value.to_vec())).transpose();
        text.map_err(|_| Problem::invalid(format!("{name} must be text")))
    }

    /// Returns a parameter as a number.
    pub(super) fn number(&self, name: &str) -> Result<Option<u64>, Problem> {
        self.bytes(name).map(|value| number(name, value)).transpose()
    }

    /// Returns the page size: the parameter `limit`, or `default` if it is absent.
    pub(super) fn limit(&self, default: usize, max: usize) -> Result<usize, Problem> {
        match self.number("limit")? {
            None => Ok(default),
            Some(limit) => usize::try_from(limit)
                .ok()
                .filter(|limit| (1..=max).contains(limit))
                .ok_or_else(|| Problem::invalid(format!("limit must be from 1 to {max}"))),
        }
    }
}

/// Refuses every parameter.
pub(super) fn none(request: &Request) -> Result<(), Problem> {
    Parameters::read(request, &[]).map(drop)
}
