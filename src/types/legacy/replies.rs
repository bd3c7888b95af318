//! Information that released nodes send only as text. No other code may depend on the text of a
//! node's reply.

use crate::types::NodeStatus;

/// `RequestError::Unavailable` carries only a reason, and every release reports a missing leader or
/// quorum with one of these phrases. Released command-line tools match on them too, so they are
/// part of the protocol.
const NO_QUORUM_PHRASES: [&str; 2] = ["no leader", "no quorum"];

/// Returns whether a node that gave this reason is running, but reaches no leader or quorum.
pub fn means_no_quorum(reason: &str) -> bool {
    NO_QUORUM_PHRASES.iter().any(|phrase| reason.contains(phrase))
}

/// Returns a node's status with the number of its release.
pub fn with_release_number(status: NodeStatus) -> NodeStatus {
    NodeStatus {
        version: release_number(&status.version, status.reads_format).to_owned(),
        ..status
    }
}

/// The first three releases all report 0.1.0. The command format distinguishes 0.2 from 0.3, and
/// 0.1 has no protocol in common with this release.
fn release_number(reported: &str, reads_format: u8) -> &str {
    match (reported, reads_format) {
        ("0.1.0", 1) => "0.2.0",
        ("0.1.0", 2) => "0.3.0",
        _ => reported,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_releases_that_report_0_1_0_are_renumbered() {
        let numbers = [("0.1.0", 1), ("0.1.0", 2), ("0.4.0", 4), ("0.4.1", 2)]
            .map(|(reported, format)| release_number(reported, format));
        assert_eq!(numbers, ["0.2.0", "0.3.0", "0.4.0", "0.4.1"]);
    }
}
