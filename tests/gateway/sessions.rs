//! Console sessions end when they expire, when they are signed out, and with their access key.

use chainfire::auth::console_session::ConsoleSession;
use chainfire::auth::{Credentials, Presign, SecretKey, Signer};
use chainfire::clock;
use serde_json::json;

use crate::gateway::support::{Response, Server, config, now, start_node};
use crate::gateway::watch::WatchStream;

const HOUR_SECONDS: i64 = 3_600;

struct AccessKey {
    id: String,
    secret: SecretKey,
}

impl AccessKey {
    fn of_root(server: &Server) -> Self {
        let file = server.directory.path().join("data/root-credentials.toml");
        let root = Credentials::load(&file).expect("root's credentials");
        Self { id: root.access_key_id, secret: root.secret_access_key }
    }

    /// Creates an access key that reads only the key `k`.
    async fn read_only(server: &Server) -> Self {
        let request = json!({"user": "root", "only_reads": {"key": "aw=="}}).to_string();
        let created = server.post("/v1/access-keys", &request).await.expect_ok().json();
        let text = |name: &str| created[name].as_str().expect("text").to_owned();
        Self { id: text("access_key_id"), secret: SecretKey::new(text("secret_access_key")) }
    }

    fn session(&self, seconds: i64, nonce: u64) -> ConsoleSession {
        let ends_seconds = clock::wall().as_secs().saturating_add_signed(seconds);
        ConsoleSession { access_key_id: self.id.clone(), ends_seconds, nonce }
    }

    fn signer(&self, session: &ConsoleSession) -> Signer {
        Signer::new(session.to_string(), session.secret(&self.secret), "chainfire", "chainfire")
    }
}

async fn call(server: &Server, signer: &Signer, method: &str, target: &str) -> Response {
    server.send(&server.sign_by(signer, server.draft(method, target, ""))).await
}

async fn refusal(server: &Server, signer: &Signer) -> String {
    call(server, signer, "GET", "/v1/whoami").await.refusal().1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_session_is_accepted_only_until_its_end_which_cannot_be_changed() {
    let server = Server::start().await;
    let root = AccessKey::of_root(&server);
    let open = root.session(HOUR_SECONDS, 1);
    let who = call(&server, &root.signer(&open), "GET", "/v1/whoami").await.expect_ok().json();
    assert_eq!(who["access_key_id"], root.id);
    for seconds in [0, -1, 8 * 24 * HOUR_SECONDS] {
        let signer = root.signer(&root.session(seconds, 1));
        assert_eq!(refusal(&server, &signer).await, "SessionEnded", "{seconds} s");
    }
    let secret = open.secret(&root.secret);
    let longer = root.session(2 * HOUR_SECONDS, 1).to_string();
    for id in [longer, root.id.clone()] {
        let signer = Signer::new(id, secret.clone(), "chainfire", "chainfire");
        assert_eq!(refusal(&server, &signer).await, "SignatureDoesNotMatch");
    }
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn signing_out_ends_one_session_with_its_watches_and_presigned_urls_for_good() {
    let mut server = Server::start().await;
    server.call("PUT", "/v1/keys/k", "v").await.expect_ok();
    let key = AccessKey::read_only(&server).await;
    let signer = key.signer(&key.session(HOUR_SECONDS, 1));
    let other = key.signer(&key.session(HOUR_SECONDS, 2));
    let url = Presign {
        authority: &server.host,
        path: b"/v1/keys/k",
        query: &[],
        expires_seconds: 86_400,
    };
    let presigned = server.bare("GET", &signer.presign(&url, now()), "").without("x-amz-date");
    server.send(&presigned).await.expect_ok();
    let watch = server.sign_by(&signer, server.draft("GET", "/v1/watch?key=k", ""));
    let mut watch = WatchStream::open(&server, &watch).await;
    watch.until("\"revision\"").await;

    let signed_out = call(&server, &signer, "POST", "/v1/sign-out").await.expect_ok();
    assert_eq!(signed_out.json(), json!({"ended": true}));
    assert_eq!(refusal(&server, &signer).await, "SessionEnded");
    assert_eq!(server.send(&presigned).await.refusal().1, "SessionEnded");
    watch.until("SessionEnded").await;

    server.node.shutdown().await;
    server.node = start_node(config(server.directory.path())).await;
    server.host = server.node.http_addr().to_string();
    call(&server, &other, "GET", "/v1/keys/k").await.expect_ok();
    assert_eq!(refusal(&server, &signer).await, "SessionEnded");
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_session_has_the_restrictions_of_its_access_key_and_ends_with_it() {
    let server = Server::start().await;
    let key = AccessKey::read_only(&server).await;
    let signer = key.signer(&key.session(HOUR_SECONDS, 1));
    assert_eq!(call(&server, &signer, "PUT", "/v1/keys/k").await.refusal().1, "AccessDenied");
    let disable = json!({"change": "disable-key", "id": key.id}).to_string();
    server.post("/v1/access", &disable).await.expect_ok();
    assert_eq!(refusal(&server, &signer).await, "SignatureDoesNotMatch");
    server.node.shutdown().await;
}
