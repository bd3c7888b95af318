//! The keys with which the nodes of a cluster authenticate to each other.

use rand::CryptoRng;

use super::keyring::FIRST_VERSION;
use crate::auth::{ClusterKey, KeyCache, KeyLookup, KnownKey, Scope, SecretKey, SigningKey};
use crate::rpc::transport::SessionKeys;
use crate::types::Principal;

/// The signing keys of peer sessions. There is one, or two during a key rotation.
pub struct PeerKeys {
    /// The peer secrets, each with its ID.
    secrets: Vec<(String, SecretKey)>,
    cache: KeyCache,
}

impl PeerKeys {
    /// Takes the peer secrets from the cluster key.
    pub fn new(cluster: &ClusterKey, rng: &mut impl CryptoRng) -> Self {
        Self { secrets: cluster.peer_secrets(), cache: KeyCache::random(rng) }
    }
}

impl KeyLookup for PeerKeys {
    fn find(&self, access_key_id: &str) -> Option<KnownKey> {
        let is_known = self.secrets.iter().any(|(id, _)| id == access_key_id);
        is_known
            .then(|| KnownKey { principal: Principal::cluster(), secret_version: FIRST_VERSION })
    }

    fn secret(&self, access_key_id: &str) -> Option<SecretKey> {
        let known = self.secrets.iter().find(|(id, _)| id == access_key_id);
        known.map(|(_, secret)| secret.clone())
    }
}

impl SessionKeys for PeerKeys {
    fn signing_key(&self, access_key_id: &str, scope: &Scope) -> (Option<Principal>, SigningKey) {
        self.cache.signing_key(self, access_key_id, scope)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::NODE_KEY_ID;
    use crate::entropy;

    #[test]
    fn both_secrets_of_a_rotation_are_accepted_and_no_other_key() {
        let cluster = ClusterKey::generate("c", &mut entropy::source());
        let (announced, _) = cluster.clone().rotated(&mut entropy::source());
        let keys = PeerKeys::new(&announced, &mut entropy::source());
        let (switched, _) = announced.clone().rotated(&mut entropy::source());
        for signer in [cluster.peer_signer(), switched.peer_signer()] {
            assert!(keys.find(signer.access_key_id()).is_some());
        }
        let before = PeerKeys::new(&cluster, &mut entropy::source());
        assert!(before.find(switched.peer_signer().access_key_id()).is_none());
        assert!(keys.find(NODE_KEY_ID).is_none());
    }
}
