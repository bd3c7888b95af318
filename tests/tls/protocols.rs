//! ALPN negotiation between a listener and its clients.

use std::sync::Arc;

use chainfire::net::tls::{Opened, TlsServer, TlsServerFiles};
use chainfire::wait::soon;
use rustls::pki_types::ServerName;
use tokio::net::{TcpListener, TcpStream};

use super::certificates::Authority;
use super::http::client_config;

#[tokio::test]
async fn a_listener_prefers_its_first_protocol_and_serves_clients_that_offer_none() {
    let files = tempfile::tempdir().expect("a directory");
    let authority = Authority::new(files.path(), "ours");
    let identity = authority.issue("node", &["127.0.0.1"]);
    let server = TlsServer::load(TlsServerFiles { identity, client_ca: None }).expect("loaded");
    let server = server.with_protocols(&["h2", "http/1.1"]);
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound");
    for (offered, agreed) in [
        (vec!["h2"], Ok(Some("h2"))),
        (vec!["http/1.1"], Ok(Some("http/1.1"))),
        (vec!["http/1.1", "h2"], Ok(Some("h2"))),
        (vec![], Ok(None)),
        (vec!["imap"], Err(())),
    ] {
        let mut config = client_config(&authority.ca);
        config.alpn_protocols = offered.iter().map(|name| name.as_bytes().to_vec()).collect();
        let connect = async {
            let socket = TcpStream::connect(address).await.expect("listening");
            let name = ServerName::try_from("127.0.0.1").expect("an address");
            let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
            let stream = connector.connect(name, socket).await.map_err(|_| ())?;
            let protocol = stream.get_ref().1.alpn_protocol();
            Ok(protocol.map(|name| String::from_utf8(name.to_vec()).expect("a name")))
        };
        let accept = async {
            let (socket, _) = listener.accept().await.expect("a connection");
            server.open(socket).await
        };
        let (found, opened) = soon(async { tokio::join!(connect, accept) }).await;
        assert_eq!(found, agreed.map(|name| name.map(str::to_owned)), "{offered:?}");
        assert_eq!(matches!(opened, Ok(Opened::Tls(_))), found.is_ok(), "{offered:?}");
    }
}
