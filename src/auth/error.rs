//! Authentication errors, with the error codes that AWS clients know.

use super::AmzDate;

/// Why a request was rejected. It had no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuthError {
    /// The request has no credentials.
    #[error("the request is not signed; sign it with AWS Signature Version 4")]
    MissingAuthenticationToken,
    /// A part of the credentials is missing.
    #[error("the credentials have no {missing}")]
    IncompleteSignature {
        /// The missing part.
        missing: &'static str,
    },
    /// The `Authorization` header, or a header that it refers to, is malformed.
    #[error("the authorization header is malformed: {reason}")]
    AuthorizationHeaderMalformed {
        /// What is wrong, and what to do.
        reason: &'static str,
    },
    /// The parameters of a presigned URL are malformed.
    #[error("the query's credentials are malformed: {reason}")]
    AuthorizationQueryParametersError {
        /// What is wrong, and what to do.
        reason: &'static str,
    },
    /// The target is invalid or ambiguous.
    #[error("invalid target: {reason}")]
    InvalidUri {
        /// What is wrong, and what to do.
        reason: &'static str,
    },
    /// The request has more or longer headers than are accepted.
    #[error("the request has more than {max} {what}")]
    HeadTooLarge {
        /// What exceeds the limit.
        what: &'static str,
        /// The limit.
        max: usize,
    },
    /// The body differs from the signed one, or is declared in a form that is not accepted.
    #[error("x-amz-content-sha256: {reason}")]
    XAmzContentSha256Mismatch {
        /// What is wrong, and what to do.
        reason: &'static str,
    },
    /// The request's date is too far from the node's clock.
    #[error(
        "the request is dated {dated}, {skew_seconds} s {side} this node's clock ({now}); at most \
         {max_seconds} s are allowed: correct the clock"
    )]
    RequestTimeTooSkewed {
        /// The date of the request.
        dated: AmzDate,
        /// The node's time.
        now: AmzDate,
        /// The difference in seconds.
        skew_seconds: u64,
        /// `ahead of` or `behind`.
        side: &'static str,
        /// The limit.
        max_seconds: u64,
    },
    /// The key is unknown or inactive, or the signature is wrong. All three give the same error.
    #[error(
        "the signature does not match; check the secret, the cluster's name and what is signed"
    )]
    SignatureDoesNotMatch,
    /// The request is not allowed, whether its signature was verified or not.
    #[error("access denied: {reason}")]
    AccessDenied {
        /// The cause.
        reason: &'static str,
    },
    /// The body exceeds the limit.
    #[error("the body exceeds {max} bytes")]
    EntityTooLarge {
        /// The limit.
        max: usize,
    },
}

impl AuthError {
    /// Returns the error code that clients match on.
    pub fn code(&self) -> &'static str {
        match self {
            Self::MissingAuthenticationToken => "MissingAuthenticationToken",
            Self::IncompleteSignature { .. } => "IncompleteSignature",
            Self::AuthorizationHeaderMalformed { .. } => "AuthorizationHeaderMalformed",
            Self::AuthorizationQueryParametersError { .. } => "AuthorizationQueryParametersError",
            Self::InvalidUri { .. } => "InvalidURI",
            Self::HeadTooLarge { .. } => "RequestHeaderSectionTooLarge",
            Self::XAmzContentSha256Mismatch { .. } => "XAmzContentSHA256Mismatch",
            Self::RequestTimeTooSkewed { .. } => "RequestTimeTooSkewed",
            Self::SignatureDoesNotMatch => "SignatureDoesNotMatch",
            Self::AccessDenied { .. } => "AccessDenied",
            Self::EntityTooLarge { .. } => "EntityTooLarge",
        }
    }

    /// Returns the HTTP status.
    pub fn status(&self) -> u16 {
        match self {
            Self::IncompleteSignature { .. }
            | Self::AuthorizationHeaderMalformed { .. }
            | Self::AuthorizationQueryParametersError { .. }
            | Self::InvalidUri { .. }
            | Self::XAmzContentSha256Mismatch { .. } => 400,
            Self::MissingAuthenticationToken
            | Self::RequestTimeTooSkewed { .. }
            | Self::SignatureDoesNotMatch
            | Self::AccessDenied { .. } => 403,
            Self::EntityTooLarge { .. } => 413,
            Self::HeadTooLarge { .. } => 431,
        }
    }
}
