//! A secret access key. It is never printed, and wiped when dropped.

use std::fmt;

use secrecy::{ExposeSecret, SecretString};

/// A secret access key, as text.
#[derive(Clone)]
pub struct SecretKey(SecretString);

impl SecretKey {
    /// Creates a secret from its text.
    pub fn new(text: impl Into<String>) -> Self {
        Self(SecretString::from(text.into()))
    }

    /// Returns the text, for deriving keys and for writing key files.
    pub fn expose(&self) -> &str {
        self.0.expose_secret()
    }
}

impl fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretKey(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_prints_nothing_of_a_secret() {
        assert_eq!(format!("{:?}", SecretKey::new("wJalrXUtnFEMI")), "SecretKey(..)");
    }
}
