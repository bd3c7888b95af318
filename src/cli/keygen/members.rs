//! Whether the members are ready for the next step of a rotation.
//!
//! A step is refused when a member is known to need what it changes, and when the cluster that was
//! named cannot be asked. Without `--endpoints` the file may be on a machine far from its cluster, where
//! earlier releases rotate it too; then there is only a warning. Skipped restarts lose nothing, because
//! the file keeps every master key.

use crate::auth::cluster_key::RotationStep;
use crate::cli::failure::CommandError;
use crate::cli::global::Global;
use crate::client::{DEFAULT_ENDPOINT, Error, Failure};
use crate::types::member_health::{KeyIds, MemberHealth};

/// What is known of the members.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// All of them can take the step.
    Ready,
    /// Nothing speaks against it, but for this reason not all were checked.
    Unchecked(String),
    /// The step must not be taken, for this reason.
    Refused(String),
}

/// Checks the members against a file with `ids`, which is to take `step`. Returns a warning, if any.
pub(super) fn check(
    global: &Global,
    ids: &KeyIds,
    step: RotationStep,
) -> Result<Option<String>, CommandError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let asked = runtime
        .block_on(async { Ok(global.client_for_one()?.build()?.cluster().member_health().await?) });
    let asked =
        asked.map_err(|error: CommandError| error.explained(&global.rejections).to_string());
    match judge(asked, global.endpoints != [DEFAULT_ENDPOINT], ids, step) {
        Verdict::Ready => Ok(None),
        Verdict::Unchecked(reason) => {
            Ok(Some(format!("not checked that every member has taken the previous step: {reason}")))
        }
        Verdict::Refused(reason) => {
            let reason = format!("{reason}; the file is unchanged, and --force skips this check");
            Err(Error::Failed(Failure::Refused { reason }).into())
        }
    }
}

/// `is_named`: the endpoints are not the default.
fn judge(
    asked: Result<Vec<MemberHealth>, String>,
    is_named: bool,
    ids: &KeyIds,
    step: RotationStep,
) -> Verdict {
    let not_reached = if is_named { Verdict::Refused } else { Verdict::Unchecked };
    let members = match asked {
        Ok(members) => members,
        Err(error) => return not_reached(format!("the members cannot be asked: {error}")),
    };
    let reported = || members.iter().filter_map(|member| member.health.as_ref());
    let keys = || reported().map(|health| health.cluster_key.as_ref());
    if keys().any(|keys| keys.is_none_or(|keys| keys.file_id != ids.file_id)) {
        return not_reached(
            "the endpoints belong to a cluster with another cluster key".to_owned(),
        );
    }
    let names = |is_meant: &dyn Fn(&MemberHealth) -> bool| {
        let names = members.iter().filter(|it| is_meant(it)).map(|it| &it.member.name[..]);
        Some(Vec::from_iter(names).join(", ")).filter(|names| !names.is_empty())
    };
    let differs = |member: &MemberHealth| {
        member.health.as_ref().and_then(|it| it.cluster_key.as_ref()).is_some_and(|keys| {
            keys.used != ids.used || step == RotationStep::Switched && keys.accepted != ids.accepted
        })
    };
    if let Some(names) = names(&differs) {
        return Verdict::Refused(format!(
            "these members do not run with the keys in this file: {names}; if it is the newest \
             copy, copy it to them and restart them, one at a time"
        ));
    }
    if members.iter().any(|member| !member.is_reachable) {
        let names = names(&|member| !member.is_reachable).unwrap_or_default();
        return Verdict::Refused(format!(
            "these members are unreachable or still joining: {names}; start or remove them"
        ));
    }
    match members.is_empty() || reported().count() < members.len() {
        true => {
            Verdict::Unchecked("members of an older release do not report their keys".to_owned())
        }
        false => Verdict::Ready,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::member_health::NodeHealth;
    use crate::types::{ClusterId, Member, MemberRole};

    fn ids(file: u128) -> KeyIds {
        KeyIds {
            file_id: ClusterId(file),
            used: "old".to_owned(),
            accepted: Some("new".to_owned()),
        }
    }

    fn member(keys: Option<KeyIds>) -> MemberHealth {
        let (name, peer_addr, client_addr, etcd_url) = Default::default();
        let member =
            Member { id: 1, name, peer_addr, client_addr, role: MemberRole::Voter, etcd_url };
        let member = Member { name: "a".to_owned(), ..member };
        let health = keys.map(|keys| NodeHealth { cluster_key: Some(keys), ..Default::default() });
        MemberHealth { member, is_reachable: true, health }
    }

    #[test]
    fn without_endpoints_only_a_member_that_is_known_to_lag_stops_a_step() {
        let lagging = KeyIds { accepted: None, ..ids(1) };
        for (asked, expected) in [
            (Ok(vec![member(Some(ids(1)))]), ["ready", "ready"]),
            (Ok(vec![member(Some(lagging))]), ["refused", "refused"]),
            (Err("connection refused".to_owned()), ["warned", "refused"]),
            (Ok(vec![member(Some(ids(2)))]), ["warned", "refused"]),
            (Ok(vec![member(Some(ids(1))), member(None)]), ["warned", "warned"]),
            (Ok(Vec::new()), ["warned", "warned"]),
        ] {
            let verdict =
                |is_named| match judge(asked.clone(), is_named, &ids(1), RotationStep::Switched) {
                    Verdict::Ready => "ready",
                    Verdict::Unchecked(_) => "warned",
                    Verdict::Refused(_) => "refused",
                };
            assert_eq!([false, true].map(verdict), expected, "{asked:?}");
        }
    }
}
