//! Where a bit can be flipped: the bytes in use of a prepared directory's files.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::database;
use crate::nemesis::{FileKind, files};
use crate::random::Rng;

const BLOCK_BYTES: usize = 4096;

/// One bit.
#[derive(Clone, Debug)]
pub struct Place {
    pub kind: FileKind,
    /// Below the data directory.
    pub file: PathBuf,
    pub offset: u64,
    pub bit: u8,
}

/// The bytes in use of one file.
struct Used {
    file: PathBuf,
    ranges: Vec<Range<usize>>,
    database: Option<database::InUse>,
}

/// Bytes on each side of a flipped one by which it is known again.
const AROUND: usize = 16;

/// A flipped byte and those around it.
pub fn around(dir: &Path, place: &Place) -> Result<Vec<u8>, String> {
    let path = dir.join(&place.file);
    let bytes = fs::read(&path).map_err(|error| format!("{}: {error}", path.display()))?;
    let at = usize::try_from(place.offset).map_err(|error| error.to_string())?;
    Ok(bytes[at.saturating_sub(AROUND)..bytes.len().min(at + AROUND)].to_vec())
}

/// Whether a bit that was flipped, with `flipped` around it, still lies in a byte in use: a node may
/// have dropped what it was in  before anything
/// could read it.
pub fn is_in_use(dir: &Path, place: &Place, flipped: &[u8]) -> Result<bool, String> {
    if place.kind != FileKind::State {
        return Ok(true);
    }
    let path = dir.join(&place.file);
    let Ok(bytes) = fs::read(&path) else { return Ok(false) };
    let at = usize::try_from(place.offset).map_err(|error| error.to_string())?;
    // A file that cannot be walked still has the damage.
    let Ok(used) = database::used(&bytes) else { return Ok(true) };
    // A commit may have copied the page elsewhere.
    let mut copies = (at % database::PAGE_BYTES..bytes.len()).step_by(database::PAGE_BYTES);
    Ok(copies.any(|at| {
        bytes[at.saturating_sub(AROUND)..].starts_with(flipped)
            && used.ranges.iter().any(|range| range.contains(&at))
    }))
}

/// A bit of a byte in use of a kind, or none when there is no such byte.
pub fn choose(dir: &Path, kind: FileKind, rng: &mut Rng) -> Result<Option<Place>, String> {
    let (byte, bit) = (rng.next(), rng.below(8) as u8);
    let mut all = vec![];
    for path in files(dir, kind) {
        let bytes = fs::read(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        let mut database = None;
        let ranges = match kind {
            FileKind::State => database.insert(database::used(&bytes)?).ranges.clone(),
            FileKind::Journal => records_from(&bytes, log_start(dir)?),
            FileKind::Log | FileKind::Snapshot | FileKind::Marker => {
                std::iter::once(0..bytes.len()).collect()
            }
        };
        let file = path.strip_prefix(dir).expect("below it").to_owned();
        all.push(Used { file, ranges, database });
    }
    let total: usize = all.iter().flat_map(|used| &used.ranges).map(ExactSizeIterator::len).sum();
    let mut left = (byte % total.max(1) as u64) as usize;
    for used in all {
        for range in used.ranges {
            if left < range.len() {
                let at = range.start + left;
                let bit = used.database.map_or(bit, |database| database.bit(at, bit));
                return Ok(Some(Place { kind, file: used.file, offset: at as u64, bit }));
            }
            left -= range.len();
        }
    }
    Ok(None)
}

/// The position of the first record in use: the third varint in a control file (docs/formats.md).
fn log_start(dir: &Path) -> Result<u64, String> {
    let control = fs::read(dir.join("log/control.0")).map_err(|error| error.to_string())?;
    let varint = control[53..].split_inclusive(|byte| *byte < 0x80).nth(2).ok_or("no start")?;
    Ok(varint.iter().rfold(0, |number, byte| number << 7 | u64::from(byte & 0x7f)))
}

/// The blocks of the records from `first` on, each up to its last byte that is not zero.
fn records_from(bytes: &[u8], first: u64) -> Vec<Range<usize>> {
    let mut ranges = vec![];
    for (i, block) in bytes.chunks(BLOCK_BYTES).enumerate() {
        let start = i * BLOCK_BYTES;
        if u64::from_le_bytes(block[16..24].try_into().expect("8 bytes")) < first {
            continue;
        }
        let used = block.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        ranges.push(start..start + used);
    }
    ranges
}
