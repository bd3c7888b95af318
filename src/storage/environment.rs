//! Opens LMDB environments. This is the only file that calls LMDB's `unsafe` functions, so the
//! signal handlers are here too (see [`fault_mark`](super::directory::fault_mark)).
//!
//! LMDB maps its file into memory. If anything else changes the file meanwhile, the behaviour is
//! undefined, which is why opening is `unsafe`. It is sound here for these reasons:
//!
//! - Only environments inside a [`DataDir`](super::DataDir) are opened. This process holds the
//!   directory's lock while they are open, so no other process writes to the files.
//! - heed refuses to open the same environment twice in one process.
//! - Callers cannot set `NO_LOCK` or `WRITE_MAP`. LMDB's own locks stay in use and the map is
//!   read-only, so a stray write faults and corrupts nothing.
//! - Callers can set `NO_SYNC` only through [`Durability::OnDemand`], and must then verify or
//!   discard the whole environment after a crash.
//!
//! Read transactions do not use thread-local storage, so they may move between threads. A write
//! transaction must end on the thread that began it, and LMDB's lock admits one at a time.

#![expect(
    unsafe_code,
    reason = "LMDB maps a file; space is reserved and faults are marked by system calls"
)]

mod reader_table;
mod readers;

use std::fs;
use std::io::{self, Seek as _, Write as _};
use std::os::fd::RawFd;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use heed::{EnvFlags, EnvOpenOptions, RoTxn, RwTxn, WithoutTls};

use self::readers::Readers;
pub(crate) use self::readers::Reading;
use super::damage_report::DamageReport;
use super::error::is_disk_full;
use super::last_close::LastClose;
use super::layout::VALUE_BYTES_MAX;
use super::names::DATABASE;
use super::pages::{PageCursor, PageError, PageFile, check_before_open};
use super::{StorageError, durable_file};

/// Map sizes are rounded up to this value, which is a multiple of every common page size.
const MAP_GRANULARITY_BYTES: u64 = 64 * 1024;

/// "Input/output error", on every Unix.
const EIO: i32 = 5;
/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// The length of the sparse hole that is kept after the last used page. It takes no disk space.
/// With it, a corrupt length or offset in a page leads to zeros. Without it, the read would pass
/// the end of the file and raise SIGBUS. It exceeds the longest value and the reach of any offset
/// in a page.
const HOLE_BYTES: u64 = 20 << 20;
/// The hole is extended again when it has shrunk below this length.
const HOLE_BYTES_MIN: u64 = 17 << 20;
const _: () = assert!(HOLE_BYTES_MIN > VALUE_BYTES_MAX as u64 + (1 << 19));

/// The name and size of the file that is written to test for free space.
const PROBE_NAME: &str = "room.probe";
const PROBE_BYTES: usize = 64 * 1024;

/// When commits become durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Durability {
    /// Each commit is durable on return.
    EveryCommit,
    /// Only [`Environment::sync`] makes commits durable. An earlier crash may leave the environment
    /// unreadable, so this suits only data that can be rebuilt from scratch.
    OnDemand,
}

/// How to open an environment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EnvironmentOptions {
    /// The maximum size of the environment, in bytes of address space. The file grows only with its
    /// contents. Rounded up to [`MAP_GRANULARITY_BYTES`].
    pub(crate) map_bytes: u64,
    /// The maximum number of concurrent read transactions.
    pub(crate) readers_max: u32,
    /// The maximum number of named databases.
    pub(crate) databases_max: u32,
    /// When commits become durable.
    pub(crate) durability: Durability,
    /// Whether the kernel reads ahead. This helps scans, but hurts random reads of a database that
    /// is larger than memory.
    pub(crate) read_ahead: bool,
}

/// An open LMDB environment, with its path and size for error messages. Cheap to clone. It is
/// closed when the last clone and the last transaction are dropped.
#[derive(Clone, Debug)]
pub(crate) struct Environment {
    env: heed::Env<WithoutTls>,
    path: PathBuf,
    map_bytes: u64,
    page_bytes: u64,
    durability: Durability,
    /// The length of the file, including the hole at its end.
    length: Arc<AtomicU64>,
    damage: DamageReport,
    readers: Arc<Readers>,
    /// Dropped after `env`.
    _last_close: Arc<LastClose>,
}

