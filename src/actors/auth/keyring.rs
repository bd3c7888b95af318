//! The keys that verify requests, and the secrets that they are derived from.
//!
//! Every node with a cluster key has a [`Keyring`]. It decrypts the secrets of active access keys,
//! caches the signing keys derived from them, and encrypts new secrets. It reads the view that the
//! auth actor publishes, so a deactivated access key stops working at the next frame or request.
//!
//! Besides the users' access keys there is one more, [`NODE_KEY_ID`]. It is used by machines that
//! hold the cluster key but are not members yet. They may join, read the status and the member
//! list, remove a member without force, and recover root's access.
//!
//! # Invariants
//! - Secrets leave this file only as derived keys.
//! - Looking up an inactive access key takes as long as looking up an active one (see
//!   [`KeyCache`]).

use std::collections::HashMap;
use std::sync::Arc;

use rand::CryptoRng;
use tokio::sync::watch;

use super::uses::today;
use super::view::AuthView;
use crate::auth::password::{self, PASSWORD_ID, SALT_BYTES};
use crate::auth::seal::NONCE_BYTES;
use crate::auth::token::{PresentedCredential, TokenContents, TokenKey};
use crate::auth::{
    CERTIFICATE_ID, ClusterKey, Credentials, KeyCache, KeyLookup, KnownKey, NODE_KEY_ID, Scope,
    SealedFor, SecretKey, SigningKey, UnsealError,
};
use crate::clock;
use crate::rpc::transport::{SessionKeys, SessionUser};
use crate::sync::Mutex;
use crate::types::access::{AccessOperation, KeyLimits, Password, Resealed};
use crate::types::{AccessKey, AccessTables, ClusterId, Principal};

/// The maximum number of secrets of each kind that one command re-encrypts.
const RESEAL_BATCH_MAX: usize = 256;

/// The version of a secret that was never replaced. An access key ID keeps one secret for its whole
/// life.
pub(super) const FIRST_VERSION: u64 = 1;

/// Verifies the credentials that a node receives. Each node has one.
pub struct Keyring {
    cluster: ClusterKey,
    views: watch::Receiver<Arc<AuthView>>,
    cache: KeyCache,
    /// Never empty. Tokens are issued with the first key.
    token_keys: Vec<TokenKey>,
    /// For each user, the last password that was found to be right.
    verified: Mutex<HashMap<String, VerifiedPassword>>,
}

/// A password that need not be hashed again. Go's client logs in for each stream, so a restart brings
/// thousands of logins with the same password at once.
#[derive(PartialEq, Eq)]
struct VerifiedPassword {
    version: u64,
    fingerprint: [u8; 32],
}

impl Keyring {
    /// Creates a keyring for the cluster key, which looks up access keys in `views`.
    pub(super) fn new(
        cluster: ClusterKey,
        views: watch::Receiver<Arc<AuthView>>,
        rng: &mut impl CryptoRng,
    ) -> Self {
        let token_keys = cluster.token_keys();
        Self {
            cluster,
            views,
            cache: KeyCache::random(rng),
            token_keys,
            verified: Mutex::default(),
        }
    }

    /// Returns a keyring without users, which encrypts the secrets of a state that is being built.
    pub fn offline(cluster: ClusterKey) -> Self {
        let (_, views) = watch::channel(Arc::new(AuthView::new(Arc::default())));
        Self::new(cluster, views, &mut crate::entropy::source())
    }

    /// Returns the cluster's name, which is the region in every signature.
    pub fn cluster_name(&self) -> &str {
        &self.cluster.cluster_name
    }

    /// Returns whether a user exists, that is, whether a bootstrapped or received state has been
    /// applied.
    pub fn has_users(&self) -> bool {
        self.views.borrow().tables().is_bootstrapped()
    }

    /// Returns the current users, roles and access keys.
    pub fn view(&self) -> Arc<AuthView> {
        Arc::clone(&self.views.borrow())
    }

