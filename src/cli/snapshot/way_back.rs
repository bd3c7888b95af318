//! The shell commands that put etcd back on the hosts of a cluster under `chainfire etcd`.
//!
//! They verify the file and restore it first, and delete nothing of the old member. They work
//! inside its directories, which may be the roots of volumes and may hold the operator's own files.

use futures_util::future::join_all;

use crate::auth::cluster_key::CLUSTER_KEY_FILE;
use crate::auth::credentials::ROOT_CREDENTIALS_FILE;
use crate::cli::failure::CommandError;
use crate::cli::global::GlobalOptions;
use crate::cli::print::shell::quoted_bytes;
use crate::clock;
use crate::storage::SnapshotFile;
use crate::storage::contents::read_node_registry;
use crate::storage::directory::REMOVED;
use crate::storage::names::{ETCD_FENCED, ETCD_MEMBER, JOINING, LOCK, RUNNING};
use crate::types::StoreRegistry;
use crate::types::conditions::Directories;

/// How many file names one line of the commands lists.
const NAMES_PER_LINE: usize = 7;

/// The members of the cluster that a snapshot comes from.
pub(super) struct WayBack {
    hosts: Vec<Host>,
    is_read_only: bool,
}

struct Host {
    name: String,
    peer_addr: String,
    peer_urls: Vec<String>,
    is_voter: bool,
    directories: Option<Directories>,
}

impl WayBack {
    /// Returns `None` unless every member has etcd's peer URLs.
    pub(super) fn of(snapshot: &SnapshotFile) -> Result<Option<Self>, CommandError> {
        let header = snapshot.header();
        let records = registry_of(snapshot)?.etcd;
        let hosts = header.membership.nodes.iter().map(|(id, node)| {
            Some(Host {
                name: node.name.clone(),
                peer_addr: node.peer_addr.clone(),
                peer_urls: records.urls.get(id).filter(|it| !it.peers.is_empty())?.peers.clone(),
                is_voter: header.membership.voter_sets.iter().any(|set| set.contains(id)),
                directories: None,
            })
        });
        let hosts = hosts.collect::<Option<Vec<_>>>().filter(|hosts| !hosts.is_empty());
        Ok(hosts.map(|mut hosts| {
            hosts.sort_by(|a, b| a.name.cmp(&b.name));
            Self { hosts, is_read_only: records.is_read_only }
        }))
    }

    /// Asks each member for its directories. Those of a member that does not respond stay unknown.
    pub(super) async fn ask_members(&mut self, global: &GlobalOptions) {
        let ask = async |host: &mut Host| {
            let client = global.at(vec![host.peer_addr.clone()]).one_shot_client().ok()?;
            let conditions = client.connect().await.ok()?.cluster().conditions().await.ok()?;
            host.directories = conditions.directories;
            Some(())
        };
        join_all(self.hosts.iter_mut().map(ask)).await;
    }

