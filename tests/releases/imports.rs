//! Exact imports that release 0.3 began or finished. `etcd.db` is a later state of their source.

use crate::releases::expected::{assert_contents, assert_password};
use crate::releases::ports::address;
use crate::releases::site::{ROOT, UnpackedFixture};

const IMPORT: &str = "import --exact --from-etcd-snapshot etcd.db";

/// Starts a node that is not ready, because its import is unfinished.
fn open_unfinished(is_upgraded: bool) -> UnpackedFixture {
    let mut site = UnpackedFixture::unpack("98a12fe-importing");
    site.start_unready('a');
    if is_upgraded {
        site.run('a', "upgrade finish");
        site.kill_all();
        site.start_unready('a');
    }
    assert_eq!(site.run('a', "get followed")["count"], 1, "the step in the journal");
    let refused = site.attempt('a', ROOT, "put early value");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("import --abandon"), "{refused:?}");
    site
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn an_interrupted_import_is_finished_before_and_after_the_upgrade() {
    for is_upgraded in [false, true] {
        let site = open_unfinished(is_upgraded);
        assert_eq!(site.run('a', IMPORT)["imported"], 2, "only what is missing");
        site.node('a').wait_ready();
        assert_contents(&site, 'a');
        assert_password('a');
        site.run('a', "upgrade finish");
        site.run('a', "put own value");
    }
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn an_interrupted_import_is_abandoned_before_and_after_the_upgrade() {
    for is_upgraded in [false, true] {
        let site = open_unfinished(is_upgraded);
        site.run('a', "import --abandon");
        assert_eq!(site.run('a', "get ! --from-key")["count"], 0);
        site.run('a', "upgrade finish");
        site.run('a', "put own value");
    }
}

#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn a_finished_import_is_brought_up_to_date_before_and_after_the_upgrade() {
    for is_upgraded in [false, true] {
        let mut site = UnpackedFixture::unpack("98a12fe-imported");
        site.start("a");
        if is_upgraded {
            site.run('a', "upgrade finish");
        }
        assert_eq!(site.run('a', IMPORT)["imported"], 2, "only what is missing");
        assert_contents(&site, 'a');
    }
}

/// A restored cluster has the newest format from its start.
#[test]
#[ignore = "slow; run with cargo test -- --ignored"]
fn a_finished_import_is_brought_up_to_date_after_a_restore() {
    let mut site = UnpackedFixture::unpack("98a12fe-imported");
    let options = format!("--new-cluster --keep-revisions --initial-cluster e={}", address('e', 1));
    site.run('e', &format!("snapshot restore saved.snap --data-dir e --name e {options}"));
    site.configure('e', "");
    site.start("e");
    site.run('e', IMPORT);
    assert_contents(&site, 'e');
}