    /// Waits until the cluster has its first user, or the node stops.
    pub async fn first_user(&self) {
        let _ = self.views.clone().wait_for(|view| view.tables().is_bootstrapped()).await;
    }

    /// Waits until the view has reached this access revision, or the node stops.
    pub async fn reached(&self, revision: u64) {
        let _ = self.views.clone().wait_for(|view| view.revision() >= revision).await;
    }

    /// Returns the currently active access keys, for use by one request.
    pub fn active_keys(self: &Arc<Self>) -> ActiveKeys {
        ActiveKeys { view: Arc::clone(&self.views.borrow()), ring: Arc::clone(self) }
    }

    /// Returns the cache of derived signing keys.
    pub fn cache(&self) -> &KeyCache {
        &self.cache
    }

    /// Issues a token for an access key and its secret. Returns `None` if the secret is wrong or
    /// the access key is not active. This is cheap.
    pub fn log_in_with_key(&self, id: &str, secret: &str, expires_seconds: u64) -> Option<String> {
        let view = Arc::clone(&self.views.borrow());
        let (key, _) = view.active_key(id)?;
        if key.limits.is_over(clock::wall().as_secs()) {
            return None;
        }
        // The token expires no later than its access key.
        let ends_seconds = Some(key.limits.ends_seconds).filter(|ends| *ends > 0);
        let expires_seconds = ends_seconds.map_or(expires_seconds, |it| it.min(expires_seconds));
        let known = self.open(key).ok()?;
        let presented = PresentedCredential::AccessKey { id: id.to_owned(), version: key.version };
        let is_same = self.token_keys[0].is_same(known.expose(), secret);
        is_same.then(|| self.token_keys[0].issue(&TokenContents { presented, expires_seconds }))
    }

    /// Issues a token for a user name and password. Returns `None` if the password is wrong or the
    /// user is not active. This takes tens of milliseconds of CPU time, even for an unknown user,
    /// unless the same password was accepted before. Callers must queue for every login, because a
    /// fast response would otherwise let a stranger test guesses without waiting for the hash.
    pub fn log_in(&self, user: &str, password: &str, expires_seconds: u64) -> Option<String> {
        let view = Arc::clone(&self.views.borrow());
        let fingerprint = self.token_keys[0].fingerprint(password);
        let version = view.password(user).map(|known| known.version);
        let given = version.map(|version| VerifiedPassword { version, fingerprint });
        let is_verified = given.is_some() && self.verified.lock().get(user) == given.as_ref();
        if !is_verified && !self.check_password(&view, user, password) {
            return None;
        }
        let given = given?;
        let presented =
            PresentedCredential::Password { user: user.to_owned(), version: given.version };
        if !is_verified {
            let mut verified = self.verified.lock();
            verified.retain(|name, _| view.password(name).is_some());
            verified.insert(user.to_owned(), given);
        }
        Some(self.token_keys[0].issue(&TokenContents { presented, expires_seconds }))
    }

    fn open_password(&self, password: &Password) -> Option<SecretKey> {
        let id = password_id(&password.user);
        self.cluster.open(&password.sealed_hash, &self.sealed_for(&id, password.version)).ok()
    }

    fn check_password(&self, view: &AuthView, user: &str, given: &str) -> bool {
        let stored = view.password(user).and_then(|password| self.open_password(password));
        match stored {
            Some(stored) if password::is_bcrypt(stored.expose()) => {
                password::matches_bcrypt(given, &stored)
            }
            stored => {
                // An unknown user takes as long as a known one.
                let salt = stored.as_ref().and_then(password::salt_of).unwrap_or([0; SALT_BYTES]);
                let hashed = password::hash(given, salt);
                stored.is_some_and(|it| self.token_keys[0].is_same(it.expose(), hashed.expose()))
            }
        }
    }

