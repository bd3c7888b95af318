//! The names in a certificate.

use std::net::IpAddr;

use x509_cert::Certificate;
use x509_cert::der::Decode;
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::{DirectoryString, GeneralName};

/// The type of a common name (RFC 4519, 2.3).
const COMMON_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.3");

/// Returns the common name of a certificate's subject, or `None` unless it has exactly one.
pub fn common_name(certificate: &[u8]) -> Option<String> {
    let certificate = Certificate::from_der(certificate).ok()?;
    let subject = certificate.tbs_certificate().subject();
    let mut names = subject.iter().filter(|attribute| attribute.oid == COMMON_NAME);
    let (Some(name), None) = (names.next(), names.next()) else { return None };
    DirectoryString::try_from(&name.value).ok().map(String::from)
}

/// Returns whether a certificate is valid for a DNS name or an IP address. Unlike rustls, and like Go,
/// it accepts a wildcard above a single label, such as `*.etcd`.
pub(super) fn is_for_host(certificate: &[u8], host: &str) -> bool {
    let Ok(certificate) = Certificate::from_der(certificate) else { return false };
    let Ok(Some((_, names))) = certificate.tbs_certificate().get_extension::<SubjectAltName>()
    else {
        return false;
    };
    let host = host.trim_matches(['[', ']']).trim_end_matches('.');
    names.0.iter().any(|name| match (name, host.parse::<IpAddr>()) {
        (GeneralName::IpAddress(bytes), Ok(IpAddr::V4(ip))) => bytes.as_bytes() == ip.octets(),
        (GeneralName::IpAddress(bytes), Ok(IpAddr::V6(ip))) => bytes.as_bytes() == ip.octets(),
        (GeneralName::DnsName(name), Err(_)) => match name.as_str().strip_prefix("*.") {
            Some(parent) => {
                host.split_once('.').is_some_and(|it| it.1.eq_ignore_ascii_case(parent))
            }
            None => name.as_str().eq_ignore_ascii_case(host),
        },
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue, KeyPair};

    use super::*;

    fn certificate(subject: impl IntoIterator<Item = (DnType, DnValue)>) -> Vec<u8> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        for (kind, value) in subject {
            params.distinguished_name.push(kind, value);
        }
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().to_vec()
    }

    #[test]
    fn a_certificate_names_a_user_by_its_one_common_name() {
        let text = |text: &str| DnValue::Utf8String(text.to_owned());
        let printable = DnValue::PrintableString("ann".try_into().unwrap());
        // rcgen keeps one value per type, so the second common name is given by its OID.
        let second = DnType::CustomDnType(vec![2, 5, 4, 3]);
        for (subject, name) in [
            (vec![(DnType::CommonName, text("änn"))], Some("änn")),
            (
                vec![(DnType::OrganizationName, text("kit")), (DnType::CommonName, printable)],
                Some("ann"),
            ),
            (vec![(DnType::OrganizationName, text("kit"))], None),
            (vec![(DnType::CommonName, text("ann")), (second, text("root"))], None),
            (vec![], None),
        ] {
            assert_eq!(common_name(&certificate(subject)).as_deref(), name);
        }
        assert_eq!(common_name(b"no certificate"), None);
    }
}
