//! Checks whether the members are ready for the next step of a cluster key rotation.
//!
//! A step is refused unless every member is known to have taken the previous one. The last step is
//! also refused while the old file is still root, through the access key that derives from it.

use crate::auth::ClusterKey;
use crate::auth::cluster_key::RotationStep;
use crate::cli::failure::CommandError;
use crate::cli::global::GlobalOptions;
use crate::client::{Error, Failure};
use crate::types::access::ROOT;
use crate::types::member_health::{KeyIds, MemberHealth};

/// The result of the check.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// All of them can take the step.
    Ready,
    /// The step must not be taken, for this reason.
    Refused(String),
}

/// Checks whether the cluster allows `step` on the key file `key`.
pub(super) fn check(
    global: &GlobalOptions,
    key: &ClusterKey,
    step: RotationStep,
) -> Result<(), CommandError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let reason = match runtime.block_on(Box::pin(query(global, key, step))) {
        Ok(Verdict::Ready) => return Ok(()),
        Ok(Verdict::Refused(reason)) => reason,
        Err(error) => format!("cannot query the members: {}", error.explained(&global.rejections)),
    };
    let reason = format!("{reason}; the file is unchanged, and --force skips this check");
    Err(Error::Failed(Failure::Refused { reason: reason.into() }).into())
}

async fn query(
    global: &GlobalOptions,
    key: &ClusterKey,
    step: RotationStep,
) -> Result<Verdict, CommandError> {
    let client = global.one_shot_client()?.build()?;
    let verdict = decide(&client.cluster().member_health().await?, &key.ids(), step);
    if verdict != Verdict::Ready || step != RotationStep::Finished {
        return Ok(verdict);
    }
    let of_root = client.access().keys_of(ROOT).await?;
    let is_active = |id: &String| of_root.iter().any(|it| it.active && it.id == *id);
    let Some(id) = former_root_key_ids(key).find(is_active) else { return Ok(Verdict::Ready) };
    Ok(Verdict::Refused(format!(
        "root's access key {id} derives from the old keys; run 'key rotate root --out FILE', \
         replace each root-credentials.toml with that file, and run 'key remove {id}'"
    )))
}

/// Returns the IDs of root's access keys that anyone with an earlier copy of the file can compute.
fn former_root_key_ids(key: &ClusterKey) -> impl Iterator<Item = String> {
    key.former_keys().map(|master_key| {
        let former = ClusterKey { master_key: master_key.clone(), ..key.clone() };
        former.root_credentials().access_key_id
    })
}

/// Decides from the members' health.
fn decide(members: &[MemberHealth], ids: &KeyIds, step: RotationStep) -> Verdict {
    let reported = || members.iter().filter_map(|member| member.health.as_ref());
    let keys = || reported().map(|health| health.cluster_key.as_ref());
    if keys().any(|keys| keys.is_none_or(|keys| keys.file_id != ids.file_id)) {
        return Verdict::Refused(
            "the endpoints belong to a cluster with another cluster key".to_owned(),
        );
    }
    let names = |is_selected: &dyn Fn(&MemberHealth) -> bool| {
        let selected = members.iter().filter(|it| is_selected(it)).map(|it| &it.member);
        // An announced member has no name until it starts.
        let names = selected.map(|it| match &it.name[..] {
            "" => format!("node {}", it.id),
            name => name.to_owned(),
        });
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
    if let Some(names) = names(&|member| !member.is_reachable) {
        return Verdict::Refused(format!(
            "these members are unreachable or still joining: {names}; start or remove them"
        ));
    }
    if members.is_empty() || reported().count() < members.len() {
        Verdict::Refused("not every member has reported its keys".to_owned())
    } else {
        Verdict::Ready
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
        let name = Default::default();
        let member = Member {
            id: 1,
            name,
            peer_addr: Default::default(),
            client_addr: Default::default(),
            role: MemberRole::Voter,
            etcd_url: Default::default(),
        };
        let member = Member { name: "a".to_owned(), ..member };
        let health = keys.map(|keys| NodeHealth { cluster_key: Some(keys), ..Default::default() });
        MemberHealth { member, is_reachable: true, health }
    }

    #[test]
    fn a_member_without_a_name_is_given_by_its_id() {
        let mut announced = MemberHealth { is_reachable: false, ..member(None) };
        announced.member.name.clear();
        let verdict = decide(&[announced], &ids(1), RotationStep::Switched);
        assert!(matches!(verdict, Verdict::Refused(it) if it.contains("joining: node 1;")));
    }

    #[test]
    fn a_step_needs_every_member_to_report_the_keys_in_the_file() {
        let lagging = KeyIds { accepted: None, ..ids(1) };
        for (members, is_ready) in [
            (vec![member(Some(ids(1)))], true),
            (vec![member(Some(lagging))], false),
            (vec![member(Some(ids(2)))], false),
            (vec![member(Some(ids(1))), member(None)], false),
            (Vec::new(), false),
        ] {
            let verdict = decide(&members, &ids(1), RotationStep::Switched);
            assert_eq!(verdict == Verdict::Ready, is_ready, "{members:?}");
        }
    }
}