    /// Hashes and encrypts a password. This takes as long as logging in with it.
    pub fn seal_password(&self, user: &str, password: &str, rng: &mut impl CryptoRng) -> Password {
        let mut salt = [0; SALT_BYTES];
        rng.fill_bytes(&mut salt);
        self.seal_hash(user, &password::hash(password, salt), rng)
    }

    /// Encrypts a password of which only the hash is known.
    pub fn seal_hash(&self, user: &str, hash: &SecretKey, rng: &mut impl CryptoRng) -> Password {
        let mut version = [0; 8];
        rng.fill_bytes(&mut version);
        self.seal_version(user, hash, u64::from_be_bytes(version), rng)
    }

    /// Returns the same password in a version for which no token was issued, or `None` if the cluster
    /// key does not decrypt it.
    pub fn next_generation(
        &self,
        password: &Password,
        rng: &mut impl CryptoRng,
    ) -> Option<Password> {
        let hash = self.open_password(password)?;
        Some(self.seal_version(&password.user, &hash, password.next_generation(), rng))
    }

    fn seal_version(
        &self,
        user: &str,
        hash: &SecretKey,
        version: u64,
        rng: &mut impl CryptoRng,
    ) -> Password {
        let mut nonce = [0; NONCE_BYTES];
        rng.fill_bytes(&mut nonce);
        let id = password_id(user);
        let of = self.sealed_for(&id, version);
        let sealed_hash = self.cluster.stored_hash(hash, &of, nonce).into();
        Password { user: user.to_owned(), version, sealed_hash }
    }

    /// Returns the user that a token identifies. Returns `None` if the token belongs to another
    /// cluster, has expired, or was issued for a credential that is no longer active.
    pub fn bearer(&self, token: &str, now_seconds: u64) -> Option<SessionUser> {
        let contents = self.token_keys.iter().find_map(|key| key.verify(token, now_seconds));
        let presented = contents?.presented;
        let view = self.views.borrow();
        let (name, access_key_id) = match presented {
            PresentedCredential::AccessKey { id, version } => {
                let (_, user) = view.active_key(&id).filter(|(key, _)| key.version == version)?;
                (user.name.clone(), id)
            }
            PresentedCredential::Password { user, version } => {
                view.password(&user).filter(|password| password.version == version)?;
                (user, password::credential_id(version))
            }
        };
        Some(SessionUser { principal: Principal(name), access_key_id })
    }

    /// Returns whether a member of this cluster has issued a token, even if it is no longer valid.
    pub fn has_issued(&self, token: &str) -> bool {
        self.token_keys.iter().any(|key| key.verify(token, 0).is_some())
    }

    /// Returns the active user with the name from a verified client certificate, if there is one.
    pub fn certified(&self, name: &str) -> Option<SessionUser> {
        let is_active = self.views.borrow().is_active_user(name);
        let access_key_id = CERTIFICATE_ID.to_owned();
        is_active.then(|| SessionUser { principal: Principal(name.to_owned()), access_key_id })
    }

    /// Returns an access key of `user` for these credentials, with its secret encrypted.
    pub fn seal(
        &self,
        credentials: &Credentials,
        user: &str,
        rng: &mut impl CryptoRng,
    ) -> AccessKey {
        let mut nonce = [0; NONCE_BYTES];
        rng.fill_bytes(&mut nonce);
        let of = self.sealed_for(&credentials.access_key_id, FIRST_VERSION);
        let sealed = self.cluster.master_key.seal(&credentials.secret_access_key, &of, nonce);
        AccessKey {
            id: credentials.access_key_id.clone(),
            user: user.to_owned(),
            version: FIRST_VERSION,
            active: true,
            sealed_secret: sealed.into(),
            limits: KeyLimits::default(),
            used_day: 0,
        }
    }

    /// Returns root's first access key. Each call encrypts it with a new nonce.
    pub(crate) fn root_key(&self, rng: &mut impl CryptoRng) -> AccessKey {
        let key = self.seal(&self.cluster.root_credentials(), crate::types::access::ROOT, rng);
        // It counts as used, because a new cluster is set up with it.
        AccessKey { used_day: today(), ..key }
    }

