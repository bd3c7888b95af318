//! Reports the members' scheduled backups and the archive.

use super::finding::{Finding, Level, format_duration};
use super::survey::Survey;
use super::thresholds::ARCHIVE_LAG;
use crate::advice::Advice;
use crate::types::NodeRole;
use crate::types::archive::ArchiveStatus;
use crate::types::member_health::{BackupHealth, ForeignBackups};

pub(super) fn examine(survey: &Survey) -> Vec<Finding> {
    let mut findings = archives(survey);
    for member in &survey.health {
        if let Some(health) = member.health.as_ref().and_then(|it| it.backup.as_ref()) {
            findings.push(backup(&member.member.name, health));
        }
    }
    if findings.is_empty() {
        findings.extend(no_backups(survey));
    }
    findings.extend(key_copy(survey));
    for (status, details) in survey.detailed() {
        let name = &status.name;
        if let Some(files) = &details.foreign_backups {
            let found = format!("on {name}, {files}");
            findings.push(Finding::warning("backup", found, ForeignBackups::ADVICE));
        }
        for incident in details.conditions.iter().flat_map(|it| &it.archive_incidents) {
            let found = format!("{name} found that {incident}");
            let advice = "find the cause, and run 'chainfire snapshot rehearse'";
            findings.push(Finding::warning("archive", found, advice));
        }
    }
    findings
}

/// Reports the members whose sealed backups would be lost together with their data directories.
fn key_copy(survey: &Survey) -> Option<Finding> {
    let lacks_copy = |node_id| survey.conditions_of(node_id).is_some_and(|it| it.lacks_key_copy);
    let members = survey.statuses().filter(|status| lacks_copy(status.node_id));
    let names = Vec::from_iter(members.map(|status| status.name.as_str()));
    let found = format!(
        "the archive or sealed backups need the cluster key, which has no current copy outside the \
         data directory on {}",
        names.join(", ")
    );
    let advice = format!(
        "copy cluster-key.toml out of the data directory, and {}. Keep another copy off these \
         machines",
        Advice::NameKeyCopy.wording(survey.dialect())
    );
    (!names.is_empty()).then(|| Finding::failed("cluster key", found, advice))
}

fn no_backups(survey: &Survey) -> Option<Finding> {
    if let Some(failure) = &survey.health_failure {
        return Some(Finding::warning("backup", format!("unknown: {failure}"), "try again"));
    }
    let found = match survey.health.iter().filter(|member| member.health.is_some()).count() {
        0 => return None,
        reporting if reporting == survey.health.len() => "none are scheduled",
        _ => "none are scheduled on the members that respond",
    };
    let advice = format!(
        "set {} on every member, or schedule snapshots; see \
         /usr/share/doc/chainfire/operations/backup.md",
        Advice::ArchiveSetting.wording(survey.dialect())
    );
    Some(Finding::warning("backup", found, advice))
}

fn backup(name: &str, backup: &BackupHealth) -> Finding {
    let found = match backup.age_seconds {
        Some(age) => format!("{name} took its last backup {} ago", format_duration(age)),
        None => format!("{name} has no backup yet"),
    };
    if let Some(error) = &backup.error {
        let advice = "correct the cause; the node tries again within a minute";
        Finding::failed("backup", format!("{found}; {error}"), advice)
    } else if backup.is_overdue {
        let found = format!("{found}; one is due every {}", format_duration(backup.every_seconds));
        Finding::failed("backup", found, "check the node's log and the disk of its backups")
    } else if backup.age_seconds.is_none() {
        Finding::warning("backup", found, "the node takes one as soon as it is ready")
    } else {
        Finding::ok("backup", found)
    }
}

/// Checks the archive on each voter, if any has one.
fn archives(survey: &Survey) -> Vec<Finding> {
    let voters = survey.statuses().filter(|status| status.role != NodeRole::Learner);
    let voters = Vec::from_iter(
        voters.filter_map(|status| Some((status, &survey.conditions_of(status.node_id)?.archive))),
    );
    if voters.iter().all(|(_, archive)| archive.is_none()) {
        return Vec::new();
    }
    let mut findings = Vec::new();
    for (voter, status) in voters {
        let finding = match status {
            Some(status) => archive(survey, &voter.name, status),
            None => {
                let found = format!("nothing is archived while {} leads", voter.name);
                let setting = Advice::ArchiveSetting.wording(survey.dialect());
                Finding::failed("archive", found, format!("set {setting} on every member"))
            }
        };
        // A follower learns of uploads late, so only its failures are reported.
        if voter.role == NodeRole::Leader || finding.level == Level::Failed {
            findings.push(finding);
        }
    }
    findings
}

fn archive(survey: &Survey, name: &str, status: &ArchiveStatus) -> Finding {
    let found = match status.ranges.last().map(|last| last.to) {
        Some(last) => {
            let age = format_duration(survey.now.as_secs().saturating_sub(last.time_ms / 1_000));
            format!("the last restorable point is {last}, {age} ago, in {}", status.url)
        }
        None => "nothing is restorable yet".to_owned(),
    };
    if let Some(error) = &status.error {
        let advice = "correct the cause; the node keeps retrying";
        Finding::failed("archive", format!("{found}; on {name}, {error}"), advice)
    } else if status.lag_seconds >= ARCHIVE_LAG.as_secs() {
        let lag = format_duration(status.lag_seconds);
        let found = format!("{found}; {name} has writes of the last {lag} that are not archived");
        let setting = Advice::ArchiveSetting.wording(survey.dialect());
        let advice = format!("set the same {setting} on every member, and read the leader's log");
        Finding::failed("archive", found, advice)
    } else if status.ranges.is_empty() {
        Finding::warning("archive", found, "wait for the leader to upload the first snapshot")
    } else if status.ranges.len() > 1 {
        let found = format!("{found}; there are gaps before it");
        Finding::warning("archive", found, "see 'chainfire snapshot list'")
    } else {
        Finding::ok("archive", found)
    }
}