    /// Returns a shell function, and its call for each host. `token` and the `bump_flags` of
    /// etcdutl must need no quotes.
    pub(super) fn commands(
        &self,
        file: &str,
        sha256: &[u8; 32],
        token: &str,
        bump_flags: &str,
    ) -> String {
        let digest = super::file::hex(sha256);
        let file = word(file);
        let voters = self.hosts.iter().filter(|it| it.is_voter);
        let list =
            voters.flat_map(|it| it.peer_urls.iter().map(|url| format!("{}={url}", it.name)));
        let list = word(&Vec::from_iter(list).join(","));
        // `member` goes last, because it keeps etcd from starting an empty cluster.
        let others =
            [JOINING, RUNNING, CLUSTER_KEY_FILE, ROOT_CREDENTIALS_FILE, ETCD_FENCED, ETCD_MEMBER];
        let names = [&REMOVED[..], &others].concat();
        let names = Vec::from_iter(names.chunks(NAMES_PER_LINE).map(|line| line.join(" ")));
        let names = names.join(" \\\n        ");
        let warning = if self.is_read_only {
            ""
        } else {
            "# The cluster was not read-only, so this discards every later write. Stop Chainfire\n\
                 # on all hosts before you start etcd on any.\n"
        };
        let calls = String::from_iter(self.hosts.iter().map(Host::call));
        format!(
            r#"# To go back to etcd, on each host: copy {file} there, and stop the member. As the owner
# of its files, run this definition and that host's line. Then start etcd with its usual flags.
{warning}go_back() (
    token={token} data=${{3:?give the data directory}} wal=${{4-}}
    if [ -e "$data/$token/done" ]; then echo "already restored" >&2; exit 1; fi
    for it in "$data/{LOCK}" "$data/{ETCD_MEMBER}/snap/db"; do
        if [ -e "$it" ] && command -v flock >/dev/null && ! flock -n "$it" true; then
            echo "a member still runs on $data; stop it first" >&2; exit 1
        fi
    done
    digest=$({{ sha256sum 2>/dev/null || shasum -a 256; }} <{file}) || exit
    if [ "${{digest%% *}}" != {digest} ]; then
        echo {file} "is not the file that was saved with these commands; copy it again" >&2; exit 1
    fi
    for it in "$data" ${{wal:+"$wal"}}; do
        ls "$it" >/dev/null && mkdir -p "$it/$token/old" && rm -rf "$it/$token/new" || exit
    done
    etcdutl snapshot restore {file} --initial-cluster-token "$token"{bump_flags} \
        --initial-cluster {list} \
        --name "$1" --initial-advertise-peer-urls "$2" \
        --data-dir "$data/$token/new" ${{wal:+"--wal-dir=$wal/$token/new"}} || exit
    keep() {{ if [ -e "$2" ] || [ -L "$2" ]; then mv "$2" "$1/$token/old" || exit; fi; }}
    if [ "$wal" ]; then
        for it in "$wal"/*.wal "$wal"/log-*; do keep "$wal" "$it"; done
        mv "$wal/$token/new"/*.wal "$wal" || exit
    fi
    for it in {names}
    do keep "$data" "$data/$it"; done
    mv "$data/$token/new/member" "$data" && touch "$data/$token/done" && sync
)
{calls}"#
        )
    }
}

impl Host {
    fn call(&self) -> String {
        let name = word(&self.name);
        if !self.is_voter {
            return format!(
                "# {name} is a learner. Stop it, and add it again with an empty directory.\n"
            );
        }
        let directories = match &self.directories {
            Some(Directories { data, wal: None }) => word(data),
            Some(Directories { data, wal: Some(wal) }) => format!("{} {}", word(data), word(wal)),
            None => {
                r#""${DATA_DIR:?set it to --data-dir}" "${WAL_DIR?set it to --wal-dir, or empty}""#
                    .to_owned()
            }
        };
        format!("go_back {name} {} {directories}\n", word(&self.peer_urls.join(",")))
    }
}

/// Returns the flags with which etcd continues above every revision of Chainfire, each after a space.
/// A read-only cluster has made none since the snapshot, so its clients need not list again.
pub(super) fn bump_flags(snapshot: &SnapshotFile) -> Result<String, CommandError> {
    if registry_of(snapshot)?.etcd.is_read_only {
        return Ok(String::new());
    }
    let bump = super::bump::for_printed_command(snapshot.header().revision, clock::wall());
    Ok(format!(" --bump-revision {bump} --mark-compacted"))
}

fn registry_of(snapshot: &SnapshotFile) -> Result<StoreRegistry, CommandError> {
    let registry = read_node_registry(snapshot.bytes(), snapshot.header().cluster_id);
    let registry = registry.map_err(|error| CommandError::Snapshot(error.to_string()))?;
    Ok(registry.unwrap_or_default().1)
}

/// Quotes a text so that it stays on its line.
fn word(text: &str) -> String {
    quoted_bytes(text.as_bytes())
}
