//! Commands that read an old snapshot file or a stopped node's directory.

use chainfire::wait::wait_for;

use crate::releases::expected::{assert_contents, assert_password};
use crate::releases::ports::address;
use crate::releases::site::UnpackedFixture;

/// The commits of the releases, oldest first.
const RELEASES: [&str; 7] =
    ["8844516", "9167f3d", "98a12fe", "9422d78", "07de2a6", "d76740b", "c52a0819"];

fn stopped(commit: &str) -> UnpackedFixture {
    UnpackedFixture::unpack(&format!("{commit}-stopped"))
}

fn restore_and_compare(site: &mut UnpackedFixture, file: &str) {
    assert_eq!(site.run('e', &format!("snapshot status {file}"))["digest_ok"], true);
    site.run('e', &format!("snapshot rehearse {file}"));
    restore(site, file);
    assert_contents(site, 'e');
}

/// Restores a file or an archive as node `e`, and starts it.
fn restore(site: &mut UnpackedFixture, file: &str) {
    let options = format!("--new-cluster --keep-revisions --initial-cluster e={}", address('e', 1));
    site.run('e', &format!("snapshot restore {file} --data-dir e --name e {options}"));
    site.configure('e', "");
    site.start("e");
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn a_snapshot_of_each_release_is_restored() {
    for commit in RELEASES {
        restore_and_compare(&mut stopped(commit), "saved.snap");
    }
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn a_snapshot_of_0_5_or_later_is_restored_with_a_key_that_has_been_retired_since() {
    for fixture in ["07de2a6-maintained", "d76740b-maintained", "c52a0819-maintained"] {
        let mut site = UnpackedFixture::unpack(fixture);
        restore_and_compare(&mut site, "saved.snap");
        assert_password('e');
    }
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn a_sealed_backup_of_each_release_that_has_them_is_restored() {
    for commit in &RELEASES[1..] {
        let mut site = stopped(commit);
        site.run(
            'e',
            "snapshot unseal backup.sealed open.snap --cluster-key keys/cluster-key.toml",
        );
        restore_and_compare(&mut site, "open.snap");
        assert_password('e');
    }
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn a_snapshot_in_etcds_format_of_each_release_that_has_them_is_restored() {
    for commit in &RELEASES[2..] {
        let mut site = stopped(commit);
        restore_and_compare(&mut site, "etcd.db");
        assert_password('e');
    }
}

fn restore_and_continue_archive(fixture: &str) {
    let mut site = UnpackedFixture::unpack(fixture);
    let url = format!("file://{}", site.path("archive").display());
    let archive = format!("{url} --cluster-key keys/cluster-key.toml");
    restore(&mut site, &archive);
    assert_contents(&site, 'e');
    site.kill_all();
    std::fs::remove_dir_all(site.path("e")).expect("removed");

    site.configure('a', &format!("backup.archive = '{url}'"));
    site.start("a");
    site.run('a', "put upgrade/before 1");
    site.run('a', "upgrade finish");
    let last = format!("\"revision\":{},", site.run('a', "put upgrade/after 2")["revision"]);
    let listed = || site.run('a', &format!("snapshot list {url}")).to_string();
    wait_for("the upload", || listed().contains(&last).then_some(()));
    restore(&mut site, &archive);
    let [old, new] = ['a', 'e'].map(|name| site.run(name, "get ! --from-key")["kvs"].take());
    assert_eq!(old, new);
    assert_eq!(std::fs::read_dir(site.path("archive")).expect("listed").count(), 1);
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn an_archive_of_0_4_is_restored_and_continued_across_the_upgrade() {
    restore_and_continue_archive("9422d78-archived");
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn an_archive_of_0_5_is_restored_and_continued() {
    restore_and_continue_archive("07de2a6-archived");
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn an_archive_of_0_6_is_restored_and_continued() {
    restore_and_continue_archive("d76740b-archived");
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn an_archive_of_0_7_is_restored_and_continued() {
    restore_and_continue_archive("c52a0819-archived");
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn a_forked_archive_of_0_6_or_0_7_is_restored_before_and_after_the_fork() {
    restore_around_fork("d76740b-forked");
    restore_around_fork("c52a0819-forked");
}

/// Revision 2 precedes the fork, so only the parent directory has it.
fn restore_around_fork(fixture: &str) {
    let mut site = UnpackedFixture::unpack(fixture);
    let directories = std::fs::read_dir(site.path("archive")).expect("listed").flatten();
    let fork = directories.map(|entry| entry.path()).find(|path| path.join("parent").exists());
    let fork = fork.expect("a directory with a parent");
    let archive = format!("file://{} --cluster-key keys/cluster-key.toml", fork.display());
    restore(&mut site, &archive);
    assert_contents(&site, 'e');
    site.kill_all();
    std::fs::remove_dir_all(site.path("e")).expect("removed");

    restore(&mut site, &format!("{archive} --to-revision 2"));
    // The value is "shared" in base64.
    assert_eq!(site.run('e', "get branch")["kvs"][0]["value"], "c2hhcmVk");
}

#[test]
fn a_time_among_the_writes_of_0_4_is_refused_with_the_revisions_around_it() {
    let site = UnpackedFixture::unpack("9422d78-archived");
    let url = format!("file://{}", site.path("archive").display());
    let end = site.run('a', &format!("snapshot list {url}"))["ranges"][0]["to"].take();
    let since_1970 = std::time::Duration::from_millis(end["time_ms"].as_u64().expect("a time") - 1);
    let time = humantime::format_rfc3339_millis(std::time::UNIX_EPOCH + since_1970);
    let line =
        format!("snapshot status {url} --cluster-key keys/cluster-key.toml --to-time {time}");
    let output = site.attempt('a', "none", &line);
    let error = String::from_utf8_lossy(&output.stderr);
    let expected = format!("and revision {}, and writes from before", end["revision"]);
    assert!(!output.status.success() && error.contains(&expected), "{error}");
}

/// The time is inside an object of the archive, and the revision is the one that release 0.5 selects.
#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn a_time_among_the_writes_of_0_5_selects_the_write_before_it() {
    let site = UnpackedFixture::unpack("07de2a6-archived");
    let url = format!("file://{}", site.path("archive").display());
    let options = "--cluster-key keys/cluster-key.toml --to-time 2027-01-03T14:04:21Z";
    assert_eq!(site.run('a', &format!("snapshot status {url} {options}"))["revision"], 22);
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn saving_from_an_old_directory_leaves_it_unchanged() {
    for commit in RELEASES {
        let mut site = UnpackedFixture::unpack(&format!("{commit}-killed"));
        let before = site.checksums("a");
        site.run('e', "snapshot save salvaged.snap --from-data-dir a");
        assert_eq!(site.checksums("a"), before);
        restore_and_compare(&mut site, "salvaged.snap");
    }
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn nodes_join_a_migrated_one_from_an_old_copy_an_old_snapshot_and_nothing() {
    let mut site = UnpackedFixture::unpack("8844516-stopped");
    let copy =
        std::process::Command::new("cp").args(["-R", "a", "b"]).current_dir(site.path("")).status();
    assert!(copy.expect("cp").success());
    site.run('b', "snapshot detach b --name b");
    site.run('c', "snapshot restore saved.snap --data-dir c --name c");
    site.start("a");
    for name in ['b', 'c', 'd'] {
        site.configure(name, &format!("join = ['{}']", address('a', 0)));
        site.start(&name.to_string());
        assert_contents(&site, name);
    }
}
