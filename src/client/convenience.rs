//! Borrowed keys, JSON values and scoped clients.

use bytes::Bytes;

use super::handle::Client;
use super::read::{Get, Range};
use super::write::{Delete, Put};

fn copied(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}

impl Client {
    /// Like [`put`](Self::put), for a borrowed key and value, which it copies.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let cluster = chainfire::testing::Cluster::start(1).await?;
    /// # let client = cluster.client().await?;
    /// let key = format!("users/{}", 7);
    /// client.put_ref(&key, "Ann").await?;
    /// let pair = client.get_ref(&key).await?.expect("it was just written");
    /// assert_eq!((pair.key_str()?, pair.value_str()?), (key.as_str(), "Ann"));
    /// assert_eq!(client.prefix_ref(&key[..6]).await?.count, 1);
    /// assert_eq!(client.delete_ref(&key).await?.deleted, 1);
    /// # cluster.shutdown().await; Ok(()) }
    /// ```
    pub fn put_ref(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Put {
        self.put(copied(key), copied(value))
    }

    /// Like [`get`](Self::get), for a borrowed key. See [`put_ref`](Self::put_ref).
    pub fn get_ref(&self, key: impl AsRef<[u8]>) -> Get {
        self.get(copied(key))
    }

    /// Like [`prefix`](Self::prefix), for a borrowed prefix. See [`put_ref`](Self::put_ref).
    pub fn prefix_ref(&self, prefix: impl AsRef<[u8]>) -> Range {
        self.prefix(copied(prefix))
    }

    /// Like [`delete`](Self::delete), for a borrowed key. See [`put_ref`](Self::put_ref).
    pub fn delete_ref(&self, key: impl AsRef<[u8]>) -> Delete {
        self.delete(copied(key))
    }

    /// Stores a value as JSON; [`KeyValue::value_json`](crate::types::KeyValue::value_json) reads
    /// it. Needs the feature `json`.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let cluster = chainfire::testing::Cluster::start(1).await?;
    /// # let client = cluster.client().await?;
    /// #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
    /// struct Backend { port: u16 }
    ///
    /// client.put_json("web", &Backend { port: 80 })?.await?;
    /// let pair = client.get("web").await?.expect("it was just written");
    /// assert_eq!(pair.value_json::<Backend>()?, Backend { port: 80 });
    /// # cluster.shutdown().await; Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Fails if the value cannot be serialized as JSON.
    #[cfg(feature = "json")]
    pub fn put_json<T: serde::Serialize + ?Sized>(
        &self,
        key: impl AsRef<[u8]>,
        value: &T,
    ) -> Result<Put, serde_json::Error> {
        Ok(self.put(copied(key), serde_json::to_vec(value)?))
    }

    /// Returns a client that sees only the keys under `prefix`, without the prefix. It shares this
    /// client's connections. Reads, writes, transactions, watches, mirrors, locks and elections are
    /// scoped; leases, compaction, users and snapshots still apply to the whole cluster. To restrict
    /// access, use a role.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let cluster = chainfire::testing::Cluster::start(1).await?;
    /// # let client = cluster.client().await?;
    /// let billing = client.scoped("billing/");
    /// billing.put("plan", "basic").await?;
    /// assert!(client.get("billing/plan").await?.is_some());
    /// assert_eq!(billing.prefix("").await?.kvs[0].key, "plan");
    /// # cluster.shutdown().await; Ok(()) }
    /// ```
    #[must_use]
    pub fn scoped(&self, prefix: impl AsRef<[u8]>) -> Self {
        Self { inner: self.inner.clone(), scope: self.scope.within(prefix.as_ref()) }
    }
}
