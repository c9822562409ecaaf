//! Small file systems that tests can fill.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::machine::is_root;

/// An in-memory file system, which is unmounted when dropped.
pub struct SmallDisk {
    mount_point: PathBuf,
}

impl SmallDisk {
    /// Returns what this machine lacks for mounting a file system (root privileges), or `None` if it can mount one.
    pub fn missing_requirement() -> Option<&'static str> {
        (!is_root()).then_some("root, to mount file systems")
    }

    /// Mounts a file system with a capacity of `bytes`.
    pub fn mount(mount_point: &Path, bytes: u64) -> Self {
        fs::create_dir_all(mount_point).expect("a directory");
        let options = format!("size={bytes}");
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &options, "muster-test"])
            .arg(mount_point)
            .stdin(Stdio::null())
            .status();
        assert!(
            mounted.expect("mount").success(),
            "a file system at {}",
            mount_point.display()
        );
        Self {
            mount_point: mount_point.to_owned(),
        }
    }

    /// Uses up all free space.
    pub fn fill(&self) {
        let mut file = fs::File::create(self.mount_point.join("fill")).expect("a file");
        let mut part = 1 << 20;
        while part > 0 {
            let block = vec![0x5a; part];
            while file.write_all(&block).is_ok() {}
            part /= 16;
        }
    }

    /// Frees the space that `fill` used.
    pub fn free(&self) {
        fs::remove_file(self.mount_point.join("fill")).expect("it was filled");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily, because a process that was just killed may still have files open.
        let unmounted = Command::new("umount").arg("-l").arg(&self.mount_point).status();
        if !unmounted.is_ok_and(|status| status.success()) {
            eprintln!("{} stays mounted", self.mount_point.display());
        }
    }
}
