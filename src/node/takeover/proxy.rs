//! Forwards a client's connection to another member, which does all authentication of users.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::queries::connect;
use super::routes::{Clients, Route};
use super::status::Status;
use crate::config::NodeConfig;
use crate::net::tls::Opened;
use crate::net::{Listener, Stream};

/// The first byte of a TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;
/// The first bytes of an HTTP/2 connection.
const HTTP2_PREFACE: [u8; 3] = *b"PRI";

/// The proxy of one listener. It receives connections before their TLS handshake.
#[derive(Clone)]
pub(super) struct Proxy {
    pub(super) clients: Clients,
    pub(super) has_both_schemes: bool,
}

impl Proxy {
    pub(super) fn new(config: &NodeConfig, listener: &Listener) -> Self {
        let (address, has_tls) = (listener.local_addr(), listener.has_tls());
        let mut urls = config.etcd_mode.iter().flat_map(|mode| &mode.clients);
        Self {
            clients: Clients::at(config, address.port(), has_tls),
            has_both_schemes: urls
                .any(|it| it.path.is_none() && it.address == address && it.has_tls != has_tls),
        }
    }

    /// Serves a connection until either side closes it, or its route is replaced.
    pub(super) async fn serve(
        &self,
        client: Stream,
        mut status: watch::Receiver<Status>,
        deadline: Instant,
    ) -> Option<()> {
        let Stream::Plain(socket) = &client else { return None };
        let (mut clients, mut first) = (self.clients, [0]);
        if self.has_both_schemes {
            timeout_at(deadline, socket.peek(&mut first)).await.ok()?.ok()?;
            clients.has_tls = first == [TLS_HANDSHAKE];
        }
        let searched = status.wait_for(|it| !it.routes.found.is_empty());
        let routes = timeout_at(deadline, searched).await.ok()?.ok()?.routes.clone();
        let ((mut client, mut etcd), address, lends) = match routes.found.get(&clients)? {
            Ok(route) => {
                let ends = timeout_at(deadline, Box::pin(open(client, route))).await.ok()??;
                (ends, &route.address, route.lends_certificate())
            }
            // Some are served even so, such as a client that verifies a name which all members have.
            Err(_) => {
                let upstream = routes.upstreams.iter().find(|it| it.has_tls == clients.has_tls)?;
                ((client, connect(&upstream.address, None).await.ok()?), &upstream.address, false)
            }
        };
        let is_replaced = |status: &Status| match status.routes.found.get(&clients) {
            Some(Ok(route)) => route.address != *address || lends && !route.lends_certificate(),
            _ => lends,
        };
        tokio::select! {
            copied = copy_bidirectional(&mut client, &mut etcd) => copied.ok().map(drop),
            _ = async { status.wait_for(is_replaced).await.is_ok() } => None,
        }
    }
}

/// Returns the streams to the client and to etcd.
async fn open(client: Stream, route: &Route) -> Option<(Stream, Stream)> {
    let mut client = match (client, &route.server) {
        (Stream::Plain(socket), Some(server)) => match server.open(socket).await.ok()? {
            Opened::Tls(stream) => Stream::Tls(stream),
            Opened::Plain(_) => return None,
        },
        (client, _) => client,
    };
    let mut head = [0; HTTP2_PREFACE.len()];
    client.read_exact(&mut head).await.ok()?;
    let mut etcd = route.open(head == HTTP2_PREFACE).await.ok()?;
    etcd.write_all(&head).await.ok()?;
    Some((client, etcd))
}
