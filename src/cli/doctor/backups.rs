//! Warns about backups that a member's store does not descend from. They may be all that is left of
//! an earlier store.

use futures_util::future::join_all;

use super::finding::Finding;
use super::survey::{Survey, client};
use crate::cli::global::Global;
use crate::types::command_format::COMMAND_FORMAT_4;
use crate::types::member_health::ForeignBackups;

pub(super) async fn foreign(global: &Global, survey: &Survey) -> Vec<Finding> {
    let current = survey.answers().filter(|(_, it)| it.reads_format >= COMMAND_FORMAT_4);
    let asked = current.map(async |(address, status)| {
        let files = client(global, address).ok()?.snapshot().foreign_backups().await.ok()??;
        let found = format!("on {}, {files}", status.name).replace(char::is_control, " ");
        Some(Finding::warning("backup", found, ForeignBackups::ADVICE))
    });
    join_all(asked).await.into_iter().flatten().collect()
}
