//! `auth enable`, as releases 0.3, 0.6 and 0.7 recorded it, stays in force under `chainfire etcd`.

use serde_json::{Value, json};

use crate::releases::expected::{assert_contents, assert_password, post};
use crate::releases::ports::address;
use crate::releases::site::UnpackedFixture;

fn anonymous_read(name: char) -> Value {
    post(name, "kv/range", "", &json!({ "key": "aG90" }))
}

fn assert_closed(name: char) {
    let response = anonymous_read(name);
    assert_eq!(response["message"], "etcdserver: user name is empty", "{response}");
}

fn change_as_root(name: char, path: &str) {
    let login = post(name, "auth/authenticate", "", &json!({ "name": "root", "password": "root" }));
    let response = post(name, path, login["token"].as_str().unwrap_or_default(), &json!({}));
    assert!(response["header"].is_object(), "{response}");
}

/// Checks a running node before and after `upgrade finish` and a restart, then disables authentication.
fn assert_closed_until_disabled(site: &mut UnpackedFixture, name: char) {
    assert_closed(name);
    site.run(name, "upgrade finish");
    assert_closed(name);
    site.kill_all();
    site.start_as_etcd(name);
    assert_closed(name);
    assert_password(name);
    change_as_root(name, "auth/disable");
    assert_eq!(anonymous_read(name)["count"], "1");
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn auth_enable_outlasts_the_upgrade() {
    let mut site = UnpackedFixture::unpack("98a12fe-authenticated");
    site.start_as_etcd('a');
    assert_contents(&site, 'a');
    assert_closed_until_disabled(&mut site, 'a');
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn auth_enable_of_0_6_or_0_7_stays_in_force() {
    for fixture in ["d76740b-authenticated", "c52a0819-authenticated"] {
        let mut site = UnpackedFixture::unpack(fixture);
        site.start_as_etcd('a');
        assert_contents(&site, 'a');
        assert_closed_until_disabled(&mut site, 'a');
    }
}

#[test]
fn auth_enable_that_was_imported_outlasts_the_upgrade() {
    let mut site = UnpackedFixture::unpack("98a12fe-imported");
    site.start_as_etcd('a');
    assert_closed_until_disabled(&mut site, 'a');
}

#[test]
fn auth_disable_before_the_end_of_the_upgrade_outlasts_it() {
    let mut site = UnpackedFixture::unpack("98a12fe-authenticated");
    site.start_as_etcd('a');
    change_as_root('a', "auth/disable");
    site.run('a', "upgrade finish");
    assert_eq!(anonymous_read('a')["count"], "1");
    change_as_root('a', "auth/enable");
    assert_closed('a');
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn auth_enable_is_restored_from_a_snapshot_that_etcdctl_saved() {
    let mut site = UnpackedFixture::unpack("98a12fe-authenticated");
    let options = format!("--new-cluster --keep-revisions --initial-cluster e={}", address('e', 1));
    site.run('e', &format!("snapshot restore etcd.db --data-dir e --name e {options}"));
    site.start_as_etcd('e');
    assert_contents(&site, 'e');
    assert_closed_until_disabled(&mut site, 'e');
}
