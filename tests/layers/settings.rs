//! The node reads every setting, so that none is accepted and then ignored.

use std::fs;
use std::path::Path;

use crate::layers::source::{source_files, tokens};

/// The files that declare the settings and apply command-line overrides to them.
const DECLARED: [&str; 2] = ["config/sections.rs", "config/mod.rs"];
/// Code that only validates settings, which does not count as reading them.
const CHECKED: &str = "config/validate";

/// The public fields that a text declares.
fn declared(text: &str) -> Vec<String> {
    let names: Vec<_> = tokens(text).into_iter().map(|(_, token)| token).collect();
    let is_field = |window: &&[String]| window[0] == "pub" && window[2] == ":";
    names.windows(3).filter(is_field).map(|window| window[1].clone()).collect()
}

/// Returns whether `text` reads a field, other than to override it.
fn reads(text: &str, field: &str) -> bool {
    let field = format!(".{field}");
    text.lines().filter(|line| !line.contains("overrides.")).any(|line| {
        line.match_indices(&field).any(|(at, _)| {
            let next = line[at + field.len()..].chars().next();
            !next.is_some_and(|next| next.is_alphanumeric() || next == '_')
        })
    })
}

#[test]
fn every_configuration_key_is_read() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut files = Vec::new();
    source_files(&root, &mut files);
    files.retain(|file| !file.starts_with(root.join(CHECKED)));
    let texts: Vec<_> = files
        .iter()
        .map(|file| fs::read_to_string(file).expect("a readable source file"))
        .collect();
    let mut fields = Vec::new();
    for declaring in DECLARED {
        fields
            .extend(declared(&fs::read_to_string(root.join(declaring)).expect("the file exists")));
    }
    assert!(fields.len() > 50, "{fields:?}");
    let ignored: Vec<_> =
        fields.iter().filter(|field| !texts.iter().any(|text| reads(text, field))).collect();
    assert!(ignored.is_empty(), "accepted, and never read: {ignored:?}");
    assert!(!reads("self.a_longer = overrides.a;", "a") && reads("config.a.clone()", "a"));
}
