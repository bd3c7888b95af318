//! Within a module, the submodules import each other in one direction only.
//!
//! A module with a fixed order lists its direct submodules here. Each may import only those that
//! precede it. A name that the module's `mod.rs` re-exports counts as the submodule that defines
//! it.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use crate::layers::source::{heads, outward_paths, source_files, tokens};

/// The submodules of each ordered module, lowest first.
const SUBMODULES: &[(&str, &[&str])] = &[
    ("etcd", &["api", "callers", "calls", "transport", "fuzzing"]),
    (
        "storage",
        &[
            // Basic building blocks.
            "names",
            "budget",
            "field",
            "envelope",
            "error",
            "writeback",
            "last_close",
            "durable_file",
            "fatal",
            "hooks",
            "damage_report",
            "available_memory",
            "residency",
            "read_ahead",
            // Record and page layouts, and the LMDB environment.
            "layout",
            "pages",
            "environment",
            // The contents of a data directory.
            "reserve",
            "directory",
            "snapshot",
            "fuzzing",
            "log",
            "state",
            // Users of the log and the state.
            "repair",
            "stopped",
            "newer",
            "migrate",
            "contents",
            "detached",
            "unused",
            "salvage",
            "sole_member",
            "archive",
        ],
    ),
];

/// Imports that are allowed against the order. The code for old formats is kept in one folder, and
/// the state calls it for an old log entry, snapshot record or backlog.
const EXCEPTIONS: [(&str, &str); 3] = [
    ("storage/state/changes/apply.rs", "migrate"),
    ("storage/state/snapshots/fill.rs", "migrate"),
    ("storage/state/snapshots/load.rs", "migrate"),
];

/// Maps each name that a `mod.rs` re-exports to the submodule that defines it.
type Reexports = BTreeMap<String, String>;

fn reexports(mod_file: &str) -> Reexports {
    let tokens = tokens(mod_file);
    let uses = (0..tokens.len()).filter(|at| tokens[*at].1 == "use");
    let mut found = Reexports::new();
    for (submodule, names) in uses.flat_map(|at| heads(&tokens[at + 1..])) {
        for (name, _) in names.map(heads).unwrap_or_default() {
            found.insert(name, submodule.clone());
        }
    }
    found
}

/// Returns the violations in one file. Its path begins with the name of the top-level module.
fn violations(order: &[&str], reexports: &Reexports, relative: &Path, text: &str) -> Vec<String> {
    let module = relative.with_extension("");
    let mut modules: Vec<&str> = module.iter().filter_map(|part| part.to_str()).collect();
    modules.retain(|module| *module != "mod");
    let (Some(parent), Some(submodule)) = (modules.first(), modules.get(1)) else {
        return Vec::new();
    };
    let rank = |name: &str| order.iter().position(|submodule| *submodule == name);
    let tokens = tokens(text);
    let mut found = Vec::new();
    for path in outward_paths(&tokens, modules.len()) {
        let rest = &tokens[path.rest..];
        let names = match path.level {
            0 => heads(rest)
                .into_iter()
                .filter(|(first, _)| first == parent)
                .flat_map(imported_names)
                .collect(),
            1 => heads(rest).into_iter().map(|(name, _)| name).collect(),
            _ => Vec::new(),
        };
        for name in names {
            let target = reexports.get(&name).unwrap_or(&name);
            let is_allowed = match (rank(submodule), rank(target)) {
                (Some(from), Some(to)) => to <= from,
                _ => false,
            };
            let is_excepted =
                EXCEPTIONS.iter().any(|(file, to)| relative == Path::new(file) && to == target);
            if !is_allowed && !is_excepted {
                let line = path.line;
                let path = relative.display();
                found.push(format!("{path}:{line}: `{submodule}` may not import `{target}`"));
            }
        }
    }
    found
}

/// Returns the names that a path imports from a top-level module.
fn imported_names((_, rest): (String, Option<&[crate::layers::Token]>)) -> Vec<String> {
    let names = rest.map(heads).unwrap_or_default();
    names.into_iter().map(|(name, _)| name).collect()
}

#[test]
fn submodules_import_in_one_direction() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    for (parent, order) in SUBMODULES {
        let mod_file =
            fs::read_to_string(root.join(parent).join("mod.rs")).expect("a readable mod.rs");
        let reexports = reexports(&mod_file);
        let mut files = Vec::new();
        source_files(&root.join(parent), &mut files);
        let mut all = Vec::new();
        for file in files {
            let text = fs::read_to_string(&file).expect("a readable source file");
            let relative = file.strip_prefix(&root).expect("under the root");
            all.extend(violations(order, &reexports, relative, &text));
        }
        assert!(all.is_empty(), "\n{}\n", all.join("\n"));
    }
}

#[test]
fn an_import_against_the_order_is_detected() {
    let reexports = reexports("pub use high::{Top, Peak};\npub use low::Ground;");
    let is_violation = |file: &str, line: &str| {
        !violations(&["low", "high"], &reexports, Path::new(file), line).is_empty()
    };
    for (file, line) in [
        ("room/low.rs", "use crate::room::high::f;"),
        ("room/low.rs", "use super::high::f;"),
        ("room/low.rs", "use super::{Ground, high};"),
        ("room/low/deep.rs", "use super::super::high::f;"),
        ("room/low/deep.rs", "use crate::{other::g, room::{low, Peak}};"),
        ("room/low/mod.rs", "fn f() { crate::room::Top::new() }"),
        ("room/low.rs", "use super::unknown;"),
    ] {
        assert!(is_violation(file, line), "{file}: {line}");
    }
    for (file, line) in [
        ("room/high.rs", "use super::{Ground, low::f};"),
        ("room/high/deep.rs", "use super::other::f;"),
        ("room/high/deep.rs", "mod tests { use super::super::other; }"),
        ("room/low/mod.rs", "use crate::other::high;"),
        ("room/mod.rs", "pub use high::Top;"),
    ] {
        assert!(!is_violation(file, line), "{file}: {line}");
    }
}
