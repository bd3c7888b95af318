//! A message cites the manual where the package installs it, because a server has no checkout.

use std::fs;
use std::path::Path;

use super::source::{lexemes, source_files};

const INSTALLED: &str = "/usr/share/doc/chainfire/";
/// The files that generate pages of the manual, or include one in the API's documentation.
const READ_THE_CHECKOUT: [&str; 2] = ["reference.rs", "lib.rs"];

/// Returns the pages that the strings of a source file cite, and that an installed machine lacks.
fn missing_pages(source: &str) -> Vec<String> {
    let manual = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs");
    let is_in_path = |it: char| it.is_ascii_alphanumeric() || "/-_.".contains(it);
    let mut missing = Vec::new();
    for (_, string) in lexemes(source).iter().filter(|(_, it)| it.contains('"')) {
        let words = string.split(|it| !is_in_path(it)).map(|it| it.trim_end_matches('.'));
        for page in words.filter(|it| it.contains('/') && it.ends_with(".md")) {
            if !page.strip_prefix(INSTALLED).is_some_and(|it| manual.join(it).is_file()) {
                missing.push(page.to_owned());
            }
        }
    }
    missing
}

#[test]
fn messages_cite_only_installed_pages() {
    let mut files = Vec::new();
    source_files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), &mut files);
    files.retain(|file| !READ_THE_CHECKOUT.iter().any(|it| file.to_string_lossy().ends_with(it)));
    for file in files {
        let missing = missing_pages(&fs::read_to_string(&file).expect("a readable file"));
        assert!(missing.is_empty(), "{}: cite {INSTALLED}PAGE, not {missing:?}", file.display());
    }
}

#[test]
fn a_page_of_the_checkout_and_an_unknown_page_are_found() {
    let source = format!(
        "// docs/a.md\nf(\"see docs/faults.md.\", \"({INSTALLED}faults.md) {INSTALLED}b.md\")"
    );
    assert_eq!(missing_pages(&source), ["docs/faults.md".to_owned(), format!("{INSTALLED}b.md")]);
}
