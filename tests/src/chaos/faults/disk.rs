//! Puts data directories on separate file systems, so that they can be filled or lose unsynced writes.
//!
//! Each is an ext4 image on a loop device. A simulated power failure forces the file system to shut down and then kills
//! the process. Remounting replays the journal, as after a real failure.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

/// The size of each node's simulated disk. The image file is sparse.
const SIZE: &str = "4G";

/// A node's simulated disk: an ext4 image on a loop device, which can be filled or made to lose unsynced writes.
#[derive(Debug)]
pub(crate) struct Disk {
    image: PathBuf,
    mount_point: PathBuf,
}

fn run(program: &str, arguments: &[&str]) -> io::Result<String> {
    let output = Command::new(program).args(arguments).stdin(Stdio::null()).output()?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    Err(io::Error::other(format!("{program} {arguments:?}: {stderr}")))
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap_or_default()
}

impl Disk {
    /// Creates a disk and mounts it at the node's data directory.
    pub(crate) fn make(dir: &Path, id: u64) -> io::Result<Self> {
        let disk = Self {
            image: dir.join(format!("disk-{id}.img")),
            mount_point: dir.join(format!("node-{id}")),
        };
        fs::create_dir_all(&disk.mount_point)?;
        run("truncate", &["-s", SIZE, text(&disk.image)])?;
        run("mkfs.ext4", &["-q", "-F", "-m", "0", text(&disk.image)])?;
        disk.mount()?;
        Ok(disk)
    }

    pub(super) fn mount(&self) -> io::Result<()> {
        run("mount", &["-o", "loop", text(&self.image), text(&self.mount_point)]).map(drop)
    }

    /// Unmounts the disk. Retries briefly, because a process that has just exited may still keep it busy.
    pub(crate) fn unmount(&self) -> io::Result<()> {
        for _ in 0..50 {
            if run("umount", &[text(&self.mount_point)]).is_ok() {
                return Ok(());
            }
            sleep(Duration::from_millis(20));
        }
        run("umount", &["-l", text(&self.mount_point)]).map(drop)
    }

    /// Shuts down the file system, which discards unsynced writes and makes further writes fail.
    pub(super) fn cut(&self) -> io::Result<()> {
        run("xfs_io", &["-x", "-c", "shutdown", text(&self.mount_point)]).map(drop)
    }

    /// Uses up all free space.
    pub(super) fn fill(&self) -> io::Result<()> {
        let free = run("stat", &["-f", "-c", "%a %S", text(&self.mount_point)])?;
        let mut numbers = free.split_whitespace().filter_map(|number| number.parse::<u64>().ok());
        let bytes = numbers.next().unwrap_or(0) * numbers.next().unwrap_or(0);
        // The file's own extent tree needs some of the free blocks.
        for less in [0, 64 << 10, 1 << 20, 4 << 20] {
            let length = bytes.saturating_sub(less).to_string();
            if run("fallocate", &["-l", &length, text(&self.mount_point.join("fill"))]).is_ok() {
                break;
            }
        }
        // Fill the remaining space by writing until a write fails.
        let rest = vec![0; 1 << 20];
        for _ in 0..8 {
            if fs::write(self.mount_point.join(format!("fill-{}", rand::random::<u32>())), &rest).is_err() {
                return Ok(());
            }
        }
        Err(io::Error::other("there is still room"))
    }

    /// Frees the space that `fill` used.
    pub(super) fn free(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.mount_point)? {
            let path = entry?.path();
            if text(&path).contains("/fill") {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }
}

impl Drop for Disk {
    /// Unmounts the disk, which is still mounted after a panic.
    fn drop(&mut self) {
        let _ = run("umount", &["-l", text(&self.mount_point)]);
    }
}
