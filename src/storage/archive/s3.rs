//! An S3 client from the `AWS_*` variables.

use std::env;
use std::path::PathBuf;
use std::time::Duration;

use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key, Checksum};
use object_store::{BackoffConfig, RetryConfig};

use super::http::Connector;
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

pub(super) fn open(bucket: &str) -> Result<AmazonS3, String> {
    // A bucket with object lock refuses an upload without a checksum.
    let mut builder = AmazonS3Builder::new().with_checksum_algorithm(Checksum::SHA256);
    for (name, value) in env::vars_os() {
        // Templates leave empty values, and secret files end with a newline.
        if let Some(name) = name.to_str().filter(|name| name.starts_with("AWS_"))
            && let Ok(key) = name.to_ascii_lowercase().parse::<Key>()
            && let Some(value) = value.to_str().map(str::trim).filter(|value| !value.is_empty())
        {
            let is_url = || {
                value
                    .parse::<http::Uri>()
                    .is_ok_and(|it| matches!(it.scheme_str(), Some("http" | "https")))
            };
            if value.contains(char::is_control)
                || matches!(key, Key::Endpoint | Key::S3Endpoint) && !is_url()
            {
                return Err(format!(
                    "{name} is invalid; a value is one line, and an endpoint begins with http:// or https://"
                ));
            }
            builder = builder.with_config(key, value);
        }
    }
    if !CREDENTIAL_SOURCES
        .iter()
        .any(|keys| keys.iter().all(|key| builder.get_config_value(key).is_some()))
    {
        return Err("no credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or see docs/operations/archive.md".to_owned());
    }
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
    let tls = ca.map(load).transpose().map_err(|error| error.to_string())?;
    let backoff = BackoffConfig { max_backoff: Duration::from_secs(2), ..BackoffConfig::default() };
    builder
        .with_bucket_name(bucket)
        .with_http_connector(Connector(tls.map(|tls| tls.with_protocols(&["http/1.1"]))))
        .with_retry(RetryConfig { backoff, ..RetryConfig::default() })
        .build()
        .map_err(|error| error.to_string())
}
