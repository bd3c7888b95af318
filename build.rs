//! Generates the expression from which `src/main.rs` gets the Git commit of this source.
//!
//! Whenever this script runs again, Cargo recompiles the library and all tests. So it must not watch
//! anything that a commit changes. For a checkout it only names the reflog, which the binary target
//! includes and evaluates at compile time: a new commit then recompiles that target alone.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    let directory = |name| PathBuf::from(env::var_os(name).expect("Cargo sets it"));
    let root = directory("CARGO_MANIFEST_DIR");
    let expression = packaged(&root).or_else(|| checked_out(&root));
    fs::write(directory("OUT_DIR").join("commit.rs"), expression.as_deref().unwrap_or("None"))
}

/// Reads the commit that `cargo package` recorded.
fn packaged(root: &Path) -> Option<String> {
    let json = fs::read_to_string(root.join(".cargo_vcs_info.json")).ok()?;
    let hash = json.split_once("\"sha1\"")?.1.split('"').nth(1)?;
    Some(format!("Commit::from_hash({hash:?}.as_bytes())"))
}

/// Finds the commit of a checkout at `root` itself. A repository in a parent directory belongs to
/// another project.
fn checked_out(root: &Path) -> Option<String> {
    // In a linked worktree or a submodule, `.git` is a file that names the directory.
    let git = match fs::read_to_string(root.join(".git")) {
        Ok(link) => root.join(link.strip_prefix("gitdir:")?.trim()),
        Err(_) => root.join(".git"),
    };
    let reflog = Some(git.join("logs/HEAD")).filter(|path| path.is_file())?;
    // Watch one file that Git does not modify, so that this script runs again if the repository is
    // removed.
    let files = ["commondir", "description", "config"].map(|name| git.join(name));
    println!("cargo::rerun-if-changed={}", files.iter().find(|path| path.is_file())?.to_str()?);
    Some(format!("Commit::from_reflog(include_bytes!({:?}))", reflog.to_str()?))
}
