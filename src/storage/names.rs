//! The names of what lies in a data directory.
//!
//! The directory must tell its own files from somebody else's, and remove them when a node leaves;
//! it does so by name, without knowing the modules that write them.

/// Held while a process uses the directory.
pub(crate) const LOCK: &str = "LOCK";
/// The version of everything in the directory.
pub(crate) const FORMAT: &str = "FORMAT";
/// Which node of which cluster the directory belongs to.
pub(crate) const IDENTITY: &str = "IDENTITY";
/// What each start claimed of the identity.
pub(crate) const CLAIM: &str = "CLAIM";
/// There until a node that joins is a member.
pub(crate) const JOINING: &str = "JOINING";
/// The initial cluster that the directory was restored with.
pub(crate) const RESTORED: &str = "RESTORED";
/// What the state's database looked like at the last orderly stop.
pub(crate) const STOPPED: &str = "STOPPED";
/// There while the state must not be trusted.
pub(crate) const DISTRUSTED: &str = "DISTRUSTED";
/// Where the other members were last reached.
pub(crate) const PEERS: &str = "PEERS";
/// Which scheduled backups the store descends from.
pub(crate) const BACKUPS: &str = "BACKUPS";
/// Holds a byte for each death by a fault.
pub(crate) const FAULT: &str = "FAULT";
/// Holds disk space back for when the disk is full.
pub(crate) const RESERVE: &str = "RESERVE";
/// etcd's name for its data. A regular file here, so that etcd refuses the directory.
pub(crate) const ETCD_MEMBER: &str = "member";
/// etcd's data after a takeover.
pub(crate) const ETCD_FENCED: &str = "member.etcd";
/// How far the takeover of etcd's data is.
pub(crate) const TAKEOVER: &str = "TAKEOVER";
/// The audit log.
pub(crate) const AUDIT: &str = "audit.log";
/// The audit log before the current one.
pub(crate) const AUDIT_BEFORE: &str = "audit.log.1";
/// The audit log of administrators' changes.
pub(crate) const ADMIN: &str = "audit-admin.log";
/// The audit log of administrators' changes before the current one.
pub(crate) const ADMIN_BEFORE: &str = "audit-admin.log.1";
/// The audit log of refusals.
pub(crate) const REFUSED: &str = "audit-refused.log";
/// The audit log of refusals before the current one.
pub(crate) const REFUSED_BEFORE: &str = "audit-refused.log.1";

/// The directory of the log.
pub(crate) const LOG: &str = "log";
/// The directory of the state's epochs.
pub(crate) const STATE: &str = "state";
/// The directory of finished snapshot files.
pub(crate) const SNAPSHOTS: &str = "snapshots";
/// The directory of snapshot files that are still arriving.
pub(crate) const INCOMING: &str = "incoming";

/// LMDB's name for the database file of an environment.
pub(crate) const DATABASE: &str = "data.mdb";
/// LMDB's name for the table of an environment's readers.
pub(crate) const READERS: &str = "lock.mdb";