impl Environment {
    /// Opens the environment in `directory`, and creates both if necessary. The caller must hold
    /// the lock of the enclosing data directory.
    pub(crate) fn open(
        directory: &Path,
        options: &EnvironmentOptions,
    ) -> Result<Self, StorageError> {
        fs::create_dir_all(directory)
            .map_err(|source| StorageError::io("create directory", directory, source))?;
        durable_file::sync_parent(directory)?;
        let map_bytes = mappable(options.map_bytes).next_multiple_of(MAP_GRANULARITY_BYTES);
        let failed = |source| StorageError::database("open", directory, map_bytes, source);
        let map_size = usize::try_from(map_bytes)
            .map_err(|_| failed(heed::Error::Io(io::ErrorKind::InvalidInput.into())))?;

        let mut flags = EnvFlags::empty();
        flags.set(EnvFlags::NO_SYNC, options.durability == Durability::OnDemand);
        flags.set(EnvFlags::NO_READ_AHEAD, !options.read_ahead);
        let mut open_options = EnvOpenOptions::new().read_txn_without_tls();
        open_options
            .map_size(map_size)
            .max_readers(options.readers_max)
            .max_dbs(options.databases_max);
        check_before_open(&directory.join(DATABASE))?;
        reader_table::allocate(directory, options.readers_max)?;
        // SAFETY: the module's documentation explains why these flags and this file are sound.
        let env = unsafe { open_options.flags(flags).open(directory) }.map_err(failed)?;
        // The simulator has no frozen file systems, and its runs must not depend on `/proc`.
        #[cfg(all(target_os = "linux", not(simulation)))]
        // SAFETY: nothing has used the environment.
        unsafe {
            reader_table::detach(directory)?;
        }
        durable_file::sync_directory(directory)?;
        env.clear_stale_readers().map_err(failed)?;
        let page_bytes = PageFile::open(&directory.join(DATABASE))?;
        let page_bytes = page_bytes.map_or(0, |file| file.page_bytes() as u64);
        let last_close = LastClose::open(&directory.join(DATABASE));
        let last_close =
            last_close.map_err(|source| StorageError::io("open", directory, source))?;
        let path = directory.to_owned();
        let durability = options.durability;
        let environment = Self {
            env,
            path,
            map_bytes,
            page_bytes,
            durability,
            length: Arc::default(),
            damage: DamageReport::default(),
            readers: Arc::default(),
            _last_close: Arc::new(last_close),
        };
        environment.extend_hole();
        Ok(environment)
    }

    /// Returns whether `directory` holds an environment, even a partly created one.
    pub(crate) fn exists(directory: &Path) -> bool {
        fs::metadata(directory.join(DATABASE)).is_ok_and(|data| data.len() > 0)
    }

    /// Extends the hole at the end of the file if it has become too short. A failure is only
    /// logged.
    fn extend_hole(&self) {
        let used = self.used_bytes();
        let with = |hole: u64| used.saturating_add(hole).min(self.map_bytes);
        if self.length.load(Ordering::Relaxed) >= with(HOLE_BYTES_MIN) {
            return;
        }
        let length = with(HOLE_BYTES);
        let extend = || {
            let file = fs::File::options().write(true).open(self.path.join(DATABASE))?;
            if file.metadata()?.len() < length { file.set_len(length) } else { Ok(()) }
        };
        if let Err(error) = extend() {
            tracing::debug!(path = %self.path.display(), %error, "cannot extend a database file");
        }
        self.length.store(length, Ordering::Relaxed);
    }

    /// Returns the length of the file up to the end of its last used page.
    fn used_bytes(&self) -> u64 {
        (self.env.info().last_page_number as u64 + 1) * self.page_bytes
    }

    /// Returns heed's handle, for creating databases and reading statistics.
    pub(crate) fn heed(&self) -> &heed::Env<WithoutTls> {
        &self.env
    }

    /// The environment's directory.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The maximum size of the environment.
    pub(crate) fn map_bytes(&self) -> u64 {
        self.map_bytes
    }

