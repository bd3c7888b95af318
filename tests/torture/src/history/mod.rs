//! The history of a run: every operation of every client, with its call and return times.

mod lease;
mod names;

pub use lease::{Clocks, Lease, Leases, Renewal, Renewed};
pub use names::Names;

/// An interned key.
pub type Key = u32;
/// An interned value: each is written by one operation only.
pub type Value = u32;
/// The return time of an operation that never returned. It may take effect at any later time.
pub const OPEN: u64 = u64::MAX;
/// Marks a pinned read whose serving process is unknown. The order checks skip such a read.
pub const NO_PROCESS: u32 = u32::MAX;

/// One version of a key as a client observed it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub struct Seen {
    pub value: Value,
    pub mod_revision: u64,
    /// 0 if unknown.
    pub version: u64,
    pub create_revision: u64,
}

/// A key and its observed version, or `None` if the key did not exist.
pub type Observation = (Key, Option<Seen>);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    Ok,
    /// The request timed out. It may have been applied, or may still be.
    Unknown,
    /// The request was rejected and is never applied.
    Failed,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Linearizable,
    Serializable,
    Historic,
    Write,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, PartialOrd, Ord)]
pub enum Workload {
    Register,
    Set,
    Bank,
    Skew,
    Lease,
    Lock,
}

impl Workload {
    pub const ALL: [Self; 6] =
        [Self::Register, Self::Set, Self::Bank, Self::Skew, Self::Lease, Self::Lock];
}

/// One operation. Times are nanoseconds since the run began.
#[derive(Clone, Debug)]
pub struct Op {
    pub client: u32,
    /// The slot to which the client is pinned, if any.
    pub pin: Option<usize>,
    /// Which process of the pinned slot responded.
    pub process: u32,
    pub workload: Workload,
    pub kind: Kind,
    /// When the request was sent.
    pub call: u64,
    /// When its response arrived, or `OPEN` if none did.
    pub returned_at: u64,
    pub outcome: Outcome,
    /// The revision that a write created, or at which a read was served.
    pub revision: u64,
    /// Whether the compares held.
    pub held: bool,
    /// Keys and the mod revision that each must have.
    pub compares: Vec<(Key, u64)>,
    pub puts: Vec<(Key, Value)>,
    pub deletes: Vec<Key>,
    /// State at `revision`.
    pub observed: Vec<Observation>,
    /// State just before the write.
    pub before: Vec<Observation>,
    /// Why it failed.
    pub note: Option<String>,
}

impl Op {
    /// Creates a pending operation that begins at `call`. The caller fills in the rest.
    pub fn new(client: u32, workload: Workload, kind: Kind, call: u64) -> Self {
        Self {
            client,
            pin: None,
            process: 0,
            workload,
            kind,
            call,
            returned_at: OPEN,
            outcome: Outcome::Unknown,
            revision: 0,
            held: true,
            compares: vec![],
            puts: vec![],
            deletes: vec![],
            observed: vec![],
            before: vec![],
            note: None,
        }
    }

    /// Returns whether the operation is known to have changed the store.
    pub fn changed(&self) -> bool {
        let deleted = !self.deletes.is_empty() && self.before.iter().any(|(_, s)| s.is_some());
        self.outcome == Outcome::Ok
            && self.kind == Kind::Write
            && self.held
            && (!self.puts.is_empty() || deleted)
    }

    /// Returns a one-line description.
    pub fn describe(&self, names: &Names) -> String {
        let pairs = |list: &[Observation]| {
            let one = |(key, seen): &Observation| {
                let seen = seen.map_or("none".into(), |s| {
                    format!("#{}@{}v{}", s.value, s.mod_revision, s.version)
                });
                format!("{}={seen}", names.key_name(*key))
            };
            list.iter().map(one).collect::<Vec<_>>().join(",")
        };
        let ret = match self.returned_at {
            OPEN => "open".to_owned(),
            returned_at => format!("{:.4}", returned_at as f64 / 1e9),
        };
        let named = |list: &[(Key, u64)]| -> Vec<String> {
            list.iter().map(|(key, n)| format!("{}:{n}", names.key_name(*key))).collect()
        };
        let puts: Vec<(Key, u64)> = self.puts.iter().map(|(k, v)| (*k, u64::from(*v))).collect();
        let deletes: Vec<String> = self.deletes.iter().map(|k| names.key_name(*k)).collect();
        let parts = [
            ("through slot", self.pin.map(|slot| slot.to_string()).unwrap_or_default()),
            (
                "revision",
                if self.revision == 0 { String::new() } else { self.revision.to_string() },
            ),
            (
                if self.held { "compared" } else { "failed to compare" },
                named(&self.compares).join(","),
            ),
            ("put", named(&puts).join(",")),
            ("deleted", deletes.join(",")),
            ("read", pairs(&self.observed)),
            ("replaced", pairs(&self.before)),
            ("error:", self.note.clone().unwrap_or_default()),
        ];
        let Self { call, client, workload, kind, outcome, .. } = self;
        let call = *call as f64 / 1e9;
        let mut text =
            format!("[{call:.4}..{ret} client {client} ({workload:?}): {kind:?} {outcome:?}");
        for (label, value) in parts.iter().filter(|(_, value)| !value.is_empty()) {
            text += &format!(", {label} {value}");
        }
        text + "]"
    }
}
