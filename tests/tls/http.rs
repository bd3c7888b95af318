//! TLS on the HTTP listener.

use std::path::Path;
use std::sync::Arc;

use chainfire::config::TlsConfig;
use chainfire::wait::soon;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::certificates::{Authority, section};
use super::nodes::SingleNode;

pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

/// Returns the TLS configuration of a third-party client.
pub fn client_config(ca: &Path) -> ClientConfig {
    let mut roots = RootCertStore::empty();
    let ca = CertificateDer::from_pem_file(ca).expect("a certificate");
    roots.add(ca).expect("a CA");
    ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_root_certificates(roots)
        .with_no_client_auth()
}

fn connector(ca: &Path) -> TlsConnector {
    TlsConnector::from(Arc::new(client_config(ca)))
}

async fn get(stream: impl AsyncRead + AsyncWrite + Unpin) -> String {
    get_path(stream, "/livez").await
}

pub async fn get_path(mut stream: impl AsyncRead + AsyncWrite + Unpin, path: &str) -> String {
    let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.expect("sent");
    let mut response = Vec::new();
    // A rejected client gets no response, or a TLS alert.
    let _ = stream.read_to_end(&mut response).await;
    String::from_utf8_lossy(&response).into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn https_is_served_and_plain_http_gets_an_error_that_says_to_use_tls() {
    let files = tempfile::tempdir().expect("a directory");
    let authority = Authority::new(files.path(), "ours");
    let identity = authority.issue("node", &["127.0.0.1"]);
    let http = Some(section(&identity, None));
    let server = SingleNode::start(TlsConfig { http, ..TlsConfig::default() }).await;
    let name = || ServerName::try_from("127.0.0.1").expect("an address");
    let connect =
        || async { TcpStream::connect(server.node.http_addr()).await.expect("listening") };

    let stream = connector(&authority.ca).connect(name(), connect().await).await;
    let response = soon(get(stream.expect("TLS"))).await;
    assert!(response.starts_with("HTTP/1.1 200") && response.ends_with("ok\n"), "{response}");

    let response = soon(get(connect().await)).await;
    assert!(response.starts_with("HTTP/1.1 400"), "{response}");
    assert!(response.ends_with("this port speaks TLS: use https:// and the cluster's CA\n"));
    server.wait_for_refusal("http", "no_tls").await;
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn https_without_a_required_client_certificate_gets_no_response() {
    let files = tempfile::tempdir().expect("a directory");
    let authority = Authority::new(files.path(), "ours");
    let identity = authority.issue("node", &["127.0.0.1"]);
    let http = Some(section(&identity, Some(&authority.ca)));
    let server = SingleNode::start(TlsConfig { http, ..TlsConfig::default() }).await;
    let socket = TcpStream::connect(server.node.http_addr()).await.expect("listening");
    let name = ServerName::try_from("127.0.0.1").expect("an address");
    let stream = connector(&authority.ca)
        .connect(name, socket)
        .await
        .expect("the client's side of the handshake");
    assert_eq!(soon(get(stream)).await, "");
    server.wait_for_refusal("http", "tls").await;
    server.node.shutdown().await;
}
