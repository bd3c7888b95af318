//! The errors of the S3 client, and what the server's responses mean for an operator.

use std::error::Error;
use std::iter;

use object_store::RetryError;
use object_store::client::HttpError;

use crate::net::tls::TlsFileError;
use crate::storage::archive::Response;

/// Why the environment gives no client.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    #[error(
        "{name} is invalid; a value is one line, and an endpoint begins with http:// or \
         https://"
    )]
    InvalidVariable { name: String },
    #[error(
        "no credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or \
         AWS_SHARED_CREDENTIALS_FILE, or see /usr/share/doc/chainfire/operations/archive.md"
    )]
    NoCredentials,
    #[error(
        "AWS_CONTAINER_CREDENTIALS_FULL_URI needs its token in a file; write the value of \
         AWS_CONTAINER_AUTHORIZATION_TOKEN to one, without a newline, and name it in \
         AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"
    )]
    NoTokenFile,
    #[error(transparent)]
    Tls(#[from] TlsFileError),
    #[error(transparent)]
    Client(#[from] object_store::Error),
}

/// Returns advice for a failed request, by its HTTP status and S3's error code.
pub fn advice(error: &object_store::Error) -> Option<&'static str> {
    if cause::<HttpError>(error).is_some() {
        return Some("the server cannot be reached; check the network and AWS_ENDPOINT_URL");
    }
    Some(match code_and_status(error)? {
        (code, _) if code.starts_with("KMS.") => "check the bucket's KMS key",
        ("NoSuchBucket", _) => "the bucket does not exist",
        ("RequestTimeTooSkewed", _) => "check this machine's clock",
        (_, Some(403)) => "access was denied; check the AWS credentials and their permissions",
        // The library reports a redirect that has no location without its status.
        ("AuthorizationHeaderMalformed", _) | (_, None | Some(300..400)) => "check AWS_REGION",
        _ => return None,
    })
}

/// Classifies a failed request.
pub(in crate::storage::archive) fn response(error: &object_store::Error) -> Response {
    match code_and_status(error) {
        _ if cause::<HttpError>(error).is_some() => Response::NotReached,
        Some(("InvalidObjectState", _)) => Response::Cold,
        Some(("NoSuchKey", _)) => Response::Final,
        Some((_, Some(404))) => Response::NotReached,
        Some((_, Some(408 | 429 | 500 | 502..))) => Response::TryAgain,
        _ => Response::Final,
    }
}

fn code_and_status(error: &object_store::Error) -> Option<(&str, Option<u16>)> {
    let response = cause::<RetryError>(error)?;
    let code = response.body().and_then(|body| body.split_once("<Code>")?.1.split('<').next());
    Some((code.unwrap_or_default(), response.status().map(|it| it.as_u16())))
}

/// Returns the first cause of an error that has the type `E`.
pub(super) fn cause<E: Error + 'static>(error: &object_store::Error) -> Option<&E> {
    iter::successors(error.source(), |&it| it.source()).find_map(|it| it.downcast_ref())
}

#[cfg(test)]
mod tests {
    use object_store::aws::{AmazonS3, AmazonS3Builder};
    use object_store::client::{
        HttpClient, HttpConnector, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    };
    use object_store::{ClientOptions, ObjectStore as _, ObjectStoreExt as _, RetryConfig};

    use super::*;
    use crate::storage::archive::ArchiveError;

    /// Answers every request with a status and an error code, or is unreachable.
    #[derive(Clone, Copy, Debug)]
    struct Server(Option<(u16, &'static str)>);

    impl HttpConnector for Server {
        fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
            Ok(HttpClient::new(*self))
        }
    }

    #[async_trait::async_trait]
    impl HttpService for Server {
        async fn call(&self, _: HttpRequest) -> Result<HttpResponse, HttpError> {
            let (status, code) = self
                .0
                .ok_or(HttpError::new(HttpErrorKind::Connect, std::io::Error::other("down")))?;
            let body = format!("<Error><Code>{code}</Code></Error>");
            Ok(http::Response::builder().status(status).body(body.into()).unwrap())
        }
    }

    fn store_answering(response: Option<(u16, &'static str)>) -> AmazonS3 {
        AmazonS3Builder::new()
            .with_endpoint("https://s3.test")
            .with_bucket_name("redirect")
            .with_access_key_id("id")
            .with_secret_access_key("secret")
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            .with_http_connector(Server(response))
            .build()
            .unwrap()
    }

    #[tokio::test]
    async fn only_no_such_key_proves_that_an_object_is_missing() {
        for (code, is_final) in [("NoSuchKey", true), ("NoSuchBucket", false), ("", false)] {
            let error = store_answering(Some((404, code))).get(&"a".into()).await.unwrap_err();
            assert_eq!(response(&error) == Response::Final, is_final, "{code}");
        }
    }

    #[tokio::test]
    async fn advice_follows_the_response_and_not_the_name_of_the_bucket() {
        for (response, expected) in [
            (None, "cannot be reached"),
            (Some((403, "InvalidObjectState")), "cold storage"),
            (Some((400, "KMS.DisabledException")), "KMS key"),
            (Some((404, "NoSuchBucket")), "does not exist"),
            (Some((403, "RequestTimeTooSkewed")), "clock"),
            (Some((403, "AccessDenied")), "credentials"),
            (Some((400, "AuthorizationHeaderMalformed")), "AWS_REGION"),
            (Some((301, "PermanentRedirect")), "AWS_REGION"),
            (Some((500, "InternalError")), "no advice"),
        ] {
            let store = store_answering(response);
            for error in [
                store.get(&"a".into()).await.unwrap_err(),
                store.put(&"a".into(), "b".into()).await.unwrap_err(),
                store.list_with_delimiter(None).await.unwrap_err(),
            ] {
                let shown = match super::response(&error) {
                    Response::Cold => ArchiveError::Cold { url: String::new() }.to_string(),
                    _ => advice(&error).unwrap_or("no advice").to_owned(),
                };
                assert!(shown.contains(expected), "{error}");
            }
        }
    }
}
