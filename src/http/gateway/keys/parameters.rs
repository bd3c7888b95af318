//! The parameters of a read.

use crate::auth::Target;
use crate::http::gateway::problem::Problem;
use crate::http::gateway::routes::names_key;
use crate::http::gateway::values::{flag, number, unknown_parameter};

/// The query parameters of a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Parameters<'a> {
    pub(super) prefix: Option<&'a [u8]>,
    /// Restricts a listing to the keys after this one.
    pub(super) after: Option<&'a [u8]>,
    pub(super) limit: Option<u64>,
    pub(super) revision: u64,
    pub(super) serializable: bool,
}

impl<'a> Parameters<'a> {
    /// Parses the parameters. Unknown ones are refused, because the client expects them to have an
    /// effect.
    pub(super) fn read(target: &'a Target) -> Result<Self, Problem> {
        let mut parameters = Self::default();
        for (name, value) in target.query() {
            match &name[..] {
                b"prefix" => parameters.prefix = Some(value),
                b"after" => parameters.after = Some(value),
                b"limit" => parameters.limit = Some(number("limit", value)?),
                b"revision" => parameters.revision = number("revision", value)?,
                b"serializable" => parameters.serializable = flag("serializable", value)?,
                // The router has already taken the key from this parameter.
                b"key" if names_key(target) => {}
                // Parameters of a presigned URL; the verifier has checked them.
                name if name.starts_with(b"X-Amz-") => {}
                name => return Err(unknown_parameter(name)),
            }
        }
        Ok(parameters)
    }
}

/// Refuses every parameter, except the one that names the key.
pub(super) fn none(target: &Target) -> Result<(), Problem> {
    let is_other = |(name, _): &&(Vec<u8>, Vec<u8>)| !(name == b"key" && names_key(target));
    match target.query().iter().find(is_other) {
        None => Ok(()),
        Some((name, _)) => Err(unknown_parameter(name)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses a target and formats its parameters.
    fn read(target: &str) -> Result<String, Problem> {
        let target = Target::parse(target).expect("a target");
        let Parameters { prefix, limit, revision, serializable, .. } = Parameters::read(&target)?;
        let prefix = prefix.map(String::from_utf8_lossy);
        Ok(format!("{prefix:?} {limit:?} {revision} {serializable}"))
    }

    #[test]
    fn valid_parameters_are_parsed_and_others_refused() {
        assert_eq!(read("/?X-Amz-Date=x"), Ok("None None 0 false".to_owned()));
        let all = read("/?prefix=a%2F&limit=2&revision=7&serializable");
        assert_eq!(all, Ok(r#"Some("a/") Some(2) 7 true"#.to_owned()));
        for query in ["limt=2", "limit=", "limit=-1", "limit=%2B1", "revision=x", "serializable=1"]
        {
            let refused = read(&format!("/?{query}"));
            assert_eq!(refused.map_err(|problem| problem.code()), Err("InvalidRequest"), "{query}");
        }
        assert!(none(&Target::parse("/").expect("a target")).is_ok());
        assert!(none(&Target::parse("/?limit=1").expect("a target")).is_err());
    }
}
