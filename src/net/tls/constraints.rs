//! What a certificate may sign (RFC 5280, 4.2.1).
//!
//! rustls keeps only the name, the key and the name constraints of a certificate in a CA file, so
//! any such certificate could sign others for ever. Go checks the rest, and so does this module.

use rustls::CertificateError;
use rustls::pki_types::UnixTime;
use x509_cert::der::oid::{AssociatedOid, ObjectIdentifier};
use x509_cert::der::{self, AnyRef, Decode, Tag, TagNumber, Tagged as _};
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage};

use super::validity::{not_after, not_before, signed_fields};

/// The extended key usages of a TLS server, of a TLS client, and for any purpose.
pub(super) const SERVER_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.1");
pub(super) const CLIENT_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.2");
const ANY_USAGE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37.0");

/// The tag of a certificate's extensions.
const EXTENSIONS: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(3) };
/// The tag of its version, which a certificate of version 1 omits.
const VERSION: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(0) };

/// The limits that a certificate puts on its own key.
#[derive(Debug)]
pub(super) struct Constraints {
    is_ca: bool,
    /// How many intermediate CAs may follow it in a chain.
    pub(super) intermediates_max: usize,
    /// `None` allows every usage.
    usages: Option<Vec<ObjectIdentifier>>,
    /// In Unix seconds.
    not_before: u64,
    not_after: u64,
}

/// Why a certificate vouches for no other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotAnIssuer {
    /// Its basic constraints or its key usage forbid signing certificates.
    #[error("it is not a CA, or its key usage lacks keyCertSign")]
    NotACa,
    /// Its extended key usage excludes this end of a connection.
    #[error("its extended key usage excludes that")]
    OtherUsage,
    /// The time is outside its validity.
    #[error("it has expired, or is not valid yet")]
    Expired,
}

impl Constraints {
    /// Reads a certificate in DER. One that is malformed may sign nothing.
    pub(super) fn of(certificate: &[u8]) -> Self {
        Self::read(certificate).unwrap_or(Self {
            is_ca: false,
            intermediates_max: 0,
            usages: None,
            not_before: 0,
            not_after: 0,
        })
    }

    fn read(certificate: &[u8]) -> Option<Self> {
        let fields = signed_fields(certificate)?;
        let field = |tag| fields.iter().find(|field: &&AnyRef<'_>| field.tag() == tag);
        let extensions = match field(EXTENSIONS) {
            Some(extensions) => Vec::<Extension>::from_der(extensions.value()).ok()?,
            None => Vec::new(),
        };
        let basic = extension::<BasicConstraints>(&extensions).transpose().ok()?;
        let key_usage = extension::<KeyUsage>(&extensions).transpose().ok()?;
        let usages = extension::<ExtendedKeyUsage>(&extensions).transpose().ok()?;
        let is_version_1 = field(VERSION).is_none();
        let is_marked = basic.as_ref().map_or(is_version_1, |basic| basic.ca);
        let path_length = basic.and_then(|basic| basic.path_len_constraint);
        Some(Self {
            is_ca: is_marked && key_usage.is_none_or(|usage| usage.key_cert_sign()),
            intermediates_max: path_length.map_or(usize::MAX, usize::from),
            usages: usages.map(|usages| usages.0),
            // A date before 1970 cannot be decoded.
            not_before: not_before(certificate).unwrap_or(0),
            not_after: not_after(certificate)?,
        })
    }

    /// Returns whether the key may sign certificates at all.
    pub(super) fn is_ca(&self) -> bool {
        self.is_ca
    }

    /// Returns whether the extended key usage includes `usage`.
    pub(super) fn allows(&self, usage: ObjectIdentifier) -> bool {
        let includes = |usages: &Vec<_>| usages.contains(&usage) || usages.contains(&ANY_USAGE);
        self.usages.as_ref().is_none_or(includes)
    }

    /// Checks that the certificate vouches for those that it has signed for `usage`.
    pub(super) fn check_issuer(
        &self,
        usage: ObjectIdentifier,
        now: UnixTime,
    ) -> Result<(), NotAnIssuer> {
        if !self.is_ca {
            return Err(NotAnIssuer::NotACa);
        }
        if !self.allows(usage) {
            return Err(NotAnIssuer::OtherUsage);
        }
        if !(self.not_before..=self.not_after).contains(&now.as_secs()) {
            return Err(NotAnIssuer::Expired);
        }
        Ok(())
    }
}

impl From<NotAnIssuer> for rustls::Error {
    fn from(reason: NotAnIssuer) -> Self {
        match reason {
            NotAnIssuer::NotACa => CertificateError::UnknownIssuer.into(),
            NotAnIssuer::OtherUsage => CertificateError::InvalidPurpose.into(),
            NotAnIssuer::Expired => CertificateError::Expired.into(),
        }
    }
}

fn extension<T>(extensions: &[Extension]) -> Option<der::Result<T>>
where
    T: AssociatedOid + for<'a> Decode<'a, Error = der::Error>,
{
    let found = extensions.iter().find(|extension| extension.extn_id == T::OID)?;
    Some(T::from_der(found.extn_value.as_bytes()))
}
