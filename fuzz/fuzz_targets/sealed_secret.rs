//! An encrypted secret. Bytes that were not encrypted with the master key must not decrypt.
#![no_main]

use chainfire::auth::seal::NONCE_BYTES;
use chainfire::auth::{MasterKey, SealedFor, SecretKey};
use chainfire::types::ClusterId;
use libfuzzer_sys::fuzz_target;

const OF: SealedFor<'_> = SealedFor { cluster_id: ClusterId(7), key_id: "K", version: 3 };

fuzz_target!(
    init: chainfire_fuzz::plant([sealed("the secret"), sealed("")]),
    |bytes: &[u8]| {
        if let Ok(secret) = master().open(bytes, &OF) {
            assert_eq!(sealed(secret.expose()), bytes, "somebody made a sealed secret");
        }
        // Used as a secret, the input must survive encryption, and a corrupt ciphertext must not
        // decrypt.
        let Ok(text) = std::str::from_utf8(bytes) else { return };
        let mut seal = sealed(text);
        assert_eq!(master().open(&seal, &OF).expect("it was sealed for this").expose(), text);
        let place = text.len() % seal.len();
        seal[place] ^= 1;
        assert!(master().open(&seal, &OF).is_err());
    }
);

fn master() -> MasterKey {
    MasterKey::new([9; 32])
}

fn sealed(secret: &str) -> Vec<u8> {
    master().seal(&SecretKey::new(secret), &OF, [1; NONCE_BYTES])
}
