//! Advice that names flags or commands, which differ between `chainfire` and `chainfire etcd`.
//!
//! A message includes an [`Advice`], which is displayed in the dialect of the process. Text that is
//! replicated must not include one, because the members of a cluster may have different dialects.
//! A command that gives advice about a member uses the dialect of that member.

use std::fmt;
use std::sync::OnceLock;

static OF_PROCESS: OnceLock<Dialect> = OnceLock::new();

#[cfg(test)]
thread_local! {
    /// Unit tests share a process.
    static OF_THREAD: std::cell::Cell<Option<Dialect>> = const { std::cell::Cell::new(None) };
}

/// The flags and tools that the reader of a message uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Dialect {
    Chainfire,
    Etcd,
}

/// A part of a message that depends on the dialect.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Advice {
    /// The flag that lists the members to join.
    ContactsFlag,
    /// What that flag lists.
    ContactAddresses,
    /// The flag that makes a node join.
    JoinFlag,
    /// How to start an empty node as a new member.
    StartJoining,
    /// What to do if the initial members do not respond.
    CorrectInitialCluster,
    /// The command that removes a member, with its node ID if that is known.
    RemoveMember(Option<u64>),
    /// The command that adds a user.
    AddUser,
    EnableTls,
    DisableTls,
    /// Where the CA of the other end is configured.
    CaFlag,
    /// Where the certificate for outgoing connections is configured.
    CertificateFlags,
    /// The settings with which a running etcd is read: its address, user, CA and client certificate.
    SourceAddress,
    SourceUser,
    SourceCa,
    SourceCertificate,
    /// The command that cancels the join of a node.
    CancelJoin(u64),
    /// The command that compacts the history at a revision.
    Compact(u64),
    /// The command that changes the address of a member.
    UpdateMember,
    /// How to renew a certificate.
    RenewCertificate,
    /// The setting that enables continuous backup.
    ArchiveSetting,
    /// The flags with which a new cluster takes the cluster key in `FILE`.
    BootstrapWithKey,
    /// How to show a member a copy of its cluster key.
    NameKeyCopy,
    /// The command that defragments a member.
    Defragment,
    /// A setting, by its key in the configuration file.
    Setting(&'static str),
    /// The setting that enables automatic compaction.
    CompactionSetting,
    /// The setting that limits the size of the state.
    QuotaSetting,
    /// The setting for the size of the state's memory map.
    MapSetting,
    /// What sets the address at which the `chainfire` command reaches a member.
    ClientAddress,
    /// What to do about a member that advertises an unroutable address.
    AdvertiseAddresses,
}

impl Dialect {
    /// Makes this the dialect of the process. Only the first call counts.
    pub fn adopt(self) {
        OF_PROCESS.get_or_init(|| self);
    }

    #[cfg(test)]
    pub fn adopt_in_this_thread(self) {
        OF_THREAD.set(Some(self));
    }

    /// Returns the dialect of the process.
    pub(crate) fn current() -> Self {
        #[cfg(test)]
        if let Some(dialect) = OF_THREAD.get() {
            return dialect;
        }
        *OF_PROCESS.get().unwrap_or(&Self::Chainfire)
    }
}

impl Advice {
    /// Returns the words for a reader of `dialect`.
    pub(crate) fn wording(self, dialect: Dialect) -> String {
        let (ours, etcds): (&str, &str) = match self {
            Self::ContactsFlag => ("--join", "--initial-cluster"),
            Self::ContactAddresses => ("client addresses", "peer URLs"),
            Self::JoinFlag => {
                ("--join", "--initial-cluster-state=existing, after 'etcdctl member add'")
            }
            Self::StartJoining => (
                "start it with --join",
                "run 'etcdctl member add', then start it with --initial-cluster-state=existing",
            ),
            Self::CorrectInitialCluster => (
                "or correct --initial-cluster",
                "correct --initial-cluster and its token, or join with \
                 --initial-cluster-state=existing",
            ),
            Self::RemoveMember(None) => ("'chainfire member remove'", "'etcdctl member remove'"),
            // A node ID need not be etcd's member ID.
            Self::RemoveMember(Some(node)) => {
                (&format!("'chainfire member remove {node}'"), "'etcdctl member remove'")
            }
            Self::CancelJoin(node) => {
                (&format!("'chainfire member cancel {node}'"), "'etcdctl member remove'")
            }
            Self::AddUser => ("'chainfire user add'", "'etcdctl user add'"),
            Self::EnableTls => ("see the section [tls]", "use https URLs"),
            Self::DisableTls => ("leave --tls-ca out", "give that member an http URL"),
            Self::CaFlag => {
                ("--tls-ca, for a node 'ca'", "--trusted-ca-file or --peer-trusted-ca-file")
            }
            Self::CertificateFlags => {
                ("--tls-cert FILE and --tls-key FILE", "--peer-cert-file and --peer-key-file")
            }
            Self::SourceAddress => ("--from-etcd", "--data-dir or --advertise-client-urls"),
            Self::SourceUser => ("--etcd-user", "ETCDCTL_USER"),
            Self::SourceCa => ("--etcd-ca FILE", "ETCDCTL_CACERT"),
            Self::SourceCertificate => {
                ("--etcd-cert and --etcd-key", "ETCDCTL_CERT and ETCDCTL_KEY")
            }
            Self::Compact(revision) => (
                &format!("'chainfire compact {revision}'"),
                &format!("'etcdctl compact {revision}'"),
            ),
            Self::UpdateMember => ("'chainfire member update'", "'etcdctl member update'"),
            Self::RenewCertificate => {
                ("renew it", "renew it, under kubeadm with 'kubeadm certs renew all'")
            }
            Self::ArchiveSetting => ("backup.archive", "--archive"),
            Self::BootstrapWithKey => {
                ("--cluster-key FILE and --initial-cluster", "--cluster-key FILE")
            }
            Self::NameKeyCopy => (
                "restart the member with --cluster-key COPY",
                "put the copy beside --peer-key-file, or restart the member with --cluster-key COPY",
            ),
            Self::Defragment => ("'chainfire defragment'", "'etcdctl defrag'"),
            Self::CompactionSetting => ("history.compact", "--auto-compaction-retention"),
            Self::Setting(key) => (key, &setting_under_etcd(key)),
            Self::QuotaSetting => return Self::Setting("storage.quota_bytes").wording(dialect),
            Self::MapSetting => return Self::Setting("storage.state_map_bytes").wording(dialect),
            Self::ClientAddress => ("--advertise-client", "peer URL"),
            Self::AdvertiseAddresses => (
                "start it with --advertise-peer and --advertise-client",
                "give it a routable peer URL with 'etcdctl member update'",
            ),
        };
        match dialect {
            Dialect::Chainfire => ours.to_owned(),
            Dialect::Etcd => etcds.to_owned(),
        }
    }
}

/// Returns the flag of etcd that changes a setting, or else where `chainfire etcd` reads it.
fn setting_under_etcd(key: &str) -> String {
    let flag = match key {
        "storage.quota_bytes" => "--quota-backend-bytes",
        "etcd_api.request_bytes_max" => "--max-request-bytes",
        "etcd_api.txn_operations_max" => "--max-txn-ops",
        _ => return format!("{key} in --chainfire-config"),
    };
    flag.to_owned()
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.wording(Dialect::current()))
    }
}