    /// Returns whether access keys exist and the cluster key decrypts none of them.
    pub(super) fn decrypts_no_key(&self, tables: &AccessTables) -> bool {
        !tables.keys.is_empty() && tables.keys.values().all(|key| self.open(key).is_err())
    }

    /// Returns whether this cluster key may replace the one that a backup was taken with. Either it
    /// was generated for the restored `cluster`, or it is a shared key and no password depends on
    /// the other key.
    pub(super) fn may_replace_key(&self, tables: &AccessTables, cluster: ClusterId) -> bool {
        let opens = |password: &Arc<Password>| self.open_password(password).is_some();
        self.cluster.cluster_id == cluster
            || self.cluster.is_shared() && tables.passwords.values().all(opens)
    }

    /// Returns whether there is a previous master key, under which secrets may still be encrypted.
    pub(super) fn is_replacing(&self) -> bool {
        self.cluster.second.as_ref().is_some_and(|second| !second.is_next)
    }

    /// Returns whether there is a previous or a retired master key.
    pub(super) fn has_former_keys(&self) -> bool {
        self.cluster.former_keys().next().is_some()
    }

    /// Returns an operation that re-encrypts secrets from a former master key under the current
    /// one, or `None` if there are no such secrets. It includes only as many as fit into one
    /// command.
    pub(super) fn resealed(
        &self,
        tables: &AccessTables,
        rng: &mut impl CryptoRng,
    ) -> Option<AccessOperation> {
        let mut reseal = |of: &str, id: &str, version: u64, sealed: &[u8]| {
            let sealed_for = self.sealed_for(id, version);
            if self.cluster.master_key.open(sealed, &sealed_for).is_ok() {
                return None;
            }
            let secret =
                self.cluster.former_keys().find_map(|key| key.open(sealed, &sealed_for).ok())?;
            let mut nonce = [0; NONCE_BYTES];
            rng.fill_bytes(&mut nonce);
            let sealed = self.cluster.master_key.seal(&secret, &sealed_for, nonce).into();
            Some(Resealed { of: of.to_owned(), version, sealed })
        };
        let keys = tables.keys.values();
        let keys = keys.filter_map(|key| reseal(&key.id, &key.id, key.version, &key.sealed_secret));
        let keys: Vec<_> = keys.take(RESEAL_BATCH_MAX).collect();
        let passwords = tables.passwords.values().filter_map(|password| {
            let Password { user, version, sealed_hash } = &**password;
            reseal(user, &password_id(user), *version, sealed_hash)
        });
        let passwords: Vec<_> = passwords.take(RESEAL_BATCH_MAX).collect();
        let is_any = !keys.is_empty() || !passwords.is_empty();
        is_any.then_some(AccessOperation::Reseal { keys, passwords })
    }

    /// Decrypts the secret of `key` with this cluster's master key.
    pub(super) fn open(&self, key: &AccessKey) -> Result<SecretKey, UnsealError> {
        let of = self.sealed_for(&key.id, key.version);
        self.cluster.open(&key.sealed_secret, &of)
    }

    fn sealed_for<'a>(&self, key_id: &'a str, version: u64) -> SealedFor<'a> {
        SealedFor { cluster_id: self.cluster.cluster_id, key_id, version }
    }
}

/// Returns the ID that a password is encrypted for. It never collides with an access key ID.
fn password_id(user: &str) -> String {
    format!("{PASSWORD_ID} {user}")
}

/// The access keys that are active at one moment.
#[derive(Clone)]
pub struct ActiveKeys {
    view: Arc<AuthView>,
    ring: Arc<Keyring>,
}

