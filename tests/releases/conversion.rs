//! The conversion of log format 2, when it is killed, runs out of space or finds corruption.

use std::process::Command;

use chainfire::wait::wait_for;

use crate::releases::expected::assert_contents;
use crate::releases::site::UnpackedFixture;
use crate::support::launch::{PROGRAM, after_shell};
use crate::support::lmdb::lose_newest_meta_page;

const KILLED: &str = "98a12fe-killed";
const DATABASE: &str = "a/log/data.mdb";

fn has_format(site: &UnpackedFixture, version: u32) -> bool {
    site.read("a/FORMAT").starts_with(format!("chainfire data format {version} ").as_bytes())
}

fn assert_converts(site: &mut UnpackedFixture) {
    site.start("a");
    assert_contents(site, 'a');
    assert!(has_format(site, 2));
    for name in ["data.mdb", "lock.mdb", "journal.0", "journal.1"] {
        assert!(!site.path("a/log").join(name).exists(), "{name}");
    }
}

/// Flips a bit in each occurrence of `text`.
fn flipped(mut file: Vec<u8>, text: &str) -> Vec<u8> {
    let windows = file.windows(text.len()).take(2 << 20).enumerate();
    let places: Vec<_> = windows.filter(|(_, it)| *it == text.as_bytes()).map(|it| it.0).collect();
    assert!(!places.is_empty(), "{text}");
    places.into_iter().for_each(|at| file[at + 2] ^= 1);
    file
}

#[cfg(debug_assertions)]
#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn a_kill_at_any_step_loses_nothing() {
    let mut site = UnpackedFixture::unpack(KILLED);
    let before = site.checksums("a/log");
    let building = ["create:2", "create:3", "control:3", "control:8", "copied"];
    for point in building.into_iter().chain(["before_conversion", "after_conversion"]) {
        let found = site.checksums("a/log");
        assert!(before.iter().all(|(path, it)| found.get(path) == Some(it)), "before {point}");
        site.spawn('a', Command::new(PROGRAM).env("CHAINFIRE_CRASH_POINT", format!("log.{point}")));
        site.node('a').line("crash point").expect("the node reaches the point");
        site.kill_all();
        assert_eq!(has_format(&site, 1), building.contains(&point), "{point}");
    }
    assert_converts(&mut site);
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn a_full_disk_changes_nothing() {
    let mut site = UnpackedFixture::unpack(KILLED);
    let before = site.checksums("a/log");
    let message = site.refusal(&mut after_shell("trap '' XFSZ; ulimit -f 64"));
    assert!(
        message.contains("cannot convert the log") && message.contains("no space"),
        "{message}"
    );
    assert_eq!(site.checksums("a/log"), before);
    assert!(has_format(&site, 1));
    assert_converts(&mut site);
    site.run('a', "upgrade finish");
    wait_for("the newest format", || has_format(&site, 3));
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn a_corrupt_database_is_reported_and_left_unchanged() {
    let mut site = UnpackedFixture::unpack(KILLED);
    let intact = site.read(DATABASE);
    for (contents, reason) in [
        (flipped(intact.clone(), "root"), "is corrupt: its checksum is"),
        (flipped(intact.clone(), "format"), "its format record"),
        (intact[..9_000].to_vec(), "is corrupt"),
        (vec![7; 100_000], "is not an LMDB meta page"),
        (vec![], "is missing"),
    ] {
        site.write(DATABASE, contents);
        let before = site.checksums("a/log");
        let message = site.refusal(&mut Command::new(PROGRAM));
        assert!(message.contains(reason), "{message}");
        assert_eq!(site.checksums("a/log"), before);
    }
    site.write(DATABASE, intact);
    assert_converts(&mut site);
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn journaled_writes_survive_the_loss_of_the_newest_meta_page() {
    for fixture in [KILLED, "98a12fe-stopped"] {
        let mut site = UnpackedFixture::unpack(fixture);
        lose_newest_meta_page(&site.path(DATABASE));
        assert_converts(&mut site);
    }
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn a_loss_in_the_journal_is_recorded_in_the_converted_log() {
    let mut site = UnpackedFixture::unpack(KILLED);
    site.write("a/log/journal.0", flipped(site.read("a/log/journal.0"), "journal-only"));
    for _start in 0..2 {
        let message = site.refusal(&mut Command::new(PROGRAM));
        assert!(message.contains("lost acknowledged entries"), "{message}");
    }
}
