//! No function grows past what can be read at once.

use std::fs;
use std::path::Path;

use crate::source::source_files;

/// Lines of a function outside tests, from its name to its last brace, at most.
const FUNCTION_LINES_MAX: usize = 70;

/// The functions of a formatted source text that are too long: the line of each, and its length.
fn long_functions(text: &str) -> Vec<(usize, usize)> {
    let lines: Vec<&str> = text.lines().collect();
    let indent = |line: &str| line.len() - line.trim_start().len();
    let begins = |line: &str| line.trim_start().split(' ').take(5).any(|word| word == "fn");
    let mut found = Vec::new();
    for (start, line) in lines.iter().enumerate().filter(|(_, line)| begins(line)) {
        let rest = lines[start..].iter();
        // A declaration ends with a semicolon before any body begins.
        let first = rest.clone().find(|line| line.ends_with('{') || line.ends_with(';'));
        if line.trim_start().starts_with("//") || first.is_none_or(|line| line.ends_with(';')) {
            continue;
        }
        let is_end =
            |other: &&str| indent(other) == indent(line) && other.trim_end().ends_with('}');
        let length = rest.take_while(|other| !is_end(other)).count() + 1;
        if length > FUNCTION_LINES_MAX {
            found.push((start + 1, length));
        }
    }
    found
}

#[test]
fn functions_can_be_read_at_once() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let (mut found, mut paths) = (Vec::new(), Vec::new());
    source_files(&source, &mut paths);
    for path in paths.into_iter().filter(|path| !path.starts_with(source.join("etcd/wire"))) {
        let text = fs::read_to_string(&path).expect("a readable source file");
        let (name, code) = (path.display(), text.split("\nmod tests {").next().unwrap_or_default());
        found.extend(
            long_functions(code).iter().map(|(at, long)| format!("{name}:{at}: {long} lines")),
        );
    }
    assert!(found.is_empty(), "\n{}\n", found.join("\n"));
}

#[test]
fn a_long_function_is_found() {
    let body = "    step();\n".repeat(FUNCTION_LINES_MAX - 1);
    let long = format!("fn declared();\nfn short() {{\n}}\npub fn long() {{\n{body}}}\n");
    assert_eq!(long_functions(&long), [(4, FUNCTION_LINES_MAX + 1)]);
}
