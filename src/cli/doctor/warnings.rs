//! What each member is asked directly: whether it has backups of another store, which may be all that
//! is left of it, and whether it trusts the network. The leader is also asked for unfinished moves.

use futures_util::future::join_all;

use super::finding::Finding;
use super::survey::{Survey, client};
use crate::cli::global::Global;
use crate::types::NodeRole;
use crate::types::command_format::COMMAND_FORMAT_4;
use crate::types::conditions::Conditions;
use crate::types::member_health::ForeignBackups;

pub(super) async fn collect(global: &Global, survey: &Survey) -> Vec<Finding> {
    let current = survey.answers().filter(|(_, it)| it.reads_format >= COMMAND_FORMAT_4);
    let asked = current.map(async |(address, status)| {
        let (client, name) = (client(global, address).ok()?, &status.name);
        let backups = client.snapshot().foreign_backups().await.ok().flatten().map(|files| {
            let found = format!("on {name}, {files}").replace(char::is_control, " ");
            Finding::warning("backup", found, ForeignBackups::ADVICE)
        });
        let trust = client.cluster().trusts_network().await.unwrap_or(false).then(|| {
            let advice = "use client and peer certificates, and remove ETCD_TRUST_NETWORK";
            Finding::warning("trust", format!("{name} trusts whoever reaches its ports"), advice)
        });
        let moves = match status.role {
            NodeRole::Leader => client.cluster().pending_moves().await.unwrap_or_default(),
            _ => Vec::new(),
        };
        let moves = survey.members.iter().filter(move |it| moves.contains(&it.id)).map(|it| {
            let found =
                format!("{} does not respond at its listed peer address {}", it.name, it.peer_addr);
            let advice = "restart it there, or correct the address with 'chainfire member update'";
            Finding::warning("address", found, advice)
        });
        let conditions = client.cluster().conditions().await.unwrap_or_default();
        let is_leader = status.role == NodeRole::Leader;
        let archive = conditions.archive.as_ref().map(|it| super::health::archive(name, it));
        let archive = archive.filter(|finding| is_leader || finding.level != super::Level::Ok);
        let conditions = if is_leader { of_conditions(&conditions, survey) } else { Vec::new() };
        Some(backups.into_iter().chain(trust).chain(moves).chain(archive).chain(conditions))
    });
    join_all(asked).await.into_iter().flatten().flatten().collect()
}

fn of_conditions(conditions: &Conditions, survey: &Survey) -> Vec<Finding> {
    let awaited =
        survey.members.iter().filter(|it| conditions.awaited.contains(&it.id)).map(|it| {
            let advice = "replace etcd there now, because it serves nobody; or remove the member";
            Finding::failed("takeover", format!("{} does not run Chainfire yet", it.name), advice)
        });
    let read_only = conditions.is_read_only.then(|| {
        Finding::warning(
            "writes",
            "the cluster is read-only",
            "unless you are moving to etcd, run 'chainfire read-only off'",
        )
    });
    awaited.chain(read_only).collect()
}
