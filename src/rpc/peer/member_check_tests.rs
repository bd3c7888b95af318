//! Who gets the cluster key and etcd's log, if one CA signs the certificates of members and users.

use std::net::SocketAddr;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tempfile::TempDir;
use tokio::io::AsyncReadExt as _;

use super::MemberCheck;
use super::key_exchange::{KeyOffer, KeyResponse, fetch};
use super::takeover::{Reply, ReportExchange, Responder};
use crate::auth::{ClusterKey, replace_private_file};
use crate::entropy;
use crate::net::socket::TcpListener;
use crate::net::tls::{IdentityFiles, Opened, TlsClientFiles, TlsServer, TlsServerFiles};
use crate::net::{Stream, TlsClient};
use crate::types::LogId;
use crate::types::takeover::{Answer, Query, Rank, Report};

/// The host of the only listed member.
const MEMBER: &str = "b.example";

/// The host in the certificate with which a caller connects, that in the certificate of its
/// listener, and whether it is a member.
const CALLERS: [(&str, &str, bool); 4] = [
    (MEMBER, MEMBER, true),
    ("client.example", MEMBER, true),
    ("client.example", "client.example", false),
    ("127.0.0.1", "127.0.0.1", false),
];

struct Site {
    directory: TempDir,
    ca: CertifiedIssuer<'static, KeyPair>,
    port: TcpListener,
}

impl Site {
    async fn new() -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "ca");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("ca"), ca.pem()).unwrap();
        Self { directory, ca, port: TcpListener::bind("127.0.0.1:0").await.unwrap() }
    }

    fn address(&self) -> String {
        self.port.local_addr().unwrap().to_string()
    }

    fn issue(&self, host: &str) -> IdentityFiles {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new([host.to_owned()]).unwrap();
        let path = |suffix| self.directory.path().join(format!("{host}.{suffix}"));
        std::fs::write(path("crt"), params.signed_by(&key, &self.ca).unwrap().pem()).unwrap();
        replace_private_file(&path("key"), &key.serialize_pem()).unwrap();
        IdentityFiles { certificate: path("crt"), key: path("key") }
    }

    fn dialer(&self, host: &str) -> TlsClient {
        let ca = self.directory.path().join("ca");
        TlsClient::load(TlsClientFiles { ca, identity: Some(self.issue(host)) }).unwrap()
    }

    /// Returns the check of a node whose listener has a certificate for `host`.
    fn check(&self, host: &str) -> MemberCheck {
        let client_ca = Some(self.directory.path().join("ca"));
        let listener = TlsServer::load(TlsServerFiles { identity: self.issue(host), client_ca });
        MemberCheck {
            listed: Arc::new(|| vec![format!("{MEMBER}:2380")]),
            has_allowed_names: false,
            peers: Some(listener.unwrap()),
            clients: None,
        }
    }

    /// Accepts a connection, and reads its first byte.
    async fn accept(&self, members: &MemberCheck) -> (Stream, SocketAddr) {
        let (socket, remote) = self.port.accept().await.unwrap();
        let opened = members.peers.as_ref().unwrap().open(socket).await;
        let Ok(Opened::Tls(stream)) = opened else { panic!("the handshake failed") };
        let mut stream = Stream::Tls(stream);
        stream.read_u8().await.unwrap();
        (stream, remote)
    }
}

fn exchange(members: MemberCheck) -> ReportExchange {
    ReportExchange::new(None, false).with_responder(Responder {
        reply: Box::new(|_| Reply::Answered(Answer::Confirmation(true))),
        members,
        refusal_logged: Default::default(),
    })
}

#[tokio::test]
async fn only_a_listed_member_gets_the_cluster_key() {
    let site = Site::new().await;
    let key = Some(ClusterKey::generate_shared(&mut entropy::source()));
    let offer = KeyOffer { key, trusts_network: false, members: site.check("127.0.0.1") };
    for (dialer, listener, is_member) in CALLERS {
        let tls = site.dialer(dialer);
        let listener = site.check(listener).peers;
        let address = site.address();
        let mut is_sent = false;
        let served = async {
            let (mut stream, _) = site.accept(&offer.members).await;
            offer.serve(&mut stream, || is_sent = true).await
        };
        let fetched = fetch(&address, Some(&tls), listener.as_ref());
        let (response, _) = tokio::join!(Box::pin(fetched), Box::pin(served));
        match response.unwrap() {
            KeyResponse::Key(_) => assert!(is_member, "{dialer} has the key"),
            KeyResponse::NotListed => assert!(!is_member, "{dialer} is refused"),
            KeyResponse::Refused => panic!("{dialer} would not ask again"),
        }
        assert_eq!(is_sent, is_member, "{dialer}");
    }
}

#[tokio::test]
async fn only_a_listed_member_gets_the_log_of_a_takeover() {
    let site = Site::new().await;
    let members = site.check("127.0.0.1");
    let server = exchange(members.clone());
    let log =
        Query::Requests { log: Rank { last: LogId { term: 1, index: 1 }, member: 1 }, after: 0 };
    for (dialer, listener, is_member) in CALLERS {
        let tls = site.dialer(dialer);
        let caller = exchange(site.check(listener));
        let address = site.address();
        for (query, is_answered) in [(log, is_member), (Query::Confirmation, true)] {
            let served = async {
                let (mut stream, remote) = site.accept(&members).await;
                server.serve(&mut stream, remote, &Report::Converting).await
            };
            let asked = caller.query(&address, false, Some(&tls), query);
            let (answer, _) = tokio::join!(Box::pin(asked), Box::pin(served));
            assert_eq!(answer.is_ok(), is_answered, "{dialer} {query:?}");
        }
    }
}
