//! Fetches the load of the cluster and formats it, for `top` and `throttle`.

use std::time::Duration;

use indicatif::BinaryBytes;

use super::escape::escaped;
use super::failure::CommandError;
use crate::client::Client;
use crate::json::{LoadJson, Rates};
use crate::types::load::{ClientName, LoadRequest, Phases};

/// Returns the position of an endpoint that knows the calls about load.
pub(super) async fn endpoint(client: &Client) -> Result<usize, CommandError> {
    let reason = "this requires a member of release 0.6 or later; add one to --endpoints";
    client.cluster().load_endpoint().await?.ok_or_else(|| CommandError::Refused(reason.to_owned()))
}

/// Has every member execute a request, and returns their load.
pub(super) async fn fetch(client: &Client, request: LoadRequest) -> Result<LoadJson, CommandError> {
    let endpoint = endpoint(client).await?;
    Ok(LoadJson::of(client.cluster().load(endpoint, request).await?))
}

/// Returns each member that is missing from the report, with the reason.
pub(super) fn missing(load: &LoadJson) -> Vec<String> {
    let members = load.members.iter().filter_map(|it| Some((&it.name, it.error.as_ref()?)));
    members.map(|(name, error)| format!("{name} ({error})")).collect()
}

/// Returns the table of clients. The header is first, as in all tables here.
pub(super) fn clients(load: &LoadJson) -> Vec<String> {
    let rows = load.clients.iter().map(|it| row(&it.load, &client(&it.client)));
    [header("user address agent")].into_iter().chain(rows).collect()
}

pub(super) fn prefixes(load: &LoadJson) -> Vec<String> {
    let rows = load.prefixes.iter().map(|it| match it.prefix.0.is_empty() {
        true => row(&it.load, "(no prefix)"),
        false => row(&it.load, &escaped(&it.prefix.0)),
    });
    [header("prefix")].into_iter().chain(rows).collect()
}

/// Returns one line for each throttle.
pub(super) fn throttles(load: &LoadJson) -> Vec<String> {
    let lines = load.throttles.iter().map(|it| {
        let (requests, bytes) = (it.requests_per_second, BinaryBytes(it.bytes_per_second));
        let mut what = match (it.disconnect, requests, bytes.0) {
            (true, ..) => "disconnected".to_owned(),
            (false, _, 0) => format!("slowed to {requests} requests/s"),
            (false, 0, _) => format!("slowed to {bytes}/s"),
            (false, ..) => format!("slowed to {requests} requests/s and {bytes}/s"),
        };
        if !it.prefix.0.is_empty() {
            what = format!("{what} under {}", escaped(&it.prefix.0));
        }
        let left = Duration::from_secs(it.remaining_ms.div_ceil(1_000));
        let (client, members) = (escaped(it.client.as_bytes()), it.members.join(", "));
        format!("{client} is {what} for {left:?}, on each of {members}")
    });
    lines.collect()
}

/// Returns one line for each slow request, the latest first.
pub(super) fn slow_requests(load: &LoadJson) -> Vec<String> {
    let lines = load.slow_requests.iter().map(|it| {
        let seconds = crate::clock::wall_ms().saturating_sub(it.time_ms) / 1_000;
        let (key, size, client) = (escaped(&it.key.0), BinaryBytes(it.bytes), client(&it.client));
        let (name, took, member) = (&it.operation, it.took_ms, &it.member);
        let phase = longest(it.phases).map_or(String::new(), |it| format!(" ({it})"));
        format!(
            "slow on {member} {seconds}s ago: {name} {key}, {size}, {took} ms{phase}, by {client}"
        )
    });
    lines.collect()
}

/// Describes the longest phase of a request.
fn longest(phases: Phases) -> Option<String> {
    let named = [
        (phases.queue_ms, "queued or throttled"),
        (phases.disk_ms, "on disk"),
        (phases.quorum_ms, "for the quorum"),
        (phases.leader_ms, "for the leader"),
        (phases.apply_ms, "in apply"),
        (phases.read_ms, "reading"),
        (phases.send_ms, "sending"),
    ];
    let (ms, name) = named.into_iter().max()?;
    Some(format!("{} {name}", ms?))
}

fn client(client: &ClientName) -> String {
    let (user, agent) = (escaped(client.user.as_bytes()), escaped(client.agent.as_bytes()));
    format!("{user} {} {agent}", client.address)
}

fn header(name: &str) -> String {
    line(["req/s", "in/s", "out/s", "ms/s", "watches", "leases/s"].map(str::to_owned), name)
}

fn row(load: &Rates, name: &str) -> String {
    let size = |bytes: f64| format!("{:.0}", BinaryBytes(bytes as u64));
    let cells = [
        format!("{:.1}", load.requests_per_second),
        size(load.received_bytes_per_second),
        size(load.sent_bytes_per_second),
        format!("{:.0}", load.time_ms_per_second),
        load.watches.to_string(),
        format!("{:.1}", load.leases_per_second),
    ];
    line(cells, name)
}

/// The name is last, so that a long one does not misalign the numbers.
fn line([requests, received, sent, time, watches, leases]: [String; 6], name: &str) -> String {
    format!("{requests:>8} {received:>8} {sent:>8} {time:>5} {watches:>7} {leases:>8}  {name}")
}
