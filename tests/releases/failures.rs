//! A migration that is killed, runs out of space or finds corruption.

use std::process::Command;

use crate::releases::expected::assert_contents;
use crate::releases::site::UnpackedFixture;
use crate::support::launch::{PROGRAM, after_shell};

#[cfg(debug_assertions)]
fn kill_at(site: &mut UnpackedFixture, point: &str) {
    println!("killing at {point}");
    site.spawn('a', Command::new(PROGRAM).env("CHAINFIRE_CRASH_POINT", format!("migrate.{point}")));
    site.node('a').line("crash point").expect("the node reaches the point");
    site.kill_all();
}

#[cfg(debug_assertions)]
#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn a_kill_before_the_commit_leaves_the_old_files_unchanged() {
    let mut site = UnpackedFixture::unpack("8844516-killed");
    let before = site.checksums("a");
    let tables = (1..=6).map(|table| format!("table_copied:{table}"));
    for point in tables.chain(["log_built".into(), "verified".into()]) {
        kill_at(&mut site, &point);
        let mut after = site.checksums("a");
        after.retain(|path, _| !path.parent().is_some_and(|it| it.ends_with("migration")));
        assert_eq!(after, before);
    }
    site.start("a");
    assert_contents(&site, 'a');
}

#[cfg(debug_assertions)]
#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn a_migration_that_is_killed_after_the_commit_is_completed() {
    let files = (1..=6).map(|file| format!("file_moved:{file}"));
    for point in files.chain(["before_cleanup".into()]) {
        let mut site = UnpackedFixture::unpack("8844516-killed");
        kill_at(&mut site, &point);
        kill_at(&mut site, "file_moved");
        site.start("a");
        assert_contents(&site, 'a');
        assert!(!site.path("a/log/migration").exists() && !site.path("a/state/migration").exists());
    }
}

fn assert_fails_unchanged(site: &mut UnpackedFixture, program: &mut Command, reason: &str) {
    let before = site.checksums("a");
    let message = site.refusal(program);
    assert!(message.contains("cannot migrate") && message.contains(reason), "{message}");
    assert_eq!(site.checksums("a"), before);
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn a_full_disk_changes_nothing() {
    let mut site = UnpackedFixture::unpack("8844516-killed");
    let mut limited = after_shell("trap '' XFSZ; ulimit -f 64");
    assert_fails_unchanged(&mut site, &mut limited, "no space left");
    site.start("a");
    assert_contents(&site, 'a');
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn damage_is_reported_and_changes_nothing() {
    let mut site = UnpackedFixture::unpack("8844516-killed");
    for (file, text) in [
        ("a/log/journal.0", "hot"),
        ("a/log/data.mdb", "journal"),
        ("a/log/data.mdb", "format"),
        ("a/state/1/data.mdb", "root"),
        ("a/state/1/data.mdb", "flushedyes"),
        ("a/state/1/data.mdb", "state"),
        ("a/state/1/data.mdb", "access"),
    ] {
        println!("damaging {text} in {file}");
        let intact = site.read(file);
        let mut damaged = intact.clone();
        let windows = intact.windows(text.len()).enumerate();
        windows.filter(|(_, it)| *it == text.as_bytes()).for_each(|(at, _)| damaged[at + 2] ^= 1);
        assert!(damaged != intact);
        for contents in [&damaged, &intact[..9_000]] {
            site.write(file, contents);
            assert_fails_unchanged(&mut site, &mut Command::new(PROGRAM), "keep this directory");
        }
        site.write(file, intact);
    }
    site.start("a");
    assert_contents(&site, 'a');
}
