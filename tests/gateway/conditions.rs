//! Compare-and-swap with entity tags.

use crate::gateway::support::{Response, Server};

async fn conditional(
    server: &Server,
    method: &str,
    body: &str,
    name: &str,
    value: &str,
) -> Response {
    let draft = server.draft(method, "/v1/keys/k", body).header(name, value);
    server.send(&server.sign(draft)).await
}

fn assert_precondition_failed(response: &Response) {
    assert_eq!(response.refusal(), (412, "PreconditionFailed".to_owned()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_conditional_write_succeeds_only_on_the_expected_version() {
    let server = Server::start().await;
    assert_precondition_failed(&conditional(&server, "PUT", "1", "if-match", "*").await);
    assert_precondition_failed(&conditional(&server, "PUT", "1", "if-match", "\"1\"").await);
    let created = conditional(&server, "PUT", "1", "if-none-match", "*").await.expect_ok();
    let first = created.value("etag").expect("a tag").to_owned();
    let lost = conditional(&server, "PUT", "2", "if-none-match", "*").await;
    assert_precondition_failed(&lost);
    assert_eq!(lost.value("etag"), Some(&first[..]), "the current entity tag");

    let swapped = conditional(&server, "PUT", "2", "if-match", &first).await.expect_ok();
    let second = swapped.value("etag").expect("a tag").to_owned();
    assert_ne!(first, second);
    assert_precondition_failed(&conditional(&server, "PUT", "3", "if-match", &first).await);
    assert_precondition_failed(&conditional(&server, "DELETE", "", "if-match", &first).await);
    assert_precondition_failed(&conditional(&server, "PUT", "3", "if-none-match", &second).await);
    assert_eq!(server.call("GET", "/v1/keys/k", "").await.expect_ok().text(), "2");

    let unchanged = conditional(&server, "GET", "", "if-none-match", &second).await;
    assert_eq!((unchanged.status, unchanged.body.len()), (304, 0));
    assert_eq!(unchanged.value("etag"), Some(&second[..]));
    assert_eq!(
        conditional(&server, "GET", "", "if-none-match", &first).await.expect_ok().text(),
        "2"
    );
    assert_precondition_failed(&conditional(&server, "GET", "", "if-match", &first).await);
    assert_eq!(conditional(&server, "GET", "", "if-match", &second).await.expect_ok().text(), "2");

    conditional(&server, "DELETE", "", "if-match", &second).await.expect_ok();
    assert_precondition_failed(&conditional(&server, "DELETE", "", "if-match", &second).await);
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_write_with_an_unsigned_condition_is_rejected() {
    let server = Server::start().await;
    server.call("PUT", "/v1/keys/k", "1").await.expect_ok();
    for (method, body) in [("PUT", "2"), ("DELETE", "")] {
        for name in ["if-match", "if-none-match"] {
            let added = server.signed(method, "/v1/keys/k", body).header(name, "*");
            let response = server.send(&added).await;
            assert_eq!(response.refusal(), (403, "AccessDenied".to_owned()));
            let draft = server.draft(method, "/v1/keys/k", body).header(name, "*");
            let removed = server.sign(draft).without(name);
            assert_eq!(server.send(&removed).await.status, 400);
        }
    }
    assert_eq!(server.call("GET", "/v1/keys/k", "").await.expect_ok().text(), "1");
    for value in ["1", "\"x\"", "\"1\", \"2\"", ""] {
        let response = conditional(&server, "PUT", "2", "if-match", value).await;
        assert_eq!(response.refusal(), (400, "InvalidRequest".to_owned()), "{value}");
    }
    server.node.shutdown().await;
}
