//! Commands that read an old snapshot file or a stopped node's directory.

use chainfire::wait::wait_for;

use crate::releases::expected::{assert_contents, assert_password};
use crate::releases::ports::address;
use crate::releases::site::UnpackedFixture;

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
fn a_snapshot_of_each_release_is_restored() {
    for fixture in ["8844516-stopped", "9167f3d-stopped", "98a12fe-stopped", "9422d78-stopped"] {
        restore_and_compare(&mut UnpackedFixture::unpack(fixture), "saved.snap");
    }
}

#[test]
fn a_sealed_backup_of_each_release_that_has_them_is_restored() {
    for fixture in ["9167f3d-stopped", "98a12fe-stopped", "9422d78-stopped"] {
        let mut site = UnpackedFixture::unpack(fixture);
        site.run(
            'e',
            "snapshot unseal backup.sealed open.snap --cluster-key keys/cluster-key.toml",
        );
        restore_and_compare(&mut site, "open.snap");
        assert_password('e');
    }
}

#[test]
fn a_snapshot_of_0_3_and_0_4_in_etcds_format_is_restored() {
    for fixture in ["98a12fe-stopped", "9422d78-stopped"] {
        let mut site = UnpackedFixture::unpack(fixture);
        restore_and_compare(&mut site, "etcd.db");
        assert_password('e');
    }
}

#[test]
fn an_archive_of_0_4_is_restored_and_continued_across_the_upgrade() {
    let mut site = UnpackedFixture::unpack("9422d78-archived");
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
fn a_time_among_the_writes_of_0_4_is_refused_with_the_revisions_around_it() {
    let site = UnpackedFixture::unpack("9422d78-archived");
    let url = format!("file://{}", site.path("archive").display());
    let end = site.run('a', &format!("snapshot list {url}"))["ranges"][0]["to"].take();
    let since_1970 = std::time::Duration::from_millis(end["time_ms"].as_u64().expect("a time") - 1);
    let time = humantime::format_rfc3339_millis(std::time::UNIX_EPOCH + since_1970);
    let line =
        format!("snapshot status {url} --cluster-key keys/cluster-key.toml --to-time {time}");
    let output = site.attempt('a', "none", &line);
    let (error, expected) = (
        String::from_utf8_lossy(&output.stderr),
        format!("and revision {}, and writes from before", end["revision"]),
    );
    assert!(!output.status.success() && error.contains(&expected), "{error}");
}

#[test]
fn saving_from_an_old_directory_leaves_it_unchanged() {
    for fixture in ["8844516-killed", "9167f3d-killed", "98a12fe-killed", "9422d78-killed"] {
        let mut site = UnpackedFixture::unpack(fixture);
        let before = site.checksums("a");
        site.run('e', "snapshot save salvaged.snap --from-data-dir a");
        assert_eq!(site.checksums("a"), before);
        restore_and_compare(&mut site, "salvaged.snap");
    }
}

#[test]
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