impl KeyLookup for ActiveKeys {
    fn find(&self, access_key_id: &str) -> Option<KnownKey> {
        if access_key_id == NODE_KEY_ID {
            let principal = Principal::joining_node();
            return Some(KnownKey { principal, secret_version: FIRST_VERSION });
        }
        let (key, user) = self.view.active_key(access_key_id)?;
        Some(KnownKey { principal: Principal(user.name.clone()), secret_version: key.version })
    }

    fn secret(&self, access_key_id: &str) -> Option<SecretKey> {
        if access_key_id == NODE_KEY_ID {
            return Some(self.ring.cluster.node_secret());
        }
        let (key, _) = self.view.active_key(access_key_id)?;
        match self.ring.open(key) {
            Ok(secret) => Some(secret),
            Err(error) => {
                tracing::error!(access_key_id, %error, "cannot decrypt an access key");
                None
            }
        }
    }
}

/// The signing keys of client sessions.
pub struct ClientKeys(pub Arc<Keyring>);

impl SessionKeys for ClientKeys {
    fn signing_key(&self, access_key_id: &str, scope: &Scope) -> (Option<Principal>, SigningKey) {
        self.0.cache.signing_key(&self.0.active_keys(), access_key_id, scope)
    }

    fn knows_keys(&self, access_key_id: &str) -> bool {
        access_key_id == NODE_KEY_ID || self.0.has_users()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::PEER_KEY_ID;
    use crate::entropy;
    use crate::types::{AccessEdit, User};

    fn ring(tables: AccessTables) -> (Arc<Keyring>, ClusterKey) {
        let cluster = ClusterKey::generate("c", &mut entropy::source());
        let (publish, views) = watch::channel(Arc::new(AuthView::new(Arc::new(tables))));
        drop(publish);
        (Arc::new(Keyring::new(cluster.clone(), views, &mut entropy::source())), cluster)
    }

    #[test]
    fn an_access_key_unseals_only_under_its_own_cluster_key() {
        let (other, _) = ring(AccessTables::default());
        let credentials = Credentials::generate("c", &mut entropy::source());
        let user = User { name: "ann".into(), roles: Default::default(), active: true };
        let cluster = ClusterKey::generate("c", &mut entropy::source());
        let (publish, views) = watch::channel(Arc::default());
        let ring = Arc::new(Keyring::new(cluster, views, &mut entropy::source()));
        let key = ring.seal(&credentials, "ann", &mut entropy::source());
        assert_eq!(other.open(&key).unwrap_err(), UnsealError::DoesNotOpen);
        let edits = [AccessEdit::SetUser(user), AccessEdit::SetKey(key)];
        let tables = AccessTables::default().edited(1, &edits);
        assert!(ring.active_keys().find(&credentials.access_key_id).is_none(), "not there yet");
        publish.send_replace(Arc::new(AuthView::new(Arc::new(tables))));
        let keys = ring.active_keys();
        let known = keys.find(&credentials.access_key_id).expect("in force");
        assert_eq!(known.principal, Principal("ann".into()));
        let secret = keys.secret(&credentials.access_key_id).expect("it opens");
        assert_eq!(secret.expose(), credentials.secret_access_key.expose());
    }

    #[test]
    fn a_token_needs_the_right_password_and_is_revoked_when_it_changes() {
        let cluster = ClusterKey::generate("c", &mut entropy::source());
        let (publish, views) = watch::channel(Arc::default());
        let ring = Arc::new(Keyring::new(cluster, views, &mut entropy::source()));
        let set = |password: &str| {
            let user = User { name: "ann".into(), roles: Default::default(), active: true };
            let password = ring.seal_password("ann", password, &mut entropy::source());
            let edits = [AccessEdit::SetUser(user), AccessEdit::SetPassword(password)];
            let tables = AccessTables::default().edited(1, &edits);
            publish.send_replace(Arc::new(AuthView::new(Arc::new(tables))));
        };
        set("first");
        let token = ring.log_in("ann", "first", 100).expect("the right password");
        assert_eq!(ring.log_in("ann", "first", 100).as_ref(), Some(&token), "it is remembered");
        let user = ring.bearer(&token, 99).expect("a valid token");
        assert_eq!(user.principal, Principal("ann".into()));
        assert!(ring.active_keys().find(&user.access_key_id).is_none(), "a password signs nothing");
        let is_active = || ring.active_keys().view.is_active(&user.access_key_id, &user.principal);
        assert!(is_active());
        for (name, password) in [("ann", "First"), ("ann", ""), ("bob", "first"), ("", "first")] {
            assert_eq!(ring.log_in(name, password, 100), None, "{name} {password}");
        }
        set("second");
        assert_eq!(ring.bearer(&token, 99), None);
        assert!(!is_active(), "what began with the first password ends with it");
    }

    #[test]
    fn secrets_under_the_previous_master_key_are_resealed_once() {
        let old = ClusterKey::generate("c", &mut entropy::source());
        let credentials = Credentials::generate("c", &mut entropy::source());
        let ring_of = |cluster: &ClusterKey| {
            let (_, views) = watch::channel(Arc::default());
            Keyring::new(cluster.clone(), views, &mut entropy::source())
        };
        let ring = ring_of(&old);
        let key = ring.seal(&credentials, "ann", &mut entropy::source());
        let password = ring.seal_password("ann", "p", &mut entropy::source());
        let edits = [AccessEdit::SetKey(key.clone()), AccessEdit::SetPassword(password)];
        let tables = AccessTables::default().edited(1, &edits);
        let (announced, _) = old.rotated(&mut entropy::source());
        let (switched, _) = announced.clone().rotated(&mut entropy::source());
        let (finished, _) = switched.clone().rotated(&mut entropy::source());
        let resealed = |cluster| ring_of(cluster).resealed(&tables, &mut entropy::source());
        assert!(resealed(&announced).is_none() && resealed(&finished).is_some());
        let Some(AccessOperation::Reseal { keys, passwords }) = resealed(&switched) else {
            panic!("two secrets are sealed under the previous key")
        };
        assert_eq!((keys.len(), passwords.len()), (1, 1));
        let key = AccessKey { sealed_secret: keys[0].sealed.clone(), ..key };
        let opened = ring_of(&finished).open(&key).expect("sealed under the new key");
        assert_eq!(opened.expose(), credentials.secret_access_key.expose());
        let tables = AccessTables::default().edited(2, &[AccessEdit::SetKey(key)]);
        assert!(ring_of(&switched).resealed(&tables, &mut entropy::source()).is_none());
    }

    #[test]
    fn a_certificate_identifies_its_user_while_the_user_is_active() {
        let user = |active| User { name: "ann".into(), roles: Default::default(), active };
        let with = |user| ring(AccessTables::default().edited(1, &[AccessEdit::SetUser(user)])).0;
        let ann = with(user(true)).certified("ann").expect("an active user");
        assert_eq!(ann.principal, Principal("ann".into()));
        for active in [true, false] {
            let ring = with(user(active));
            assert_eq!(ring.certified("ann").is_some(), active);
            assert!(ring.certified("bob").is_none());
            let keys = ring.active_keys();
            assert_eq!(keys.view.is_active(&ann.access_key_id, &ann.principal), active);
            assert!(keys.find(&ann.access_key_id).is_none(), "a certificate signs nothing");
        }
    }

    #[test]
    fn joining_nodes_have_their_own_access_key() {
        let (ring, cluster) = ring(AccessTables::default());
        let found = ring.active_keys().find(NODE_KEY_ID).expect("always in force");
        assert_eq!(found.principal, Principal::joining_node());
        let secret = ring.active_keys().secret(NODE_KEY_ID).expect("derived");
        assert_ne!(secret.expose(), cluster.peer_secret.expose());
        assert!(ring.active_keys().find(PEER_KEY_ID).is_none());
    }
}