    /// Begins a read transaction. LMDB cannot reuse pages while it is open, so never hold one
    /// across an `.await`, a wait for a client or a network send.
    pub(crate) fn read(&self) -> Result<RoTxn<'_, WithoutTls>, StorageError> {
        self.env.read_txn().map_err(|source| self.error("read", source))
    }

    /// The readers that run beside the writer.
    pub(crate) fn readers(&self) -> &Readers {
        &self.readers
    }

    /// Returns how much the file can grow before its map or its disk is full.
    pub(crate) fn extendable_bytes(&self) -> Result<u64, StorageError> {
        Ok(disk_space(&self.path)?.free_bytes.min(self.map_bytes.saturating_sub(self.used_bytes())))
    }

    /// Begins the write transaction. Blocks while another one is open. It must be committed or
    /// dropped on this thread.
    pub(crate) fn write(&self) -> Result<RwTxn<'_>, StorageError> {
        let txn = self.env.write_txn().map_err(|source| self.error("write to", source))?;
        // Extend the file only under the write lock. A concurrent commit could grow it beyond the
        // new length, and `set_len` would then truncate it.
        self.extend_hole();
        Ok(txn)
    }

    /// Commits. After a failure the contents of the disk are unknown, so the caller must not retry.
    pub(crate) fn commit(&self, txn: RwTxn<'_>) -> Result<(), StorageError> {
        txn.commit().map_err(|source| match source {
            heed::Error::Io(error) if error.raw_os_error() == Some(EIO) => {
                let source = self.probe_free_space().err().filter(is_disk_full).unwrap_or(error);
                self.error("commit to", heed::Error::Io(source))
            }
            source => self.error("commit to", source),
        })?;
        // LMDB syncs the data pages, but relies on `O_DSYNC` for the meta page that commits them.
        if !durable_file::IS_DSYNC_DURABLE && self.durability == Durability::EveryCommit {
            self.sync()?;
        }
        Ok(())
    }

    /// Makes all commits durable.
    pub(crate) fn sync(&self) -> Result<(), StorageError> {
        self.env.force_sync().map_err(|source| self.error("sync", source))
    }

    /// Checks about `bytes_max` of LMDB's pages from `cursor` on, and advances the cursor. Returns
    /// the number of bytes read, or `None` once all pages have been checked. Concurrent writes are
    /// allowed.
    pub(crate) fn check_pages(
        &self,
        cursor: &mut PageCursor,
        bytes_max: usize,
    ) -> Result<Option<usize>, StorageError> {
        self.read_pages(|file| file.check_part(cursor, bytes_max))
    }

    /// Calls `read` with the pages of the last commit, read directly from the file. Concurrent
    /// writes are allowed.
    pub(crate) fn read_pages<T>(
        &self,
        read: impl FnOnce(&PageFile) -> Result<T, PageError>,
    ) -> Result<T, StorageError> {
        let path = self.path.join(DATABASE);
        let failed = |error: PageError| self.damage.report(error.of(&path));
        // The write lock prevents a commit between the start of the read transaction and the read
        // of its meta page.
        let no_commit = self.write()?;
        let _reading = self.readers.enter();
        let txn = self.read()?;
        let file = PageFile::open(&path).map_err(|error| self.damage.report(error))?;
        let file = file.ok_or_else(|| failed(PageError::Meta { page: 0 }))?;
        drop(no_commit);
        let found = file.transaction();
        let expected = txn.id() as u64;
        if found != expected {
            return Err(failed(PageError::Transaction { found, expected }));
        }
        // While the read transaction is open, LMDB overwrites no page that is reachable from it.
        read(&file).map_err(failed)
    }

    /// Returns the disk space allocated to the database file, including preallocated blocks.
    pub(crate) fn allocated_bytes(&self) -> Result<u64, StorageError> {
        let path = self.path.join(DATABASE);
        let data = fs::metadata(&path);
        let data = data.map_err(|source| StorageError::io("read the size of", &path, source))?;
        Ok(data.blocks() * BLOCK_BYTES)
    }

    /// Returns the length of the database file without the hole at its end.
    pub(crate) fn file_bytes(&self) -> Result<u64, StorageError> {
        Ok(self.used_bytes())
    }

    /// Tests whether a file can be written at the offset where the database file ends. LMDB returns
    /// EIO both for a failing disk and for a short write on a full disk, and this tells them apart.
    fn probe_free_space(&self) -> io::Result<()> {
        let end = self.used_bytes();
        let path = self.path.join(PROBE_NAME);
        let write = || {
            let mut file = fs::File::create(&path)?;
            file.seek(io::SeekFrom::Start(end))?;
            file.write_all(&[0; PROBE_BYTES])?;
            file.sync_all()
        };
        let outcome = write();
        // If the file remains, the next probe overwrites it.
        let _removed = fs::remove_file(&path);
        outcome
    }

    /// Wraps an LMDB error, and reports it if it indicates corruption. `action` is as in
    /// [`StorageError::Database`].
    pub(crate) fn error(&self, action: &'static str, source: heed::Error) -> StorageError {
        self.damage.report(StorageError::database(action, &self.path, self.map_bytes, source))
    }

    /// Where corruption in this environment is reported.
    pub(crate) fn damage(&self) -> &DamageReport {
        &self.damage
    }
}

