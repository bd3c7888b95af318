//! What an examination found.

use serde::Serialize;

/// Columns of the text output.
const WIDTH: usize = 80;

/// How bad it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Level {
    /// As it should be.
    Ok,
    /// It works, and may soon not.
    Warning,
    /// Something does not work, or is not safe.
    Failed,
}

impl Level {
    /// As a line begins.
    fn word(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Warning => "WARNING",
            Self::Failed => "FAILED",
        }
    }
}

/// One thing that was looked at.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Finding {
    /// What was looked at.
    pub(super) check: &'static str,
    pub(super) level: Level,
    /// How it is.
    pub(super) found: String,
    /// What to do about it; empty when there is nothing to do.
    pub(super) advice: &'static str,
}

impl Finding {
    pub(super) fn ok(check: &'static str, found: impl Into<String>) -> Self {
        Self { check, level: Level::Ok, found: found.into(), advice: "" }
    }

    pub(super) fn warning(
        check: &'static str,
        found: impl Into<String>,
        advice: &'static str,
    ) -> Self {
        Self { check, level: Level::Warning, found: found.into(), advice }
    }

    pub(super) fn failed(
        check: &'static str,
        found: impl Into<String>,
        advice: &'static str,
    ) -> Self {
        Self { check, level: Level::Failed, found: found.into(), advice }
    }

    /// The finding and its advice as lines for a terminal.
    pub(super) fn lines(&self) -> Vec<String> {
        let found = format!("{}: {}", self.check, self.found);
        let mut lines = wrap(&format!("{:<8}", self.level.word()), &found);
        if !self.advice.is_empty() {
            lines.extend(wrap(&format!("{:<8} ->", ""), self.advice));
        }
        lines
    }
}

/// Wraps `text` to the right of `label`. A word or a quoted command is never split.
fn wrap(label: &str, text: &str) -> Vec<String> {
    let mut pieces: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match pieces.last_mut() {
            Some(open) if open.starts_with('\'') && open.matches('\'').count() == 1 => {
                open.extend([" ", word]);
            }
            _ => pieces.push(word.to_owned()),
        }
    }
    let (mut lines, mut line) = (Vec::new(), label.to_owned());
    for piece in pieces {
        if line.len() > label.len() && line.chars().count() + 1 + piece.chars().count() > WIDTH {
            lines.push(std::mem::replace(&mut line, " ".repeat(label.len())));
        }
        line.extend([" ", &piece]);
    }
    lines.push(line);
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_finding_is_wrapped_and_keeps_its_command_whole() {
        let found =
            "chainfire-prod-1.eu-central.example.com is 123456789012 entries behind the leader";
        let advice =
            "start the node, or, if its disk is lost, remove it with 'chainfire member remove'";
        assert_eq!(
            Finding::warning("lag", found, advice).lines(),
            [
                "WARNING  lag: chainfire-prod-1.eu-central.example.com is 123456789012 entries",
                "         behind the leader",
                "         -> start the node, or, if its disk is lost, remove it with",
                "            'chainfire member remove'",
            ]
        );
    }
}
