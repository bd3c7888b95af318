//! The part of `--check` that foresees whether etcd keeps its quorum until the changeover.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;

use crate::etcd::database::read::Member;
use crate::rpc::transport::open;
use crate::types::etcd_records::address_of;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Connects to every voter except the one called `own_name`, and returns the warnings.
pub(super) async fn warnings(members: &[Member], own_name: &str) -> Vec<String> {
    let voters = Vec::from_iter(members.iter().filter(|member| !member.is_learner));
    let probes = voters.iter().filter(|member| member.name != own_name).map(async |member| {
        let address = address_of(member.peer_urls().first()?)?;
        let opened = timeout(CONNECT_TIMEOUT, open(&address, None, None, CONNECT_TIMEOUT)).await;
        (!matches!(opened, Ok(Ok(_))))
            .then(|| format!("the voter at {address} is down; start it or replace it first"))
    });
    let mut warnings = Vec::from_iter(join_all(probes).await.into_iter().flatten());
    let (running, majority) = (voters.len() - warnings.len(), voters.len() / 2 + 1);
    let too_many = (running + 1).saturating_sub(majority);
    if (1..majority).contains(&too_many) {
        warnings.push(format!(
            "etcd loses its quorum once you have replaced {too_many} of its running voters, but the \
             changeover needs {majority}; from then on, replace them without waiting for readiness"
        ));
    }
    warnings
}