/// Limits a map to its share of the address space: two epochs of the state and one that is being
/// loaded may be mapped at once, and the heap needs the rest.
fn mappable(map_bytes: u64) -> u64 {
    let limit = rustix::process::getrlimit(rustix::process::Resource::As).current;
    map_bytes.min(address_space_bytes(limit, (&raw const limit).addr() as u64) / 5)
}

/// Estimates the size of the address space from `ulimit -v` and from the address of a stack, which
/// Linux places near its end. Some arm64 kernels, such as that of a Raspberry Pi, have only 39 bits.
fn address_space_bytes(limit: Option<u64>, stack_address: u64) -> u64 {
    stack_address.max(1 << 39).min(limit.unwrap_or(u64::MAX))
}

/// Preallocates `bytes` after offset `end` without changing the length of the file.
#[cfg(target_os = "linux")]
pub(super) fn allocate_after(file: &fs::File, end: u64, bytes: u64) -> io::Result<()> {
    use std::os::fd::AsRawFd as _;

    let too_long = |_| io::Error::from(io::ErrorKind::FileTooLarge);
    let end = libc::off_t::try_from(end).map_err(too_long)?;
    let bytes = libc::off_t::try_from(bytes).map_err(too_long)?;
    loop {
        // SAFETY: the descriptor belongs to an open file, and no memory is passed. This mode
        // changes neither the contents nor the length of the file, so LMDB's map is unaffected.
        let outcome =
            unsafe { libc::fallocate(file.as_raw_fd(), libc::FALLOC_FL_KEEP_SIZE, end, bytes) };
        if outcome == 0 {
            return Ok(());
        }
        let error = io::Error::last_os_error();
        match error.raw_os_error() {
            Some(libc::EINTR) => {}
            // The file system cannot preallocate. A full disk is then detected by a failed write.
            Some(libc::EOPNOTSUPP | libc::ENOSYS) => return Ok(()),
            _ => return Err(error),
        }
    }
}

/// Does nothing on this platform. A full disk is detected by a failed write.
#[cfg(not(target_os = "linux"))]
pub(super) fn allocate_after(_file: &fs::File, _end: u64, _bytes: u64) -> io::Result<()> {
    Ok(())
}

/// The size and the free space of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DiskSpace {
    /// The size of the file system.
    pub(crate) total_bytes: u64,
    /// The free space that is available to this process.
    pub(crate) free_bytes: u64,
    /// The free space that is not available, such as the blocks that ext4 keeps for root.
    pub(crate) unavailable_bytes: u64,
    /// `None` if it creates inodes as they are needed.
    pub(crate) free_inodes: Option<u64>,
}

