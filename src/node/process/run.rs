//! Runs a node as a process, from its configuration to an exit code.

use std::io::{self, Write};
use std::num::NonZeroUsize;
use std::process::ExitCode;
use std::thread::available_parallelism;

use tokio::signal::unix::{Signal, SignalKind, signal};

use super::local_access::LocalAccess;
use super::service_manager;
use crate::actors::ExitReason;
use crate::config::{InitialCluster, NodeConfig};
use crate::node::error::StartError;
use crate::node::etcd_command::phrases;
use crate::node::handle::Node;
use crate::node::membership::discovery;
use crate::node::process;

/// The variable by which every program on tokio gets its number of worker threads.
const WORKER_THREADS_VARIABLE: &str = "TOKIO_WORKER_THREADS";

/// Runs a node until it receives SIGTERM or SIGINT, or fails.
///
/// When the node is ready to serve, it prints one line starting with `ready` to standard output. A
/// node that fails or cannot start prints the reason in one line to standard error. On SIGHUP, it
/// reloads its certificates and calls `on_hangup`.
pub fn run(config: NodeConfig, on_hangup: impl Fn()) -> ExitCode {
    run_with(config, |_| on_hangup())
}

/// Like [`run`], but `on_hangup` receives the node.
pub(crate) fn run_with(config: NodeConfig, mut on_hangup: impl FnMut(&Node)) -> ExitCode {
    let workers = worker_threads(&config);
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = match runtime.worker_threads(workers).enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return cannot_start(&StartError::Runtime(error)),
    };
    process::prepare(&config);
    if cfg!(debug_assertions) {
        tracing::warn!(
            "this build is not optimized and is several times slower than a release build; for \
             real use, build with 'cargo build --release'"
        );
    }
    let rejoins = discovery::is_automatic(&config).then(|| config.data_dir.clone());
    let profile = config.profile();
    runtime.block_on(async {
        let ended = run_until_exit(config, &mut on_hangup).await;
        let code = ended.as_ref().map_or_else(StartError::code, ExitReason::code);
        if let Some(data_dir) = rejoins
            && code == ExitReason::Removed.code()
        {
            discovery::move_aside(data_dir).await;
        }
        if profile.logs_for_launchers && code != 0 {
            phrases::log_exit(code, ended.as_ref());
            let reason = ended.map_or_else(|error| error.to_string(), |reason| reason.to_string());
            tracing::error!("{reason}");
            let is_clean = profile.removal_is_clean_exit && code == ExitReason::Removed.code();
            return ExitCode::from(if is_clean { 0 } else { code });
        }
        match ended {
            Ok(reason) => {
                if reason != ExitReason::Requested {
                    print_error(&reason.to_string());
                }
                ExitCode::from(&reason)
            }
            Err(error) => cannot_start(&error),
        }
    })
}

fn worker_threads(config: &NodeConfig) -> usize {
    let half = || available_parallelism().map_or(1, |processors| processors.get().div_ceil(2));
    let variable = || {
        let value = std::env::var(WORKER_THREADS_VARIABLE).ok()?;
        let warn = |_: &_| {
            tracing::warn!(
                value,
                "ignoring {WORKER_THREADS_VARIABLE}: it is not a positive number"
            );
        };
        value.parse().inspect_err(warn).ok()
    };
    config.worker_threads.or_else(variable).map_or_else(half, NonZeroUsize::get)
}

async fn run_until_exit(
    config: NodeConfig,
    on_hangup: &mut impl FnMut(&Node),
) -> Result<ExitReason, StartError> {
    let mut signals = Signals::listen().map_err(StartError::Runtime)?;
    let has_etcd_peers = phrases::has_peers(&config);
    let initial = config.initial_cluster.clone();
    let mut access = LocalAccess::new(&config);
    let node = tokio::select! {
        node = service_manager::start(config) => node?,
        () = signals.stop.received() => return Ok(ExitReason::Requested),
    };
    let reason = tokio::select! {
        never = announce_when_ready(&node, &mut access, initial.as_ref(), has_etcd_peers) => {
            match never {}
        }
        never = reload_on_hangup(&node, &mut signals.hangup, on_hangup) => match never {},
        reason = node.failed() => reason,
        () = signals.stop.received() => ExitReason::Requested,
    };
    drop(access);
    let repair_error = node.take_repair_error();
    node.stop().await;
    repair_error.map_or(Ok(reason), Err)
}

/// The signals that the process handles from startup.
struct Signals {
    stop: StopSignals,
    /// SIGHUP.
    hangup: Signal,
}

/// SIGTERM and SIGINT.
struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    fn listen() -> io::Result<Self> {
        let terminate = signal(SignalKind::terminate())?;
        let interrupt = signal(SignalKind::interrupt())?;
        let hangup = signal(SignalKind::hangup())?;
        Ok(Self { stop: StopSignals { terminate, interrupt }, hangup })
    }
}

impl StopSignals {
    async fn received(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}

/// Prints the `ready` line, once per process.
async fn announce_when_ready(
    node: &Node,
    access: &mut LocalAccess,
    initial: Option<&InitialCluster>,
    has_etcd_peers: bool,
) -> ! {
    // A node without a quorum never gets ready, and its operator needs the commands most.
    access.publish(node).await;
    let ready = tokio::select! {
        ready = node.ready() => ready,
        never = Box::pin(service_manager::report_delays(node, initial)) => match never {},
    };
    // `failed` returns the same failure to the caller.
    if ready.is_ok() {
        access.publish(node).await;
        announce(node);
        if has_etcd_peers {
            phrases::log_membership();
        }
        // Programs that launch etcd wait for this exact message.
        tracing::info!("ready to serve client requests");
        service_manager::report_started("serving");
    }
    std::future::pending().await
}

/// Reloads any certificates on each SIGHUP. The signal never stops a node, because an operator may
/// send it to all services on a machine.
async fn reload_on_hangup(
    node: &Node,
    hangup: &mut Signal,
    on_hangup: &mut impl FnMut(&Node),
) -> ! {
    while hangup.recv().await.is_some() {
        node.reload_certificates();
        on_hangup(node);
    }
    std::future::pending().await
}

fn announce(node: &Node) {
    let mut out = std::io::stdout().lock();
    let etcd = node.endpoints.etcd.map_or("off".to_owned(), |address| address.to_string());
    let metrics = node.metrics_addr().map_or("off".to_owned(), |address| address.to_string());
    let console = node.console_url().unwrap_or_else(|| "off".to_owned());
    // The node keeps serving even if standard output is closed.
    let _ = writeln!(
        out,
        "ready node={} name={} client={} peer={} http={} etcd={etcd} metrics={metrics} console={console}",
        node.description.node_id,
        node.description.name,
        node.client_addr(),
        node.peer_addr(),
        node.http_addr(),
    );
    let _ = out.flush();
}

fn cannot_start(error: &StartError) -> ExitCode {
    print_error(&error.to_string());
    ExitCode::from(error.code())
}

fn print_error(message: &str) {
    // Without standard error there is no way to report this.
    let _ = writeln!(std::io::stderr().lock(), "chainfire: {message}");
}
