//! The load generator's driver for `ZooKeeper`.

use std::borrow::Cow;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};
use zookeeper_client::{Acls, Client, CreateMode, Error};

use crate::tool::LastLine;
use crate::tool::generator::driver::{Driver, Fault};
use crate::tool::generator::plan::Plan;

/// How long a running cluster may take to elect a leader, and the pause between two polls.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
const PROBE_PAUSE: Duration = Duration::from_millis(20);

/// Sessions with one node, used round-robin. Each has its own connection.
pub struct Sessions {
    clients: Vec<Client>,
    next: AtomicUsize,
}

/// Waits until every endpoint serves.
pub async fn wait_until_ready(endpoints: &[String], at_most: Duration) -> Result<(), String> {
    let until = Instant::now() + at_most;
    for endpoint in endpoints {
        while mode(endpoint).await.is_none() {
            if Instant::now() >= until {
                return Err(format!("{endpoint} is not ready"));
            }
            sleep(PROBE_PAUSE).await;
        }
    }
    Ok(())
}

async fn find_leader(endpoints: &[String]) -> Result<String, String> {
    let until = Instant::now() + LEADER_TIMEOUT;
    while Instant::now() < until {
        for endpoint in endpoints {
            if matches!(mode(endpoint).await.as_deref(), Some("leader" | "standalone")) {
                return Ok(endpoint.clone());
            }
        }
        sleep(PROBE_PAUSE).await;
    }
    Err("none of the endpoints is the leader's".to_owned())
}

/// Returns the mode that a node reports, or `None` while it does not serve.
async fn mode(endpoint: &str) -> Option<String> {
    let mut stream = TcpStream::connect(endpoint).await.ok()?;
    stream.write_all(b"srvr").await.ok()?;
    let mut said = String::new();
    stream.read_to_string(&mut said).await.ok()?;
    said.lines().find_map(|line| line.strip_prefix("Mode: ")).map(str::to_owned)
}

impl Sessions {
    /// Connects to the leader, and turns the plan's keys into paths below `/bench`.
    pub async fn connect(endpoints: &[String], plan: &mut Plan) -> Result<Self, String> {
        let leader = find_leader(endpoints).await?;
        let mut clients = Vec::new();
        for _ in 0..plan.connections {
            clients.push(Client::connect(&leader).await.map_err(describe)?);
        }
        let sessions = Self { clients, next: AtomicUsize::new(0) };
        sessions.create("/bench".into(), Bytes::new()).await?;
        plan.keys.prefix = "/bench/";
        Ok(sessions)
    }

    fn client(&self) -> &Client {
        &self.clients[self.next.fetch_add(1, Ordering::Relaxed) % self.clients.len()]
    }
}

impl Driver for Sessions {
    const PUT_CREATES: bool = false;

    type Error = String;
    type Progress = LastLine;
    type Holder = ();

    fn error(fault: Fault) -> String {
        fault.to_string()
    }

    fn kind(error: &String) -> Cow<'static, str> {
        error.clone().into()
    }

    async fn put(&self, key: Bytes, value: Bytes) -> Result<u64, String> {
        let stat = self.client().set_data(path(&key), &value, None).await.map_err(describe)?;
        Ok(stat.mzxid.cast_unsigned())
    }

    async fn create(&self, key: Bytes, value: Bytes) -> Result<(), String> {
        let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
        match self.client().create(path(&key), &value, &options).await {
            Ok(_) | Err(Error::NodeExists) => Ok(()),
            Err(error) => Err(describe(error)),
        }
    }

    async fn get(&self, key: Bytes, serializable: bool) -> Result<(), String> {
        let (client, path) = (self.client(), path(&key));
        // Both requests are pipelined, because a session's requests are processed in order.
        let sync = (!serializable).then(|| client.sync(path));
        let data = client.get_data(path);
        if let Some(sync) = sync {
            sync.await.map_err(describe)?;
        }
        data.await.map(|_| ()).map_err(describe)
    }

    async fn contains(&self, key: Bytes) -> Result<bool, String> {
        Ok(self.client().check_stat(path(&key)).await.map_err(describe)?.is_some())
    }
}

fn path(key: &[u8]) -> &str {
    str::from_utf8(key).expect("keys are ASCII")
}

fn describe(error: Error) -> String {
    error.to_string()
}
