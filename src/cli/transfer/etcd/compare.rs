//! Compares the pairs here with those in etcd, page by page.

use std::collections::VecDeque;

use bytes::Bytes;

use super::live::{self, Etcd};
use super::target::Target;
use crate::cli::failure::CommandError;
use crate::cli::terminal::Progress;
use crate::client;
use crate::types::KeyRange;

/// The result of a comparison.
pub(super) struct Compared {
    /// How many pairs etcd has.
    pub(super) pairs: u64,
    pub(super) differences: Option<Differences>,
}

/// Keys with another value, or on one side alone.
pub(super) struct Differences {
    pub(super) keys: u64,
    pub(super) first: Bytes,
}

type Pair = (Bytes, Bytes);

/// Compares a range as etcd had it at `revision` with what it is here now.
pub(super) async fn compare(
    etcd: &mut Etcd,
    target: &mut Target,
    range: &KeyRange,
    revision: u64,
) -> Result<Compared, CommandError> {
    let mut progress = Progress::start("keys compared", None);
    let mut pages = live::Pages::new(range, revision);
    let mut ours =
        Ours { pages: target.client.range(range.clone()).pages(), read: VecDeque::new() };
    let mut mine = ours.next().await?;
    let mut compared = Compared { pairs: 0, differences: None };
    while let Some(page) = pages.next(etcd).await? {
        if let Some(total) = page.total {
            progress.set_total(total);
        }
        compared.pairs += page.pairs.len() as u64;
        progress.set(compared.pairs);
        for theirs in page.pairs {
            // What comes before it is here alone.
            while let Some((key, _)) = mine.take_if(|(key, _)| *key < theirs.key) {
                compared.differ(key);
                mine = ours.next().await?;
            }
            match mine.take_if(|(key, _)| *key == theirs.key) {
                Some((_, value)) => {
                    if value != theirs.value {
                        compared.differ(theirs.key);
                    }
                    mine = ours.next().await?;
                }
                None => compared.differ(theirs.key),
            }
        }
        target.renew_when_due().await?;
    }
    while let Some((key, _)) = mine {
        compared.differ(key);
        mine = ours.next().await?;
    }
    progress.finish();
    Ok(compared)
}

impl Compared {
    fn differ(&mut self, key: Bytes) {
        self.differences.get_or_insert(Differences { keys: 0, first: key }).keys += 1;
    }
}

/// The pairs here, in the order of their keys.
struct Ours {
    pages: client::Pages,
    read: VecDeque<Pair>,
}

impl Ours {
    async fn next(&mut self) -> Result<Option<Pair>, client::Error> {
        while self.read.is_empty() {
            let Some(page) = self.pages.next().await? else { return Ok(None) };
            self.read.extend(page.kvs.into_iter().map(|pair| (pair.key, pair.value)));
        }
        Ok(self.read.pop_front())
    }
}
