//! Authorization over HTTP: a user can do only what its roles grant.

use chainfire::auth::{Credentials, SecretKey, Signer};
use chainfire::client::Client;
use chainfire::testing::patient;
use chainfire::types::access::{Permission, PermissionKind};
use chainfire::types::{AccessOperation, KeyRange};

use crate::gateway::support::{Response, Server};

/// Creates the user `ann`, who can read the prefix `app/` and write the key `app/hers`.
async fn ann(server: &Server) -> Signer {
    let root = server.directory.path().join("data/root-credentials.toml");
    let root = Credentials::load(&root).unwrap();
    let client = patient(Client::builder())
        .endpoints([server.node.client_addr().to_string()])
        .credentials(&root)
        .build()
        .unwrap();
    let user = || "ann".to_owned();
    let role = || "app".to_owned();
    let grant = |kind, range| AccessOperation::GrantPermission {
        role: role(),
        permission: Permission { kind, range },
    };
    for operation in [
        AccessOperation::AddUser { name: user() },
        AccessOperation::AddRole { name: role() },
        grant(PermissionKind::Read, KeyRange::prefix("app/")),
        grant(PermissionKind::ReadWrite, KeyRange::single("app/hers")),
        AccessOperation::GrantRole { user: user(), role: role() },
    ] {
        client.access().change(operation).await.unwrap();
    }
    let created = client.access().create_key("ann").await.unwrap();
    Signer::new(
        created.access_key_id,
        SecretKey::new(created.secret_access_key),
        created.cluster_name,
        "chainfire",
    )
}

fn assert_denied(response: &Response) {
    let (status, code) = response.refusal();
    assert_eq!((status, code.as_str()), (403, "AccessDenied"), "{}", response.text());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_user_can_do_only_what_its_roles_grant() {
    let server = Server::start().await;
    let ann = ann(&server).await;
    for key in ["app/hers", "app/theirs", "other"] {
        server.call("PUT", &format!("/v1/keys/{key}"), "secret-value").await.expect_ok();
    }
    let call = async |method: &str, target: &str, body: &str| {
        let request = server.sign_by(&ann, server.draft(method, target, body));
        server.send(&request).await
    };

    let read = call("GET", "/v1/keys/app/theirs", "").await.expect_ok();
    assert_eq!(read.body, b"secret-value");
    call("PUT", "/v1/keys/app/hers", "changed").await.expect_ok();
    let listed = call("GET", "/v1/keys/app/?prefix=true", "").await;
    assert_eq!(listed.status, 400, "a path cannot end in an empty segment");
    // `app/` to `app0`, in base64.
    let range = r#"{"key":"YXBwLw==","range_end":"YXBwMA=="}"#;
    assert_eq!(call("POST", "/v1/kv/range", range).await.expect_ok().json()["count"], "2");

    for (method, target, body) in [
        ("GET", "/v1/keys/other", ""),
        ("PUT", "/v1/keys/other", "x"),
        ("PUT", "/v1/keys/app/theirs", "x"),
        ("DELETE", "/v1/keys/app/theirs", ""),
        // The whole key space, and ranges that extend beyond her permission.
        ("POST", "/v1/kv/range", r#"{"key":"AA==","range_end":"AA=="}"#),
        ("POST", "/v1/kv/range", r#"{"key":"YXBwLw==","range_end":"YXBwMQ=="}"#),
        ("POST", "/v1/kv/range", r#"{"key":"YXBwLw==","range_end":"YXBwMQ==","count_only":true}"#),
        ("POST", "/v1/kv/deleterange", r#"{"key":"YXBwLw==","range_end":"YXBwMA=="}"#),
        ("POST", "/v1/kv/put", r#"{"key":"b3RoZXI=","value":"eA=="}"#),
        // A compare needs read permission, and the branch that is not taken is checked too.
        (
            "POST",
            "/v1/kv/txn",
            r#"{"compare":[{"key":"b3RoZXI=","target":"VERSION","result":"EQUAL","version":"1"}]}"#,
        ),
        (
            "POST",
            "/v1/kv/txn",
            r#"{"failure":[{"request_put":{"key":"b3RoZXI=","value":"eA=="}}]}"#,
        ),
        ("POST", "/v1/kv/compaction", r#"{"revision":"1"}"#),
    ] {
        let response = call(method, target, body).await;
        assert_denied(&response);
        assert!(!response.text().contains("secret-value"), "{method} {target}");
    }
    let link = |path: &'static [u8]| {
        let url = chainfire::auth::Presign {
            authority: &server.host,
            path,
            query: &[],
            expires_seconds: 60,
        };
        ann.presign(&url, crate::gateway::support::now())
    };
    let followed = async |target: String| {
        let request = server.bare("GET", &target, "").without("x-amz-date");
        server.send(&request).await
    };
    followed(link(b"/v1/keys/app/theirs")).await.expect_ok();
    assert_denied(&followed(link(b"/v1/keys/other")).await);
    for key in ["app/theirs", "other"] {
        let kept = server.call("GET", &format!("/v1/keys/{key}"), "").await.expect_ok();
        assert_eq!(kept.body, b"secret-value", "{key}");
    }
    server.node.shutdown().await;
}