/// Returns the size and the free space of the file system that holds `path`, which must exist.
pub(crate) fn disk_space(path: &Path) -> Result<DiskSpace, StorageError> {
    if let Some((total_bytes, free_bytes)) = crate::failpoint::small_disk() {
        return Ok(DiskSpace { total_bytes, free_bytes, unavailable_bytes: 0, free_inodes: None });
    }
    // Unlike libc's, rustix's fields are 64 bits wide on every system.
    let found = rustix::fs::statvfs(path)
        .map_err(|source| StorageError::io("read the free space of", path, source.into()))?;
    let block_bytes = found.f_frsize;
    Ok(DiskSpace {
        total_bytes: found.f_blocks.saturating_mul(block_bytes),
        free_bytes: found.f_bavail.saturating_mul(block_bytes),
        unavailable_bytes: found.f_bfree.saturating_sub(found.f_bavail).saturating_mul(block_bytes),
        free_inodes: (found.f_files > 0).then_some(found.f_favail),
    })
}

/// The maximum number of fault mark files. There is one for each open data directory.
const FAULT_FILES_MAX: usize = 64;
/// The signals that an invalid memory access or a failed LMDB assertion raises.
const FAULTS: [libc::c_int; 3] = [libc::SIGBUS, libc::SIGSEGV, libc::SIGABRT];
const NO_FILE: i32 = -1;

static FAULT_FILES: [AtomicI32; FAULT_FILES_MAX] =
    [const { AtomicI32::new(NO_FILE) }; FAULT_FILES_MAX];
/// The previous handlers of these signals. They are restored once the marks are written.
static PREVIOUS_ACTIONS: OnceLock<Vec<(libc::c_int, libc::sigaction)>> = OnceLock::new();

/// Keeps a file registered with the fault signal handler until it is dropped.
#[derive(Debug)]
pub(super) struct FaultRegistration {
    slot: usize,
}

impl Drop for FaultRegistration {
    fn drop(&mut self) {
        FAULT_FILES[self.slot].store(NO_FILE, Ordering::SeqCst);
    }
}

/// Registers the open file `descriptor`, so that a byte is written to it if this process dies of a
/// fault signal. Returns `None` if too many files are registered. The file must stay open as long
/// as the returned guard lives.
pub(super) fn register_fault_file(descriptor: RawFd) -> Option<FaultRegistration> {
    PREVIOUS_ACTIONS.get_or_init(|| FAULTS.into_iter().filter_map(handle_fault).collect());
    let free = |file: &AtomicI32| {
        file.compare_exchange(NO_FILE, descriptor, Ordering::SeqCst, Ordering::SeqCst).is_ok()
    };
    FAULT_FILES.iter().position(free).map(|slot| FaultRegistration { slot })
}

fn handle_fault(signal: libc::c_int) -> Option<(libc::c_int, libc::sigaction)> {
    let handler: extern "C" fn(libc::c_int) = on_fault;
    // SAFETY: an all-zero `sigaction` is valid and sets no flags. The handler is async-signal-safe:
    // it only loads atomics and makes system calls.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        let mut previous: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = handler as usize;
        // Run on Rust's alternate signal stack if the thread has one, because its own stack may
        // have overflowed.
        action.sa_flags = libc::SA_ONSTACK;
        (libc::sigaction(signal, &action, &mut previous) == 0).then_some((signal, previous))
    }
}

/// Writes the marks and restores the previous handler, which then receives the signal.
extern "C" fn on_fault(signal: libc::c_int) {
    for file in &FAULT_FILES {
        let descriptor = file.load(Ordering::SeqCst);
        if descriptor != NO_FILE {
            // SAFETY: `write` is async-signal-safe, and the byte is static. If the call fails or
            // the descriptor has just been closed, only the mark is lost.
            let _written = unsafe { libc::write(descriptor, b"F".as_ptr().cast(), 1) };
        }
    }
    for (previous_signal, previous) in PREVIOUS_ACTIONS.get().into_iter().flatten() {
        if *previous_signal == signal {
            // SAFETY: `sigaction` is async-signal-safe, and `previous` is a value that it returned.
            unsafe { libc::sigaction(signal, previous, std::ptr::null_mut()) };
        }
    }
    // The signal recurs: the faulting instruction runs again, or `abort` raises its signal again.
}

#[cfg(test)]
mod tests;
