//! Corrects the status that old releases report.

use crate::types::NodeStatus;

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
