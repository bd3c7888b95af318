//! What one watch is told of some changes: those that it wants, as many as fit a response.

use bytes::Bytes;

use crate::actors::watch::Watch;
use crate::machine;
use crate::rpc::sizes::WireSize as _;
use crate::service::limits::WATCH_READ_BYTES;
use crate::storage::StorageError;
use crate::storage::state::View;
use crate::types::{
    Event, EventKind, KeyRange, KeyValue, RangeRequest, Revision, WatchEnd, WatchEvent,
};

/// What the end of a watch counts, in bytes: about its longest reason.
const END_BYTES: usize = 256;

/// Pages in which the next wanted change of one revision is looked for.
const PAGES_LOOKED_AHEAD: usize = 16;

/// How much fits a response. The first change always does.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room {
    bytes: usize,
    bytes_max: usize,
}

impl Room {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { bytes: 0, bytes_max }
    }

    /// Whether anything more can fit.
    pub(super) fn is_left(&self) -> bool {
        self.bytes < self.bytes_max
    }

    /// Takes the room of these changes, which fit.
    pub(super) fn take_all(&mut self, events: &[WatchEvent]) {
        self.bytes += events.iter().map(|event| event.wire_bytes()).sum::<usize>();
    }

    /// Takes the room of a watch's end.
    pub(super) fn take_end(&mut self) {
        self.bytes += END_BYTES;
    }

    /// Takes the room of a change, if it fits.
    fn take(&mut self, event: &WatchEvent) -> bool {
        let bytes = event.wire_bytes();
        let fits = self.bytes == 0 || self.bytes + bytes <= self.bytes_max;
        self.bytes += if fits { bytes } else { 0 };
        fits
    }
}

/// What a watch is told, and how far that takes it.
#[derive(Debug)]
pub(super) struct Told {
    pub(super) events: Vec<WatchEvent>,
    /// Where to go on; none when all that was there was looked at.
    pub(super) next: Option<Revision>,
    /// Whether the change at `next` did not fit.
    pub(super) is_full: bool,
}

impl Told {
    /// Whether the last revision goes on.
    pub(super) fn is_part(&self) -> bool {
        let last = self.events.last().map(|event| event.kv.mod_revision);
        self.next.is_some_and(|next| next.sub > 0 && last == Some(next.main))
    }
}

/// What one watch had to tell.
pub(super) enum Step {
    Tell(Vec<WatchEvent>, bool),
    Nothing,
    /// What comes next does not fit the response.
    Full,
    End(WatchEnd),
}

impl From<Told> for Step {
    fn from(told: Told) -> Self {
        match (told.events.is_empty(), told.is_full) {
            (false, _) => {
                let is_part = told.is_part();
                Self::Tell(told.events, is_part)
            }
            (true, true) => Self::Full,
            (true, false) => Self::Nothing,
        }
    }
}

/// What a watch is told of these changes. `view` is needed for what was there before.
pub(super) fn tell<'a>(
    watch: &Watch,
    view: Option<&View>,
    events: impl Iterator<Item = &'a Event>,
    mut room: Room,
) -> Result<Told, StorageError> {
    let mut told = Vec::new();
    for event in events.filter(|event| wants(watch, event)) {
        let mut change = told_event(event);
        // One at a time: together they may be thousands of times as large as the changes.
        if let Some(view) = view.filter(|_| watch.prev_kv) {
            change.prev_kv = previous(view, &change)?;
        }
        if !room.take(&change) {
            return Ok(Told { events: told, next: Some(place_of(event)), is_full: true });
        }
        told.push(change);
    }
    Ok(Told { events: told, next: None, is_full: false })
}

/// What a watch is told of one page of the history from `from` to the end of main revision `to`.
pub(super) fn tell_page(
    view: &View,
    watch: &Watch,
    from: Revision,
    to: u64,
    room: Room,
) -> Result<Told, StorageError> {
    let page = view.events(from, to, WATCH_READ_BYTES)?;
    let mut told = tell(watch, Some(view), page.events.iter().map(|(_, event)| event), room)?;
    if !told.is_full {
        told.next = page.next;
        if told.is_part() {
            told.next = page.next.map(|next| next_wanted(view, watch, next)).transpose()?;
        }
    }
    Ok(told)
}

/// The next change that a watch wants in the main revision of `from`, or the beginning of the next
/// revision. A revision is then told as whole as soon as it is.
fn next_wanted(view: &View, watch: &Watch, mut from: Revision) -> Result<Revision, StorageError> {
    for _ in 0..PAGES_LOOKED_AHEAD {
        let page = view.events(from, from.main, WATCH_READ_BYTES)?;
        if let Some((place, _)) = page.events.iter().find(|(_, event)| wants(watch, event)) {
            return Ok(*place);
        }
        match page.next {
            Some(next) => from = next,
            None => return Ok(Revision::new(from.main + 1, 0)),
        }
    }
    Ok(from)
}

fn wants(watch: &Watch, event: &Event) -> bool {
    let skipped = match event.kind {
        EventKind::Put { .. } => watch.skip_puts,
        EventKind::Delete { .. } => watch.skip_deletes,
    };
    !skipped && watch.range.contains(&event.key)
}

fn place_of(event: &Event) -> Revision {
    match &event.kind {
        EventKind::Put { meta, .. } => meta.mod_revision,
        EventKind::Delete { revision } => *revision,
    }
}

fn told_event(event: &Event) -> WatchEvent {
    let key = event.key.clone();
    match &event.kind {
        EventKind::Put { meta, value } => {
            let kv = KeyValue {
                key,
                value: value.clone(),
                create_revision: meta.create_revision,
                mod_revision: meta.mod_revision.main,
                version: meta.version,
                lease: meta.lease,
            };
            WatchEvent { is_delete: false, kv, prev_kv: None }
        }
        EventKind::Delete { revision } => {
            let kv = KeyValue {
                key,
                value: Bytes::new(),
                create_revision: 0,
                mod_revision: revision.main,
                version: 0,
                lease: 0,
            };
            WatchEvent { is_delete: true, kv, prev_kv: None }
        }
    }
}

/// What was there before a change; none when there was nothing, or it is compacted.
fn previous(view: &View, event: &WatchEvent) -> Result<Option<KeyValue>, StorageError> {
    if !event.is_delete && event.kv.version == 1 {
        return Ok(None);
    }
    let revision = event.kv.mod_revision - 1;
    let range = KeyRange::single(event.kv.key.clone());
    let before = RangeRequest { revision, ..RangeRequest::new(range) };
    // A refusal means that it is compacted.
    let before = machine::range(view, &before)?.ok();
    Ok(before.and_then(|before| before.kvs.into_iter().next()))
}
