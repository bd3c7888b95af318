//! The entry point of the fuzz target for certificates. Compiled only for it.

use super::validity;

/// Parses the expiry time of a certificate.
pub fn not_after(certificate: &[u8]) {
    validity::not_after(certificate);
}
