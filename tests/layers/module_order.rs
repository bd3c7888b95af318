//! Within a room, folders and files import each other in one direction only.
//!
//! A room that keeps an order of its own lists its corridors here: the folders and files that lie
//! directly in it, each of which may import only those before it. What a room's `mod.rs` hands on
//! counts as the corridor that it comes from.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use crate::layers::source::{heads, outward_paths, source_files, tokens};

/// The corridors of each room that keeps an order, from the ground up.
const CORRIDORS: &[(&str, &[&str])] = &[(
    "storage",
    &[
        // What everything else is made of.
        "names",
        "budget",
        "field",
        "envelope",
        "error",
        "durable_file",
        "fatal",
        "hooks",
        "damage_report",
        "page_faults",
        "read_ahead",
        "writeback",
        // How records and pages lie, and LMDB itself.
        "layout",
        "pages",
        "environment",
        // What a data directory holds.
        "reserve",
        "directory",
        "snapshot",
        "fuzzing",
        "log",
        "state",
        // What uses the log and the state.
        "repair",
        "stopped",
        "newer",
        "migrate",
        "contents",
        "detached",
        "salvage",
        "sole_member",
        "archive",
    ],
)];

/// Imports against the direction. The code for old formats is kept in one folder, and the state
/// calls it for an old log entry, snapshot record or backlog.
const EXCEPTIONS: [(&str, &str); 3] = [
    ("storage/state/changes/apply.rs", "migrate"),
    ("storage/state/snapshots/fill.rs", "migrate"),
    ("storage/state/snapshots/load.rs", "migrate"),
];

/// What a room's `mod.rs` hands on: the name, and the corridor it comes from.
type HandedOn = BTreeMap<String, String>;

fn handed_on(mod_file: &str) -> HandedOn {
    let tokens = tokens(mod_file);
    let uses = (0..tokens.len()).filter(|at| tokens[*at].1 == "use");
    let mut found = HandedOn::new();
    for (corridor, names) in uses.flat_map(|at| heads(&tokens[at + 1..])) {
        for (name, _) in names.map(heads).unwrap_or_default() {
            found.insert(name, corridor.clone());
        }
    }
    found
}

/// What is wrong with a file of a room, whose path begins with the room's name.
fn objections(order: &[&str], handed_on: &HandedOn, relative: &Path, text: &str) -> Vec<String> {
    let module = relative.with_extension("");
    let mut modules: Vec<&str> = module.iter().filter_map(|part| part.to_str()).collect();
    modules.retain(|module| *module != "mod");
    let (Some(room), Some(corridor)) = (modules.first(), modules.get(1)) else { return Vec::new() };
    let place = |name: &str| order.iter().position(|corridor| *corridor == name);
    let tokens = tokens(text);
    let mut found = Vec::new();
    for path in outward_paths(&tokens, modules.len()) {
        let rest = &tokens[path.rest..];
        let names = match path.level {
            0 => heads(rest)
                .into_iter()
                .filter(|(first, _)| first == room)
                .flat_map(inside)
                .collect(),
            1 => heads(rest).into_iter().map(|(name, _)| name).collect(),
            _ => Vec::new(),
        };
        for name in names {
            let target = handed_on.get(&name).unwrap_or(&name);
            let is_allowed = match (place(corridor), place(target)) {
                (Some(from), Some(to)) => to <= from,
                _ => false,
            };
            let is_excepted =
                EXCEPTIONS.iter().any(|(file, to)| relative == Path::new(file) && to == target);
            if !is_allowed && !is_excepted {
                let (path, line) = (relative.display(), path.line);
                found.push(format!("{path}:{line}: `{corridor}` may not import `{target}`"));
            }
        }
    }
    found
}

/// The names that a path takes from a room.
fn inside((_, rest): (String, Option<&[crate::layers::Token]>)) -> Vec<String> {
    let names = rest.map(heads).unwrap_or_default();
    names.into_iter().map(|(name, _)| name).collect()
}

#[test]
fn corridors_import_in_one_direction() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    for (room, order) in CORRIDORS {
        let mod_file = fs::read_to_string(root.join(room).join("mod.rs")).expect("a room's file");
        let (handed_on, mut files) = (handed_on(&mod_file), Vec::new());
        source_files(&root.join(room), &mut files);
        let mut all = Vec::new();
        for file in files {
            let text = fs::read_to_string(&file).expect("a readable source file");
            let relative = file.strip_prefix(&root).expect("under the root");
            all.extend(objections(order, &handed_on, relative, &text));
        }
        assert!(all.is_empty(), "\n{}\n", all.join("\n"));
    }
}

#[test]
fn an_import_against_the_direction_is_found() {
    let handed_on = handed_on("pub use high::{Top, Peak};\npub use low::Ground;");
    let complains = |file: &str, line: &str| {
        !objections(&["low", "high"], &handed_on, Path::new(file), line).is_empty()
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
        assert!(complains(file, line), "{file}: {line}");
    }
    for (file, line) in [
        ("room/high.rs", "use super::{Ground, low::f};"),
        ("room/high/deep.rs", "use super::other::f;"),
        ("room/high/deep.rs", "mod tests { use super::super::other; }"),
        ("room/low/mod.rs", "use crate::other::high;"),
        ("room/mod.rs", "pub use high::Top;"),
    ] {
        assert!(!complains(file, line), "{file}: {line}");
    }
}
