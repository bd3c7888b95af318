//! The operations of a load on etcd.

use std::borrow::Cow;
use std::time::Duration;

use bytes::Bytes;
use tokio::task::JoinSet;

use crate::etcd::{Etcd, find_leader};
use crate::leases::Holder;
use crate::messages::RangeRequest;
use crate::tool::LastLine;
use crate::tool::generator::driver::{Driver, Fault};
use crate::tool::generator::plan::Plan;
use crate::tool::generator::plan::Workload::{self, Get, Lease, Load, Mixed, Put, Watch};
use crate::tool::generator::replay::Replay;
use crate::tool::generator::watches::Observer;
use crate::watches;

pub const WORKLOADS: &[Workload] = &[Put, Get, Mixed, Load, Watch, Lease, Workload::Replay];

pub struct EtcdDriver {
    etcd: Etcd,
    /// The connections that the watches share.
    watching: Etcd,
}

impl EtcdDriver {
    /// Connects to the leader, or with `spread` to all, and sends one request over each connection.
    pub async fn connect(endpoints: &[String], spread: bool, plan: &Plan) -> Result<Self, String> {
        let places = if spread { endpoints.to_vec() } else { vec![find_leader(endpoints).await?] };
        let etcd = Etcd::connect(&places, plan.connections).await?;
        for _ in 0..plan.connections {
            let key = plan.keys.key(0);
            etcd.get(RangeRequest { key, serializable: true, keys_only: true }).await?;
        }
        Ok(Self { etcd, watching: Etcd::connect(&places, plan.watch_connections as usize).await? })
    }
}

impl Driver for EtcdDriver {
    type Error = String;
    type Progress = LastLine;
    type Holder = Holder;

    fn error(fault: Fault) -> String {
        fault.to_string()
    }

    fn kind(error: &String) -> Cow<'static, str> {
        error.clone().into()
    }

    async fn put(&self, key: Bytes, value: Bytes) -> Result<u64, String> {
        self.etcd.put(key, value, 0).await
    }

    async fn get(&self, key: Bytes, serializable: bool) -> Result<(), String> {
        let found = self.etcd.get(RangeRequest { key, serializable, keys_only: false }).await?;
        if found { Ok(()) } else { Err("a key that was stored is not there".to_owned()) }
    }

    async fn contains(&self, key: Bytes) -> Result<bool, String> {
        self.etcd.get(RangeRequest { key, serializable: false, keys_only: true }).await
    }

    async fn grant(&self, ttl: Duration, pair: Option<(Bytes, Bytes)>) -> Result<i64, String> {
        let id = self.etcd.grant(ttl.as_secs().cast_signed()).await?;
        if let Some((key, value)) = pair {
            self.etcd.put(key, value, id).await?;
        }
        Ok(id)
    }

    async fn hold(&self, ids: Vec<i64>) -> Result<Holder, String> {
        Holder::connect(&self.etcd, ids).await
    }

    async fn keep_alive(&self, holder: &mut Holder) -> Result<(), String> {
        holder.keep_alive().await
    }

    async fn watch(&self, plan: &Plan, observer: &Observer) -> Result<JoinSet<()>, String> {
        watches::open(&self.watching, plan, observer).await
    }

    async fn revision(&self) -> Result<u64, String> {
        self.etcd.revision().await
    }

    async fn replay(&self, replay: &mut Replay) -> Result<(), String> {
        watches::replay(&self.etcd, replay).await
    }
}
