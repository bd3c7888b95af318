//! The validity of a certificate (RFC 5280, 4.1), which rustls checks but does not report.
//!
//! Only that field is decoded. `x509_cert::Certificate` refuses certificates that rustls serves,
//! such as those with a serial number of more than 21 bytes or a start before 1970.

use std::collections::BTreeMap;

use x509_cert::der::{AnyRef, Decode, SliceReader, Tag, Tagged};
use x509_cert::time::Time;

/// Returns the last second in which a certificate is valid, in Unix time, or `None` if it is
/// malformed.
pub(super) fn not_after(certificate: &[u8]) -> Option<u64> {
    validity_time(certificate, 1)
}

/// Returns the first such second, or `None` if it is malformed or before 1970.
pub(super) fn not_before(certificate: &[u8]) -> Option<u64> {
    validity_time(certificate, 0)
}

fn validity_time(certificate: &[u8], position: usize) -> Option<u64> {
    let fields = signed_fields(certificate)?;
    // The sequences before it are the signature algorithm and the issuer.
    let validity = fields.iter().filter(|field| field.tag() == Tag::Sequence).nth(2)?;
    let mut times = SliceReader::new(validity.value()).ok()?;
    for _ in 0..position {
        AnyRef::decode(&mut times).ok()?;
    }
    Some(Time::decode(&mut times).ok()?.to_unix_duration().as_secs())
}

/// Returns the earliest expiry in a chain and among the trusted CAs. Of several certificates of one
/// CA, only the one that lasts longest counts.
pub(super) fn earliest_end<C: AsRef<[u8]>>(chain: &[C], authorities: &[C]) -> Option<u64> {
    let mut by_subject = BTreeMap::new();
    for authority in authorities.iter().map(C::as_ref) {
        let end = by_subject.entry(subject(authority)).or_insert(None);
        *end = not_after(authority).max(*end);
    }
    let chain = chain.iter().map(|certificate| not_after(certificate.as_ref()));
    chain.chain(by_subject.into_values()).flatten().min()
}

/// Returns the encoded subject of a certificate, which follows its validity.
fn subject(certificate: &[u8]) -> Option<Vec<u8>> {
    let fields = signed_fields(certificate)?;
    let subject = fields.iter().filter(|field| field.tag() == Tag::Sequence).nth(3)?;
    Some(subject.value().to_vec())
}

/// Returns the fields of the signed part of a certificate or a revocation list.
pub(super) fn signed_fields(der: &[u8]) -> Option<Vec<AnyRef<'_>>> {
    Vec::<AnyRef<'_>>::from_der(der).ok()?.first()?.decode_as().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn certificate(year: i32) -> Vec<u8> {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut params = rcgen::CertificateParams::new(["node1".to_owned()]).unwrap();
        params.not_after = rcgen::date_time_ymd(year, 3, 4);
        params.self_signed(&key).unwrap().der().to_vec()
    }

    #[test]
    fn the_expiry_is_read_from_both_date_encodings() {
        assert_eq!(not_after(&certificate(2030)), Some(1_898_812_800));
        assert_eq!(not_after(&certificate(2060)), Some(2_845_584_000));
        assert_eq!(not_after(&certificate(9999)), Some(253_376_121_600));
    }

    #[test]
    fn the_expiry_is_read_from_a_certificate_that_a_strict_parser_rejects() {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut usual = rcgen::CertificateParams::default();
        usual.not_after = rcgen::date_time_ymd(2030, 3, 4);
        let mut long_serial = usual.clone();
        let mut early = usual;
        long_serial.serial_number = Some(vec![0x7f; 32].into());
        early.not_before = rcgen::date_time_ymd(1960, 1, 1);
        for params in [long_serial, early] {
            let certificate = params.self_signed(&key).unwrap();
            assert!(rustls::server::ParsedCertificate::try_from(certificate.der()).is_ok());
            assert!(x509_cert::Certificate::from_der(certificate.der()).is_err());
            assert_eq!(not_after(certificate.der()), Some(1_898_812_800));
        }
    }

    #[test]
    fn an_issuer_or_a_ca_that_expires_first_sets_the_end() {
        let early = certificate(2030);
        let late = certificate(2060);
        let end = not_after(&early);
        let early = &early[..];
        let late = &late[..];
        assert_eq!(earliest_end(&[late, early], &[]), end);
        assert_eq!(earliest_end(&[late], &[early]), end);
        assert_eq!(earliest_end(&[late], &[early, late]), not_after(late), "the CA was renewed");
    }

    #[test]
    fn a_malformed_certificate_has_no_expiry() {
        let valid = certificate(2030);
        for end in 0..valid.len() {
            not_after(&valid[..end]);
        }
        for index in 0..valid.len().min(256) {
            let mut changed = valid.clone();
            changed[index] ^= 0xff;
            not_after(&changed);
        }
        assert_eq!(not_after(b""), None);
        assert_eq!(not_after(b"\x30\x84\xff\xff\xff\xff"), None);
    }
}
