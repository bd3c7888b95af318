//! The cluster key and root credentials that the tests share.
//!
//! They are deterministic, so that concurrent test processes agree on the contents of the files.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use chainfire::auth::cluster_key::CLUSTER_KEY_FILE;
use chainfire::auth::credentials::ROOT_CREDENTIALS_FILE;
use chainfire::auth::{ClusterKey, Credentials, KeyFileError};
use rand::SeedableRng as _;
use rand::rngs::StdRng;

/// The seed from which the keys are generated.
const SEED: u64 = 0xC4A1;

static FILES: LazyLock<(PathBuf, PathBuf)> = LazyLock::new(|| {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("cluster-keys");
    std::fs::create_dir_all(&directory).expect("a writable directory");
    let files = (directory.join(CLUSTER_KEY_FILE), directory.join(ROOT_CREDENTIALS_FILE));
    let key = ClusterKey::generate("scenarios", &mut StdRng::seed_from_u64(SEED));
    for created in [key.create(&files.0), key.root_credentials().create(&files.1)] {
        match created {
            // Another test process may have created the file first.
            Ok(()) | Err(KeyFileError::Exists { .. }) => {}
            Err(error) => panic!("{error}"),
        }
    }
    files
});

/// The cluster key file that nodes use by default.
pub fn cluster_key_file() -> &'static Path {
    &FILES.0
}

/// The credentials file of the root user.
pub fn root_credentials_file() -> &'static Path {
    &FILES.1
}

/// The credentials of the root user.
pub fn root_credentials() -> Credentials {
    Credentials::load(root_credentials_file()).expect("the harness created the file")
}
