//! The leases of one client.
//!
//! etcd renews one lease per message. A client sends the messages for all its leases on its own
//! stream, and then reads as many responses.

use tokio::sync::mpsc::UnboundedSender;
use tonic::Streaming;

use crate::etcd::{Etcd, describe};
use crate::messages::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};

const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";

/// The leases of one client, and its stream.
pub struct Holder {
    ids: Vec<i64>,
    requests: UnboundedSender<LeaseKeepAliveRequest>,
    responses: Streaming<LeaseKeepAliveResponse>,
}

impl Holder {
    pub async fn connect(etcd: &Etcd, ids: Vec<i64>) -> Result<Self, String> {
        let first = LeaseKeepAliveRequest { id: ids[0] };
        let (requests, mut responses) = etcd.stream(KEEP_ALIVE, first).await?;
        responses.message().await.map_err(describe)?;
        Ok(Self { ids, requests, responses })
    }

    pub async fn keep_alive(&mut self) -> Result<(), String> {
        for id in &self.ids {
            // If the stream has ended, the reader sees the error.
            let _ = self.requests.send(LeaseKeepAliveRequest { id: *id });
        }
        for _ in &self.ids {
            match self.responses.message().await {
                Ok(Some(response)) if response.ttl > 0 => {}
                Ok(Some(_)) => return Err("a lease was lost".to_owned()),
                Ok(None) => return Err("etcd closed the stream".to_owned()),
                Err(status) => return Err(describe(status)),
            }
        }
        Ok(())
    }
}
