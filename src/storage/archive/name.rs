//! The names of objects. They begin with a padded log index, so a listing can start at one.

use std::fmt;

use crate::types::archive::Point;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Name {
    Snapshot(Point),
    Part(Point, u64),
    Log(LogName),
}

/// The name of an archived log object, which gives the range of its entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogName {
    pub last: u64,
    pub first: u64,
    /// The last point up to `last` whose time is known.
    pub point: Point,
}

impl LogName {
    /// Returns the name of an empty log object that follows `point`.
    pub fn after(point: Point) -> Self {
        Self { first: point.index + 1, last: point.index, point }
    }
}

impl Name {
    /// Returns the last log index that the object covers.
    pub fn index(self) -> u64 {
        match self {
            Self::Snapshot(point) | Self::Part(point, _) => point.index,
            Self::Log(log) => log.last,
        }
    }

    pub(super) fn parse(kind: &str, file: &str) -> Option<Self> {
        let numbers: Option<Vec<u64>> =
            file.split('-').map(|it| it.parse().ok().filter(|it| *it < u64::MAX)).collect();
        let point = |index, revision, time_ms| Point { index, revision, time_ms };
        match (kind, &numbers?[..]) {
            ("snapshot", &[index, revision, time]) => {
                Some(Self::Snapshot(point(index, revision, time)))
            }
            ("part", &[index, revision, time, number]) => {
                Some(Self::Part(point(index, revision, time), number))
            }
            ("log", &[last, first, index, revision, time]) if first.max(index) <= last => {
                Some(Self::Log(LogName { last, first, point: point(index, revision, time) }))
            }
            _ => None,
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Snapshot(at) => {
                write!(f, "snapshot/{:020}-{}-{}", at.index, at.revision, at.time_ms)
            }
            Self::Part(at, number) => {
                write!(f, "part/{:020}-{}-{}-{number}", at.index, at.revision, at.time_ms)
            }
            Self::Log(LogName { last, first, point: at }) => {
                write!(f, "log/{last:020}-{first}-{}-{}-{}", at.index, at.revision, at.time_ms)
            }
        }
    }
}
