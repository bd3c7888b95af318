//! Finds the last moment before a deletion began, and reads the objects of that moment.
//!
//! Kubernetes deletes in steps: it marks an object as terminating, deletes what depends on it, and
//! removes the key last. A deletion therefore *begins* with the first version that is terminating
//! or gone. The objects are read while the search passes that revision, so the archive is read once.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use futures_util::TryStreamExt;

use super::objects::{Deleted, controller_lease_key, describe};
use super::quoted;
use crate::cli::failure::CommandError;
use crate::cli::kubernetes::Object;
use crate::cli::kubernetes::key::{NAMESPACES, ObjectKey};
use crate::cli::past::{Past, StoreAt, Stretch};
use crate::cli::print::shell::quoted_bytes;
use crate::cli::terminal::print_message;
use crate::types::{KeyRange, KeyValue};

/// How long the garbage collector is given to delete an owner's dependents, in milliseconds. An
/// unreadable object that outlives this is not taken for one of them.
const CASCADE_MS: u64 = 60_000;

/// A search for one key.
pub(super) struct Search<'a> {
    past: &'a Past,
    now: &'a StoreAt,
    key: &'a Bytes,
}

/// The last deletion of a key.
pub(super) struct Deletion {
    /// The revision with which it began.
    pub(super) revision: u64,
    /// The revision with which it ended, as far as the stretch goes, and its time.
    ended: u64,
    ended_ms: Option<u64>,
    /// Whether the suspects that outlived the cascade have been removed.
    is_narrowed: bool,
    /// `None` unless the key held a Kubernetes object.
    pub(super) objects: Option<Deleted>,
}

/// The result of reading one stretch.
struct Searched {
    deletion: Option<Deletion>,
    /// The revision up to which an earlier deletion may have begun.
    earlier: u64,
    is_archived: bool,
    /// Whether the stretch begins during a deletion.
    is_under_way: bool,
}

impl<'a> Search<'a> {
    pub(super) fn new(past: &'a Past, now: &'a StoreAt, key: &'a Bytes) -> Self {
        Self { past, now, key }
    }

    /// Returns the objects of a point that the user chose, or those from before the deletion that
    /// was under way then.
    pub(super) async fn at(&self, object: Object, store: StoreAt) -> Result<Deleted, CommandError> {
        self.existing().await?;
        if !object.is_terminating() {
            return self.read_objects(object, &store).await;
        }
        print_message("the deletion had already begun at that point; searching for its start");
        drop(store);
        let deletion = self.deletion_up_to(object.pair.mod_revision, false).await?;
        let reason = format!("{} held no Kubernetes object before that", quoted(self.key));
        deletion.objects.ok_or(CommandError::Refused(reason))
    }

    pub(super) async fn last_deletion(&self) -> Result<Deletion, CommandError> {
        let exists = self.existing().await?;
        let deletion = self.deletion_up_to(self.past.end(self.now), exists).await?;
        if let Some(Deleted { root, .. }) = &deletion.objects
            && root.key().directory == NAMESPACES
            && !root.is_readable()
        {
            return Err(CommandError::Refused(format!(
                "{} is encrypted, so its versions do not show when its deletion began; list them \
                 with 'chainfire history {}', and give an earlier time with --to-time",
                describe(root),
                quoted_bytes(self.key)
            )));
        }
        Ok(deletion)
    }

    /// Returns whether the key exists. That is no obstacle for an object, because an earlier run may
    /// have restored it without all of its dependents.
    async fn existing(&self) -> Result<bool, CommandError> {
        let Some(pair) = self.now.get(self.key).await? else { return Ok(false) };
        match Object::of(pair) {
            Some(object) if object.is_terminating() => Err(CommandError::Refused(format!(
                "{} is still being deleted; wait until it is gone, and run this command again",
                describe(&object)
            ))),
            Some(_) => Ok(true),
            None => Err(CommandError::Usage(format!(
                "{} exists; to return it to an earlier value, give --rev or --to-time",
                quoted(self.key)
            ))),
        }
    }

    /// Most keys that exist were never deleted, so for them only one stretch of the archive is read.
    async fn deletion_up_to(&self, mut until: u64, exists: bool) -> Result<Deletion, CommandError> {
        loop {
            let read = async |stretch: Stretch<'_>| self.search(stretch).await;
            let Some(searched) = self.past.read_stretch(self.key, until, read).await? else {
                break;
            };
            if let Some(deletion) = searched.deletion {
                return self.complete(deletion).await;
            }
            until = searched.earlier;
            if exists && searched.is_archived && !searched.is_under_way {
                break;
            }
        }
        Err(CommandError::Refused(self.not_found(until, exists).await?))
    }

    async fn not_found(&self, searched: u64, exists: bool) -> Result<String, CommandError> {
        let key = quoted(self.key);
        Ok(if exists {
            format!("{key} exists, and no recent deletion of it was found; give --rev or --to-time")
        } else if searched <= 1 {
            let is_path = self.key.contains(&b'/');
            let hint = if is_path { "" } else { ". A namespace needs --namespace" };
            format!("{key} has never existed; check the name{hint}")
        } else if self.past.archive_url().await?.is_some() {
            format!(
                "no deletion of {key} began after revision {searched}, the oldest in the archive; \
                 check the name"
            )
        } else {
            format!(
                "no deletion of {key} began after revision {searched}; the history before it is \
                 compacted, and the cluster has no archive"
            )
        })
    }

