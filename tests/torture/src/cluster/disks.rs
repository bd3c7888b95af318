//! Small per-node file systems that can fill up, stall, and lose power.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use super::{Cluster, Disk, Loss};
use crate::system::shell;

/// A frozen file system. It is thawed when this is dropped or the harness dies, because a process
/// that is blocked on it cannot be killed.
pub struct Hang(Child);

impl Drop for Hang {
    fn drop(&mut self) {
        // Waiting closes the shell's input, and the shell then thaws the file system.
        let _ = self.0.wait();
    }
}

impl Cluster {
    /// Returns the parent directory of a slot's data directories.
    pub(super) fn disk_root(&self, slot: usize) -> PathBuf {
        self.root.join(format!("disk{slot}"))
    }

    pub(super) fn make_file_system(&mut self, slot: usize, mib: u64) -> Result<(), String> {
        let disk = self.disk_root(slot).display().to_string();
        shell(&format!(
            "mkdir -p {disk} && truncate -s {mib}M {disk}.img && \
             mkfs.ext4 -q -F {disk}.img && mount -o loop {disk}.img {disk}"
        ))
    }

    pub fn unmount_all(&self) {
        for slot in 0..self.slots.len() {
            let disk = self.disk_root(slot).display().to_string();
            // These fail harmlessly if the disk is not frozen or not mounted.
            let _ = shell(&format!("fsfreeze -u {disk}"));
            let _ = shell(&format!("umount {disk}"));
        }
    }

    /// Blocks or unblocks every write to a slot's disk.
    pub fn stall_disk(&self, slot: usize, stall: bool) {
        let flag = if stall { "-f" } else { "-u" };
        let disk = self.disk_root(slot);
        // Thawing a disk that is not frozen fails harmlessly.
        let _ = Command::new("fsfreeze").arg(flag).arg(disk).status();
    }

    /// Blocks every write to a slot's disk until the result is dropped.
    pub fn freeze_disk(&self, slot: usize) -> Result<Hang, String> {
        let disk = self.disk_root(slot).display().to_string();
        let mut thaw = Command::new("sh");
        thaw.args(["-c", &format!("read _; fsfreeze -u {disk}")]);
        // Its own process group keeps Ctrl-C away from it.
        let thaw = thaw.stdin(Stdio::piped()).process_group(0).spawn();
        let hang = Hang(thaw.map_err(|error| error.to_string())?);
        shell(&format!("fsfreeze -f {disk}")).map(|()| hang)
    }

    /// The file whose existence makes the shim delay the syncs of a slot.
    pub(super) fn slow_marker(&self, slot: usize) -> PathBuf {
        self.disk_root(slot).with_extension("slow")
    }

    /// Delays every later sync of a slot by `seconds`.
    pub fn slow_disk(&self, slot: usize, seconds: usize) {
        let marker = vec![0; seconds];
        fs::write(self.slow_marker(slot), marker).expect("the directory of the run is writable");
    }

    /// The space that the files of a slot occupy now.
    pub fn disk_bytes(&self, slot: usize) -> u64 {
        occupied_bytes(&self.disk_root(slot))
    }

    /// Fills all free space on a slot's disk.
    pub fn fill_disk(&self, slot: usize) {
        let fill = self.disk_root(slot).join("fill");
        // The command is expected to fail with "no space left".
        let _ = shell(&format!("cat /dev/zero > {}", fill.display()));
    }

    pub fn free_disk(&self, slot: usize) {
        let _ = fs::remove_file(self.disk_root(slot).join("fill"));
    }

    /// Kills the victims and discards data that was not yet durable on their disks.
    pub fn power_cut(&mut self, victims: &[usize], loss: Loss) {
        for slot in victims {
            self.signal(*slot, libc::SIGKILL);
        }
        for slot in victims {
            if self.slots[*slot].disk != Disk::FileSystem {
                continue;
            }
            // Copy the device at once, before the kernel writes back more dirty pages.
            let disk = self.disk_root(*slot).display().to_string();
            if let Err(error) = shell(&format!("cp --sparse=always {disk}.img {disk}.cut")) {
                self.record_failure(error);
            }
        }
        for slot in victims {
            self.kill(*slot);
            match self.slots[*slot].disk {
                Disk::Plain => {}
                Disk::Tracked | Disk::Lying => self.lose_unsynced(*slot, loss),
                Disk::FileSystem => self.swap_file_system(*slot),
            }
        }
    }

    /// Replaces the device with its copy, which lacks the pages that the kernel had not written
    /// back.
    fn swap_file_system(&mut self, slot: usize) {
        let disk = self.disk_root(slot).display().to_string();
        let swapped = shell(&format!(
            "umount {disk} && mv {disk}.cut {disk}.img && mount -o loop {disk}.img {disk}"
        ));
        if let Err(error) = swapped {
            self.record_failure(error);
        }
    }
}

/// Files that are removed during the walk count as empty.
fn occupied_bytes(path: &Path) -> u64 {
    let below = fs::read_dir(path).into_iter().flatten().flatten();
    let own = fs::metadata(path).map_or(0, |metadata| metadata.blocks() * 512);
    own + below.map(|entry| occupied_bytes(&entry.path())).sum::<u64>()
}
