//! Which member a word means: `2`, `b`, `id:2` or `name:2`.
//!
//! A leader takes a number for an ID first and for a name second, in every release, and etcd's API
//! relies on that. So a word that a person wrote is resolved before it is sent.

use super::{ClusterRequest, Member, NodeId};

const ID: &str = "id:";
const NAME: &str = "name:";

impl ClusterRequest {
    /// Returns whether the request has to be [resolved](Self::resolve).
    pub(crate) fn may_be_ambiguous(&mut self) -> bool {
        self.words().iter().any(|word| !is_plain_name(word))
    }

    /// Rewrites the words that name members, so that every leader understands them as they are meant.
    /// Returns the reason when a word could mean two members.
    pub(crate) fn resolve(&mut self, members: &[Member]) -> Result<(), String> {
        for word in self.words().into_iter().filter(|word| !is_plain_name(word)) {
            *word = resolve(word, members)?;
        }
        Ok(())
    }

    fn words(&mut self) -> Vec<&mut String> {
        match self {
            Self::AddWaiting { node, .. }
            | Self::CancelJoin { node }
            | Self::Promote { node, .. }
            | Self::Demote { node, .. }
            | Self::Remove { node, .. }
            | Self::Update { node, .. } => vec![node],
            Self::Replace { old, new, .. } => vec![old, new],
            Self::MoveLeader { to } => to.iter_mut().collect(),
            Self::Join { .. }
            | Self::Expect { .. }
            | Self::Joins
            | Self::MembershipStatus { .. }
            | Self::FinishUpgrade => Vec::new(),
        }
    }
}

fn is_plain_name(word: &str) -> bool {
    word.parse::<NodeId>().is_err() && !word.starts_with(ID) && !word.starts_with(NAME)
}

fn resolve(word: &str, members: &[Member]) -> Result<String, String> {
    let named = |name: &str| members.iter().find(|member| member.name == name).map(|it| it.id);
    // An ID below the highest one may be that of a member that has left: a removal may be repeated.
    let was_given = |id: &NodeId| *id > 0 && members.iter().any(|member| member.id >= *id);
    let explicit_id = word.strip_prefix(ID).and_then(|id| id.parse().ok());
    let by_id = explicit_id.or(word.parse().ok().filter(was_given));
    let explicit_name = word.strip_prefix(NAME).and_then(named);
    match (by_id.or(explicit_name), named(word)) {
        (Some(id), Some(other)) if id != other => Err(format!(
            "{word} is ambiguous: it means node {id}, and is the name of node {other}; write \
             {ID}{id} or {NAME}{word}"
        )),
        (Some(id), _) => {
            // Leading zeros keep the ID from being taken for a name, should its node have left.
            let mut text = id.to_string();
            while named(&text).is_some_and(|other| other != id) {
                text.insert(0, '0');
            }
            Ok(text)
        }
        (None, _) => Ok(word.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::MemberRole;

    #[test]
    fn a_word_that_could_mean_two_nodes_is_refused() {
        let members = [(1, "0"), (2, "1"), (4, "3"), (5, "5"), (6, "id:2"), (7, "9")];
        let members = members.map(|(id, name)| Member {
            id,
            name: name.to_owned(),
            peer_addr: String::new(),
            client_addr: String::new(),
            role: MemberRole::Voter,
            etcd_url: String::new(),
        });
        for (word, sent) in [
            ("1", None),
            ("3", None),
            ("id:2", None),
            ("0", Some("0")),
            ("2", Some("2")),
            ("5", Some("5")),
            ("9", Some("9")),
            ("id:1", Some("01")),
            ("id:3", Some("03")),
            ("id:9", Some("09")),
            ("name:1", Some("2")),
            ("name:id:2", Some("6")),
            ("name:x", Some("name:x")),
            ("id:x", Some("id:x")),
        ] {
            assert_eq!(resolve(word, &members).ok().as_deref(), sent, "{word}");
        }
    }
}