    async fn search(&self, mut stretch: Stretch<'_>) -> Result<Searched, CommandError> {
        let earlier = match &stretch.first {
            Some(pair) if is_intact(pair) => pair.create_revision - 1,
            Some(pair) => pair.mod_revision,
            None => stretch.start,
        };
        let is_under_way = stretch.first.as_ref().is_some_and(|pair| !is_intact(pair));
        let mut intact = stretch.first.take().filter(is_intact);
        let mut last: Option<Deletion> = None;
        let mut reached = stretch.start;
        while let Some(step) = stretch.next().await? {
            if let Some(deletion) = &mut last
                && deletion.is_cascade_over(step.time_ms)
            {
                deletion.narrow(&stretch.store_at(reached)).await?;
            }
            for version in step.versions {
                let is_gone = version.pair.is_none();
                let before = std::mem::replace(&mut intact, version.pair.filter(is_intact));
                if let Some(pair) = before.filter(|_| intact.is_none()) {
                    let store = stretch.store_at(version.revision - 1);
                    last = Some(self.begin(pair, &store, version.time_ms).await?);
                }
                if is_gone && let Some(deletion) = &mut last {
                    deletion.ended = version.revision;
                    deletion.ended_ms = version.time_ms;
                }
            }
            reached = step.revision;
        }
        Ok(Searched { deletion: last, earlier, is_archived: stretch.is_archived(), is_under_way })
    }

    /// `store` is at the last revision before the deletion.
    async fn begin(
        &self,
        pair: KeyValue,
        store: &StoreAt,
        began_ms: Option<u64>,
    ) -> Result<Deletion, CommandError> {
        let objects = match Object::of(pair) {
            Some(root) => Some(Deleted { began_ms, ..self.read_objects(root, store).await? }),
            None => None,
        };
        let revision = store.revision + 1;
        Ok(Deletion { revision, ended: revision, ended_ms: None, is_narrowed: false, objects })
    }

    /// Adds what only the cluster knows: the times of its history, and a cascade that ends in it.
    async fn complete(&self, mut deletion: Deletion) -> Result<Deletion, CommandError> {
        if let Some(deleted) = &mut deletion.objects
            && !deleted.is_archived
        {
            deleted.began_ms = self.past.origin(deletion.revision).await?.time_ms;
            deletion.ended_ms = self.past.origin(deletion.ended).await?.time_ms;
        }
        if let Some(ended_ms) = deletion.ended_ms.filter(|_| !deletion.is_narrowed)
            && let Some(store) = self.past.history_at(ended_ms + CASCADE_MS).await
        {
            deletion.narrow(&store).await?;
        }
        Ok(deletion)
    }

    /// Reads the objects that may have gone with `root`: those of its namespace, and if it has none,
    /// all that were deleted since.
    async fn read_objects(&self, root: Object, store: &StoreAt) -> Result<Deleted, CommandError> {
        let key = root.key();
        let all = KeyRange::prefix(key.root.to_owned());
        let mut created = HashMap::new();
        let mut keys = self.now.keys(all.clone());
        while let Some(page) = keys.try_next().await? {
            created.extend(page.into_iter().map(|pair| (pair.key, pair.create_revision)));
        }
        let is_deleted = |pair: &KeyValue| created.get(&pair.key) != Some(&pair.create_revision);
        let namespace = if key.directory == NAMESPACES { Some(key.name) } else { key.namespace };
        let is_wanted = |pair: &KeyValue| {
            let Some(other) = ObjectKey::parse(&pair.key) else { return false };
            let is_inside = namespace.is_some() && other.namespace == namespace;
            let may_depend = key.namespace.is_none() && pair.lease == 0 && is_deleted(pair);
            pair.key != root.pair.key && (is_inside || may_depend)
        };
        let others = store.select(all, is_wanted).await?;
        let others = Vec::from_iter(others.into_iter().filter_map(Object::of));
        let suspects = others.iter().filter(|it| !it.is_readable() && is_deleted(&it.pair));
        let suspects = suspects.map(|object| object.pair.key.clone()).collect();
        let controller_lease = store.get(&controller_lease_key(key)).await?.and_then(Object::of);
        Ok(Deleted {
            revision: store.revision,
            is_archived: store.is_archived(),
            began_ms: None,
            root,
            others,
            suspects,
            controller_lease,
        })
    }
}

impl Deletion {
    fn is_cascade_over(&self, time_ms: Option<u64>) -> bool {
        let times = self.ended_ms.zip(time_ms);
        !self.is_narrowed && times.is_some_and(|(ended_ms, now_ms)| now_ms >= ended_ms + CASCADE_MS)
    }

    /// Clears the suspects that `store` still has.
    async fn narrow(&mut self, store: &StoreAt) -> Result<(), CommandError> {
        self.is_narrowed = true;
        let Some(Deleted { root, others, suspects, .. }) = &mut self.objects else { return Ok(()) };
        if suspects.is_empty() || store.revision < self.ended {
            return Ok(());
        }
        let life = |pair: &KeyValue| (pair.key.clone(), pair.create_revision);
        let earlier = BTreeSet::from_iter(others.iter().map(|object| life(&object.pair)));
        let mut keys = store.keys(KeyRange::prefix(root.key().root.to_owned()));
        while let Some(page) = keys.try_next().await? {
            for pair in page.iter().filter(|pair| earlier.contains(&life(pair))) {
                suspects.remove(&pair.key);
            }
        }
        Ok(())
    }
}

/// Returns whether a version is one from before its deletion.
fn is_intact(pair: &KeyValue) -> bool {
    !Object::of(pair.clone()).is_some_and(|object| object.is_terminating())
}
