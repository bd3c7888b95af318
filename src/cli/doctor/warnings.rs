//! What each member is asked directly: whether it has backups of another store, which may be all that
//! is left of it, and whether it trusts the network. The leader is also asked for unfinished moves.

use futures_util::future::join_all;

use super::finding::Finding;
use super::survey::{Survey, client};
use crate::cli::global::Global;
use crate::types::NodeRole;
use crate::types::command_format::COMMAND_FORMAT_4;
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
        Some(backups.into_iter().chain(trust).chain(moves))
    });
    join_all(asked).await.into_iter().flatten().flatten().collect()
}
