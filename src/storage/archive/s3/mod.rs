//! An S3 client from the `AWS_*` variables.

mod checksum;
mod credentials_file;
mod dial;
mod error;
mod http;
mod proxy;

use std::env;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ::http::Uri;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, Checksum};
use object_store::{BackoffConfig, ObjectStore, RetryConfig};

use self::checksum::OptionalChecksum;
use self::credentials_file::CredentialsFile;
pub(super) use self::error::{SetupError, advice, response};
use self::http::Connector;
use crate::net::TlsClient;
use crate::net::tls::{EtcdPeerFiles, system_ca};

/// The sources of credentials. Without one, the library would ask the instance metadata service.
const CREDENTIAL_SOURCES: [&[Key]; 5] = [
    &[Key::AccessKeyId],
    &[Key::WebIdentityTokenFile, Key::RoleArn],
    &[Key::ContainerCredentialsRelativeUri],
    &[Key::ContainerCredentialsFullUri, Key::ContainerAuthorizationTokenFile],
    &[Key::MetadataEndpoint],
];

/// How long the library repeats a request. It does not sign it again, and renews credentials five
/// minutes before they expire.
const SIGNATURE_REUSE_MAX: Duration = Duration::from_secs(60);

pub(super) fn open(bucket: &str) -> Result<impl ObjectStore + use<>, SetupError> {
    let backoff = BackoffConfig { max_backoff: Duration::from_secs(2), ..BackoffConfig::default() };
    let builder = with_bucket(from_environment()?, bucket)
        .with_http_connector(Connector { tls: load_tls()? })
        .with_retry(RetryConfig {
            backoff,
            retry_timeout: SIGNATURE_REUSE_MAX,
            ..RetryConfig::default()
        });
    let with_checksum = match builder.get_config_value(&Key::Checksum) {
        Some(_) => builder.clone(),
        None => builder.clone().with_checksum_algorithm(Checksum::SHA256),
    };
    Ok(OptionalChecksum::new(with_checksum.build()?, builder.build()?))
}

/// For virtual-hosted requests, the library expects the bucket in the endpoint. The AWS tools add
/// it, so both forms are accepted.
fn with_bucket(builder: AmazonS3Builder, bucket: &str) -> AmazonS3Builder {
    let builder = builder.with_bucket_name(bucket);
    let value = |key| builder.get_config_value(&key);
    let is_virtual = value(Key::VirtualHostedStyleRequest)
        .is_some_and(|it| ["1", "true", "on", "yes", "y"].contains(&&*it.to_ascii_lowercase()));
    match value(Key::S3Endpoint).or(value(Key::Endpoint)).filter(|_| is_virtual) {
        Some(endpoint) => builder.with_config(Key::S3Endpoint, bucket_url(&endpoint, bucket)),
        None => builder,
    }
}

fn bucket_url(endpoint: &str, bucket: &str) -> String {
    let endpoint = endpoint.trim_end_matches('/');
    let uri = endpoint.parse::<Uri>().unwrap_or_default();
    let host = uri.host().unwrap_or_default();
    if format!("{host}.").starts_with(&format!("{bucket}.")) || uri.path() == format!("/{bucket}") {
        endpoint.to_owned()
    } else if host.starts_with('[') || host.parse::<Ipv4Addr>().is_ok() {
        format!("{endpoint}/{bucket}")
    } else {
        endpoint.replacen("://", &format!("://{bucket}."), 1)
    }
}

fn from_environment() -> Result<AmazonS3Builder, SetupError> {
    // Some servers lack bulk delete. All can delete single objects, which S3 does free of charge.
    let mut builder = AmazonS3Builder::new().with_disable_bulk_delete(true);
    for (name, value) in env::vars_os() {
        // Templates leave empty values, and secret files end with a newline.
        if let Some(name) = name.to_str().filter(|name| name.starts_with("AWS_"))
            && let Ok(key) = name.to_ascii_lowercase().parse::<Key>()
            && let Some(value) = value.to_str().map(str::trim).filter(|value| !value.is_empty())
        {
            let is_url = || {
                value
                    .parse::<Uri>()
                    .is_ok_and(|it| matches!(it.scheme_str(), Some("http" | "https")))
            };
            if value.contains(char::is_control)
                || matches!(key, Key::Endpoint | Key::S3Endpoint) && !is_url()
            {
                return Err(SetupError::InvalidVariable { name: name.to_owned() });
            }
            builder = builder.with_config(key, value);
        }
    }
    let is_set = |key: &Key| builder.get_config_value(key).is_some();
    if CREDENTIAL_SOURCES.iter().any(|keys| keys.iter().all(is_set)) {
        return Ok(builder);
    }
    match CredentialsFile::from_environment() {
        Some(file) => Ok(builder.with_credentials(Arc::new(file))),
        None if is_set(&Key::ContainerCredentialsFullUri) => Err(SetupError::NoTokenFile),
        None => Err(SetupError::NoCredentials),
    }
}

fn load_tls() -> Result<Option<TlsClient>, SetupError> {
    let ca = env::var_os("AWS_CA_BUNDLE")
        .filter(|it| !it.is_empty())
        .map(PathBuf::from)
        .or_else(system_ca);
    // Like the AWS tools, this verifier accepts a self-signed certificate as its own CA.
    let load = |ca| {
        TlsClient::for_etcd_peers(
            EtcdPeerFiles { ca: Some(ca), identity: None, policy: Default::default() },
            None,
        )
    };
    let tls = ca.map(load).transpose()?;
    Ok(tls.map(|tls| tls.with_protocols(&["http/1.1"])))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_virtual_hosted_url_names_its_bucket_once() {
        for (endpoint, url) in [
            ("https://s3.test/", "https://b.s3.test"),
            ("https://b.s3.test", "https://b.s3.test"),
            ("https://big.test:9000", "https://b.big.test:9000"),
            ("https://s3.test/b", "https://s3.test/b"),
            ("http://[::1]:9000", "http://[::1]:9000/b"),
        ] {
            assert_eq!(super::bucket_url(endpoint, "b"), url);
        }
    }
}
