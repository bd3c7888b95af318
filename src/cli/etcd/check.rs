//! `--check`: a dry run of the takeover. It converts the data in a temporary directory.

use std::path::Path;
use std::time::Duration;

use bytesize::ByteSize;

use crate::auth::ClusterKey;
use crate::cli::failure::CommandError;
use crate::cli::terminal::Terminal;
use crate::cli::transfer::etcd::download_from;
use crate::config::NodeConfig;
use crate::etcd::database::convert::{ConvertError, Converted, EtcdData};
use crate::etcd::database::read::{Backend, MemberDirectory, Wal};
use crate::node::takeover::source;
use crate::storage::directory::holds_data;
use crate::storage::directory::takeover::{check_names, has_etcd_data};
use crate::storage::environment::disk_space;
use crate::{clock, entropy};

/// The part of the pause that does not depend on the size: starting, electing and reconnecting.
const FIXED_PAUSE: Duration = Duration::from_millis(1_500);

/// The assumed transfer rate of the snapshot to the second member, in bytes per second.
const TRANSFER_RATE: f64 = 100e6;

pub(super) fn run(config: &NodeConfig, notes: &[String]) -> Result<(), CommandError> {
    let (terminal, data_dir) = (&mut Terminal::standard(), &config.data_dir);
    notes.iter().for_each(|note| terminal.warn(note));
    if holds_data(data_dir) {
        return Err(CommandError::Usage(format!(
            "{} already holds Chainfire's data",
            data_dir.display()
        )));
    }
    check_names(data_dir)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (member, scratch, _entered) =
        (data_dir.join("member"), tempfile::tempdir()?, runtime.enter());
    let key = ClusterKey::generate_shared(&mut entropy::source());
    let mut members = Vec::new();
    let mut convert = |data: &EtcdData<'_>| {
        members.clone_from(&data.members);
        source::convert(config, data, scratch.path(), &key, &|_| true)
    };
    let mut started = clock::monotonic();
    let converted = if has_etcd_data(data_dir) && !MemberDirectory::is_in_use(&member) {
        terminal.line(format!("source      {}", member.display()))?;
        source::open(config, &member).and_then(|mut etcd| {
            if config.etcd_mode.as_ref().is_some_and(|mode| mode.forces_new_cluster) {
                etcd.remove_other_members();
            }
            convert(&source::source_of(&etcd))
        })
    } else {
        if !has_etcd_data(data_dir) {
            terminal.warn(&format!("{} holds no etcd data", data_dir.display()));
        }
        let url = config.etcd_mode.iter().flat_map(|mode| mode.client_urls.first()).next();
        let url = url.map_or("http://localhost:2379", String::as_str);
        terminal.line(format!("source      a snapshot from {url}"))?;
        terminal.flush()?;
        let database = runtime
            .block_on(download_from(url.to_owned(), config.tls.http.as_ref()))
            .map_err(reword)?;
        started = clock::monotonic();
        Backend::read(&database).map_err(ConvertError::from).and_then(|backend| {
            source::check_trust(config, backend.members.len())?;
            let members = backend.members.values().cloned().collect();
            convert(&EtcdData {
                database: &database,
                path: Path::new(url),
                backend: &backend,
                wal: &Wal::default(),
                members,
            })
        })
    };
    let problems = match converted {
        Ok(converted) => describe(config, &converted, started.elapsed(), terminal)?,
        Err(ConvertError::Unfit(problems)) => problems,
        Err(error) => vec![error.to_string()],
    };
    let warnings = runtime.block_on(super::quorum::warnings(&members, &config.name));
    conclude(&warnings, &problems, terminal)
}

/// Prints the findings, and fails if there is a problem.
fn conclude(
    warnings: &[String],
    problems: &[String],
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    warnings.iter().try_for_each(|warning| terminal.line(format!("warning     {warning}")))?;
    problems.iter().try_for_each(|problem| terminal.line(format!("problem     {problem}")))?;
    if problems.is_empty() {
        terminal.line("result      this member can be taken over; nothing was changed")?;
    }
    terminal.flush()?;
    problems.first().map_or(Ok(()), |_| {
        Err(CommandError::Etcd("this member cannot be taken over; nothing was changed".to_owned()))
    })
}

/// Prints the figures, and returns the problems with the data directory's disk.
fn describe(
    config: &NodeConfig,
    converted: &Converted,
    elapsed: Duration,
    terminal: &mut Terminal,
) -> Result<Vec<String>, CommandError> {
    let Converted { revision, versions, state_bytes, peers, .. } = converted;
    let transfer = Duration::from_secs_f64(if peers.len() > 1 {
        *state_bytes as f64 / TRANSFER_RATE
    } else {
        0.0
    });
    terminal.line(format!("members     {}", peers.len()))?;
    terminal.line(format!("revision    {revision}, with {versions} stored versions"))?;
    terminal.line(format!(
        "pause       about {:.0} s, plus the restart of the process",
        (FIXED_PAUSE + elapsed + transfer).as_secs_f64().ceil()
    ))?;
    terminal.line(format!(
        "space       {} in addition to etcd's files, plus the log",
        ByteSize(*state_bytes)
    ))?;
    let Ok(disk) = disk_space(&config.data_dir) else { return Ok(Vec::new()) };
    let limit = source::limit_on(config, disk.total_bytes, disk.free_bytes);
    terminal.line(format!(
        "limit       {}, by the quota and {} of free space",
        ByteSize(limit),
        ByteSize(disk.free_bytes)
    ))?;
    Ok(Vec::from_iter(
        (*state_bytes >= limit).then(|| {
            format!("the disk of {} has too little free space", config.data_dir.display())
        }),
    ))
}

/// Replaces the importer's flags in its advice by their equivalents for `chainfire etcd`.
fn reword(error: CommandError) -> CommandError {
    let names = [
        ("--from-etcd", "--data-dir or --advertise-client-urls"),
        ("--etcd-user", "ETCDCTL_USER"),
        ("--etcd-cert", "ETCDCTL_CERT"),
        ("--etcd-key", "ETCDCTL_KEY"),
        ("--etcd-ca FILE", "ETCDCTL_CACERT"),
    ];
    CommandError::Refused(
        names.iter().fold(error.line(), |text, (flag, name)| text.replace(flag, name)),
    )
}
