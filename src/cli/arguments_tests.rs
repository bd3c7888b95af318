use std::time::Duration;

use clap::CommandFactory;

use super::*;
use crate::cli::global::duration;
use crate::types::{KeyRange, SortOrder, SortTarget};

fn parse(line: &[&str]) -> Result<Arguments, clap::Error> {
    Arguments::try_parse_from(std::iter::once(&"chainfire").chain(line))
}

fn get(line: &[&str]) -> GetArguments {
    match parse(line).expect("valid").command {
        Command::Cluster(ClusterCommand::Get(get)) => get,
        other => panic!("{other:?} is not a get"),
    }
}

#[test]
fn the_clap_definition_is_valid() {
    Arguments::command().debug_assert();
}

#[test]
fn durations_are_a_number_and_a_unit() {
    let table = [("500ms", 500), ("10s", 10_000), ("2m", 120_000), ("1h", 3_600_000), ("3", 3_000)];
    for (text, milliseconds) in table {
        assert_eq!(duration(text), Ok(Duration::from_millis(milliseconds)), "{text}");
    }
    for text in ["", "s", "0s", "-1s", "1ns", "10 parsecs", "99999999999999999999s"] {
        assert!(duration(text).is_err(), "{text}");
    }
}

#[test]
fn global_options_are_accepted_before_and_after_the_command() {
    for line in [
        &["--endpoints", "a:1,b:2", "-o", "json", "--timeout", "3s", "status"][..],
        &["status", "--endpoints", "a:1,b:2", "--output", "json", "--timeout", "3s"],
    ] {
        let global = parse(line).expect("valid").global;
        assert_eq!(global.endpoints, ["a:1", "b:2"]);
        assert!(global.json());
        assert_eq!(global.timeout, Duration::from_secs(3));
    }
}

#[test]
fn keys_become_ranges_as_in_etcdctl() {
    let table = [
        (&["get", "k"][..], KeyRange::single("k")),
        (&["get", "a", "b"], KeyRange::between("a", "b")),
        (&["get", "--prefix", "a"], KeyRange::prefix("a")),
        (&["get", "", "--prefix"], KeyRange::all()),
        (&["get", "k", "--from-key"], KeyRange::from("k")),
        (&["get", "--from-key", ""], KeyRange::all()),
        (&["get", "--", "-k"], KeyRange::single("-k")),
    ];
    for (line, range) in table {
        assert_eq!(get(line).keys.range(), range, "{line:?}");
    }
}

#[test]
fn sort_options_match_etcdctl() {
    let table = [
        (&["get", "k"][..], None),
        (&["get", "k", "--order", "ASCEND"], None),
        (&["get", "k", "--order=DESCEND"], Some((SortTarget::Key, SortOrder::Descending))),
        (&["get", "k", "--sort-by=MODIFY"], Some((SortTarget::ModRevision, SortOrder::Ascending))),
        (
            &["get", "k", "--sort-by", "create", "--order", "descend"],
            Some((SortTarget::CreateRevision, SortOrder::Descending)),
        ),
    ];
    for (line, sort) in table {
        assert_eq!(get(line).sort(), sort, "{line:?}");
    }
}

#[test]
fn a_value_may_begin_with_a_dash_after_two_dashes() {
    let parsed = parse(&["put", "--prev-kv", "--", "-k", "--v"]).expect("valid");
    let Command::Cluster(ClusterCommand::Put(put)) = parsed.command else {
        panic!("no put");
    };
    assert_eq!((put.key, put.value, put.prev_kv), ("-k".into(), Some("--v".into()), true));
}

#[test]
fn a_usage_error_is_one_line_that_names_the_cause() {
    use crate::cli::failure::CommandError;
    let table = [
        (&["get"][..], "<KEY>", " get"),
        (&["get", "a", "b", "--prefix"], "--prefix", " get"),
        (&["get", "k", "--unknown"], "--unknown", " get"),
        (&["get", "k", "--limit", "x"], "--limit", " get"),
        (&["frobnicate"], "frobnicate", ""),
        (&["put", "k", "v", "--ignore-value"], "--ignore-value", " put"),
        (&["--timeout", "0s"], "--timeout", ""),
        (&["--timeout", "0s", "status"], "--timeout", " status"),
        (&["--credentials", "get", "member", "remove"], "required", " member remove"),
        (&["bench", "follow"], "follow", " bench"),
        (&["member"], "a command is missing", " member"),
        (&[], "a command is missing", ""),
    ];
    for (line, what, command) in table {
        let words = Vec::from_iter(["chainfire"].iter().chain(line).map(Into::into));
        let path = crate::cli::help::command_path(&words);
        let error = CommandError::usage_of(&parse(line).expect_err("wrong"), &path);
        assert_eq!(error.code(), 2);
        let text = error.line();
        assert!(text.contains(what) && !text.contains('\n'), "{line:?}: {text}");
        assert!(text.ends_with(&format!("see 'chainfire{command} --help'")), "{text}");
    }
}

/// Extracts the commands from the code blocks of a page, without prompts, pipes and redirections.
fn commands_of(page: &str) -> Vec<String> {
    let mut is_code = false;
    let mut commands = Vec::new();
    for line in page.replace("\\\n", " ").lines() {
        let line = line.trim();
        if line.starts_with("```") {
            is_code = !is_code;
            continue;
        }
        let line =
            line.trim_start_matches("$ ").trim_start_matches("# ").trim_start_matches("sudo ");
        // Replace a command substitution by the number 1.
        let start = line.find("$(");
        let end = line.rfind(')');
        let line = match (start, end) {
            (Some(start), Some(end)) => format!("{}1{}", &line[..start], &line[end + 1..]),
            _ => line.to_owned(),
        };
        if is_code && line.starts_with("chainfire ") && !line.starts_with("chainfire =") {
            let end =
                [" #", " | ", " > ", " < ", " ..."].iter().filter_map(|it| line.find(it)).min();
            commands.push(line[..end.unwrap_or(line.len())].to_owned());
        }
    }
    commands
}

/// Splits a command into words as a shell does.
fn words(command: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut quote = None;
    for letter in command.chars() {
        match (quote, letter) {
            (Some(open), _) if open == letter => quote = None,
            (None, '\'' | '"') => quote = Some(letter),
            (None, ' ') if word.is_empty() => {}
            (None, ' ') => words.push(std::mem::take(&mut word)),
            _ => word.push(letter),
        }
    }
    words.extend((!word.is_empty()).then_some(word));
    for variable in words.iter_mut().filter(|word| word.starts_with('$')) {
        // The others hold a file name or the list of initial members. Their value parses as both.
        let value = if variable == "$bump" { "1000000000" } else { "a=127.0.0.1:4602" };
        *variable = value.to_owned();
    }
    words
}

#[test]
fn every_command_in_the_documentation_parses() {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut pages = vec![root.join("README.md")];
    for directory in ["docs", "docs/operations", "docs/tutorials"] {
        let entries = std::fs::read_dir(root.join(directory)).expect("it is there");
        pages.extend(entries.map(|entry| entry.expect("readable").path()));
    }
    pages.retain(|page| page.extension().is_some_and(|extension| extension == "md"));
    let mut checked = 0;
    let mut refused = Vec::new();
    for page in pages {
        for command in commands_of(&std::fs::read_to_string(&page).expect("readable")) {
            if let Err(error) = Arguments::try_parse_from(words(&command)) {
                refused.push(format!("{}: {command}\n{error}", page.display()));
            }
            checked += 1;
        }
    }
    assert!(refused.is_empty(), "{}", refused.join("\n"));
    assert!(checked > 50, "{checked} commands");
}
