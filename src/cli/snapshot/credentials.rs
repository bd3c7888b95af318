//! Gives the operator root's credentials for a restored cluster.

use std::path::Path;

use crate::auth::cluster_key::CLUSTER_KEY_FILE;
use crate::auth::credentials::ROOT_CREDENTIALS_FILE;
use crate::auth::{ClusterKey, Credentials, stored_secrets};
use crate::cli::failure::CommandError;
use crate::cli::print::shell::quoted;
use crate::storage::SnapshotFile;
use crate::storage::contents::access_tables;
use crate::types::AccessTables;
use crate::types::access::ROOT;

/// Writes a key that `chainfire etcd` generated, and root's credentials, where it keeps them.
/// Otherwise it would generate another key, and the operator's copy could not decrypt the next
/// backups. Returns advice for the operator.
///
/// Any other key is kept apart from the data, so nothing is written for it.
pub(super) fn provide(
    file: &SnapshotFile,
    key: &ClusterKey,
    key_path: &Path,
    data_dir: &Path,
) -> Result<String, CommandError> {
    if key.is_shared() {
        key.create(&data_dir.join(CLUSTER_KEY_FILE))?;
        if let Some(credentials) = of_root(&access_tables(file)?, key) {
            let path = data_dir.join(ROOT_CREDENTIALS_FILE);
            credentials.create(&path)?;
            return Ok(format!("root's credentials are in {}", path.display()));
        }
    }
    Ok(format!(
        "access keys are those of the restored point; if you have none of root's, start the \
         cluster and run: chainfire key recover-root --cluster-key {} --out FILE",
        quoted(&key_path.display().to_string())
    ))
}

/// Returns an unrestricted access key of root. The one that the cluster key derives is valid only
/// until either of the two is rotated.
fn of_root(tables: &AccessTables, key: &ClusterKey) -> Option<Credentials> {
    if !tables.is_bootstrapped() {
        return Some(key.root_credentials());
    }
    tables.keys_of(ROOT).filter(|it| it.active && it.limits.is_none()).find_map(|stored| {
        Some(Credentials {
            access_key_id: stored.id.clone(),
            secret_access_key: stored_secrets::access_key_secret(key, stored)?,
            cluster_name: key.cluster_name.clone(),
        })
    })
}
