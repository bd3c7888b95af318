//! Queries a member's progress in a takeover. etcd responds with an HTTP error. A member that does
//! not trust the caller sends nothing.
//!
//! ```text
//!   request    8 bytes | nonce: 32 | MAC of the nonce: 32
//!   response   length: u16 BE | the report in postcard | MAC of the nonce and the report: 32
//! ```
//!
//! Members authenticate each other as they will after the takeover: by the cluster key file if
//! there is one, and otherwise by a certificate or `ETCD_TRUST_NETWORK`.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::auth::ClusterKey;
use crate::entropy;
use crate::net::{Stream, TlsClient};
use crate::rpc::transport::open;
use crate::types::takeover::Report;

pub const REQUEST: [u8; 8] = *b"\x95CHFTKO\n";

/// How long a member may take: five round trips of 600 ms, with connecting.
const QUERY_TIMEOUT: Duration = Duration::from_millis(3_500);

/// One end of the exchange.
#[derive(Clone)]
pub struct ReportExchange {
    /// Zeros without a cluster key file.
    key: [u8; 32],
    needs_certificate: bool,
}

impl ReportExchange {
    pub fn new(key: Option<&ClusterKey>, trusts_network: bool) -> Self {
        let derive = |key: &ClusterKey| {
            blake3::derive_key("chainfire takeover v1", key.node_secret().expose().as_bytes())
        };
        let key = key.filter(|key| !key.is_shared()).map(derive);
        Self { key: key.unwrap_or_default(), needs_certificate: key.is_none() && !trusts_network }
    }

    /// Responds to a request whose first byte has been read.
    pub async fn serve(&self, stream: &mut Stream, report: &Report) -> io::Result<()> {
        let mut request = [REQUEST[0]; 72];
        stream.read_exact(&mut request[1..]).await?;
        let (nonce, mac) = request[REQUEST.len()..].split_at(32);
        let is_trusted = !self.needs_certificate || stream.peer_certificate().is_some();
        if !(is_trusted && request.starts_with(&REQUEST) && self.mac(nonce, &[]) == *mac) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        let body = postcard::to_stdvec(report).map_err(io::Error::other)?;
        let length = u16::try_from(body.len()).map_err(io::Error::other)?.to_be_bytes();
        stream.write_all(&[&length[..], &body, self.mac(nonce, &body).as_bytes()].concat()).await?;
        stream.flush().await
    }

    /// Returns the report of the member at `address`, or `None` if it still runs etcd.
    pub async fn ask(
        &self,
        address: &str,
        is_plain: bool,
        tls: Option<&TlsClient>,
    ) -> Result<Option<Report>, String> {
        let query = async {
            let tls = tls.filter(|_| self.needs_certificate || !is_plain);
            let mut stream =
                open(address, tls, None, QUERY_TIMEOUT).await.map_err(|error| error.to_string())?;
            self.exchange(&mut stream)
                .await
                .map_err(|_| format!("{address} is stopping, or does not trust this member"))
        };
        timeout(QUERY_TIMEOUT, query).await.map_err(|_| format!("{address} does not respond"))?
    }

    async fn exchange(&self, stream: &mut Stream) -> io::Result<Option<Report>> {
        let nonce: [u8; 32] = entropy::draw();
        stream
            .write_all(&[&REQUEST[..], &nonce, self.mac(&nonce, &[]).as_bytes()].concat())
            .await?;
        stream.flush().await?;
        let length = stream.read_u16().await?;
        // This is the start of `HTTP`. No report is that long.
        if length.to_be_bytes() == *b"HT" {
            return Ok(None);
        }
        let (mut body, mut mac) = (vec![0; length.into()], [0; 32]);
        stream.read_exact(&mut body).await?;
        stream.read_exact(&mut mac).await?;
        if self.mac(&nonce, &body) != mac {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        postcard::from_bytes(&body).map(Some).map_err(io::Error::other)
    }

    /// The result compares in constant time.
    fn mac(&self, nonce: &[u8], body: &[u8]) -> blake3::Hash {
        blake3::Hasher::new_keyed(&self.key).update(nonce).update(body).finalize()
    }
}
