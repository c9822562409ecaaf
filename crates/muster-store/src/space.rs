//! Monitors the free space for a data directory.
//!
//! A sync that fails for lack of space is fatal, so the node stops writing earlier. Below the reserve, the cluster
//! rejects new jobs, and below a quarter of it, this node postpones all writes that can wait. A ballast file is deleted
//! when the reserve is exhausted, so that writes in flight can complete.

use std::fs::File;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use rustix::fs::{FallocateFlags, fallocate, statvfs};

use crate::{Error, Result, files};

/// The upper bound, in bytes, of the default amount of disk space that should stay free.
const RESERVE_MAX: u64 = 512 << 20;
/// The default amount of disk space that should stay free is at most the size of the file system divided by this.
const RESERVE_SHARE: u64 = 20;
/// The node postpones all non-urgent writes when the free disk space falls below its reserve (the space that should
/// stay free) divided by this.
const FLOOR: u64 = 4;
/// The size of the ballast file, which is deleted to free space when the disk is full, is the disk reserve divided by
/// this, clamped between `BALLAST_MIN` and `BALLAST_MAX`.
const BALLAST: u64 = 16;
const BALLAST_MIN: u64 = 1 << 20;
const BALLAST_MAX: u64 = 64 << 20;

const FILE: &str = "ballast";

/// How much disk space is free, relative to the reserve that should stay free.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum SpaceLevel {
    /// At least the reserved amount of disk space is free, so all writes proceed.
    #[default]
    Enough = 0,
    /// Less than the reserve is free, so new jobs are rejected.
    Low = 1,
    /// Less than a quarter of the reserve is free, so all non-urgent writes are postponed.
    Out = 2,
}

/// A measurement of the free disk space.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// The bytes that this process can still write.
    pub free: u64,
    /// The bytes that should stay free.
    pub reserve: u64,
    /// Whether the free space is sufficient, low or exhausted, compared with `reserve`.
    pub room: SpaceLevel,
    /// The size of the file system in bytes.
    pub size: u64,
}

/// Monitors the free space on a data directory's file system, and maintains a ballast file that is deleted when the
/// disk is full.
pub(crate) struct SpaceGuard {
    dir: PathBuf,
    /// The configured number of bytes that should stay free, or `None` to derive it from the size of the file system.
    reserve: Option<u64>,
    last: Mutex<Space>,
    /// Whether the ballast file, which is deleted to free space when the disk is full, can be created. Locked while the
    /// file is being created or deleted.
    ballast: Mutex<Ballast>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Ballast {
    #[default]
    Possible,
    /// Creating the ballast file, which holds disk space in reserve, failed, because some file systems cannot
    /// preallocate space. The node does not try again until it restarts.
    Impossible,
}

impl SpaceGuard {
    pub fn new(dir: &Path, reserve: Option<u64>) -> Self {
        Self {
            dir: dir.to_owned(),
            reserve,
            last: Mutex::default(),
            ballast: Mutex::default(),
        }
    }

    /// Returns the latest measurement of the free disk space.
    pub fn last(&self) -> Space {
        *self.last.lock()
    }

    /// Returns whether disk space would be sufficient, low or exhausted after writing `bytes` more.
    pub fn room_for(&self, bytes: u64) -> SpaceLevel {
        match self.measure() {
            Ok((free, reserve, _)) => self
                .classify(free.saturating_sub(bytes), reserve)
                .room
                .max(self.last().room),
            Err(_) => self.last().room,
        }
    }

    /// Measures the free disk space. Creates the ballast file if there is space for it, and deletes it if the disk is
    /// full, so that writes in flight can complete.
    pub fn refresh(&self) -> Result<Space> {
        let mut possible = self.ballast.lock();
        let (free, reserve, whole) = self.measure()?;
        let ballast = self.dir.join(FILE);
        let held = ballast.metadata().map_or(0, |found| found.len());
        let size = (reserve / BALLAST).clamp(BALLAST_MIN, BALLAST_MAX);
        let mut space = self.classify(free, reserve);
        if space.room == SpaceLevel::Out && held > 0 {
            files::remove(&ballast)?;
            tracing::warn!(
                free,
                ballast = held,
                "the disk is full; releasing the reserved space so that in-flight writes can finish"
            );
            // The released space is meant for writes in flight, so the level is not recomputed.
        } else if *possible == Ballast::Possible
            && reserve > 0
            && space.room == SpaceLevel::Enough
            && held < size
            && free - reserve > size
        {
            if let Err(error) = make(&ballast, size) {
                tracing::warn!(%error, "could not reserve space for a full disk; continuing without a reserve");
                drop(files::remove(&ballast));
                *possible = Ballast::Impossible;
            }
            let (free, reserve, _) = self.measure()?;
            space = self.classify(free, reserve);
        }
        space.size = whole;
        *self.last.lock() = space;
        Ok(space)
    }

    /// Returns the free bytes, the bytes that should stay free, and the size of the file system.
    fn measure(&self) -> Result<(u64, u64, u64)> {
        let found = statvfs(&self.dir)
            .map_err(|error| Error::io(format!("checking the free space in {}", self.dir.display()))(error.into()))?;
        let size = found.f_blocks.saturating_mul(found.f_frsize);
        let reserve = self.reserve.unwrap_or(RESERVE_MAX.min(size / RESERVE_SHARE));
        Ok((found.f_bavail.saturating_mul(found.f_frsize), reserve, size))
    }

    /// Classifies the free disk space as sufficient, low or exhausted. The level improves only once there is an extra
    /// margin, so that it does not flap.
    fn classify(&self, free: u64, reserve: u64) -> Space {
        let spare = reserve / 16;
        let now = self.last().room;
        let needed = |limit: u64, level: SpaceLevel| if now >= level { limit + spare } else { limit };
        let room = if reserve == 0 {
            SpaceLevel::Enough
        } else if free < needed(reserve / FLOOR, SpaceLevel::Out) {
            SpaceLevel::Out
        } else if free < needed(reserve, SpaceLevel::Low) {
            SpaceLevel::Low
        } else {
            SpaceLevel::Enough
        };
        Space {
            free,
            reserve,
            room,
            size: 0,
        }
    }
}

fn make(path: &Path, size: u64) -> Result<()> {
    let io = || Error::io(format!("creating {}", path.display()));
    let file = File::create(path).map_err(io())?;
    // Allocate real blocks, because a sparse file would reserve nothing.
    fallocate(&file, FallocateFlags::empty(), 0, size).map_err(|error| io()(error.into()))?;
    file.sync_all().map_err(io())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_follow_the_reserve_and_do_not_flap() {
        let dir = tempfile::tempdir().unwrap();
        let guard = SpaceGuard::new(dir.path(), None);
        let at = |free| {
            let space = guard.classify(free, 1_600);
            *guard.last.lock() = space;
            space.room
        };
        for (free, room) in [
            (1_600, SpaceLevel::Enough),
            (1_599, SpaceLevel::Low),
            (1_650, SpaceLevel::Low),
            (1_700, SpaceLevel::Enough),
            (400, SpaceLevel::Low),
            (399, SpaceLevel::Out),
            (450, SpaceLevel::Out),
            (500, SpaceLevel::Low),
            (0, SpaceLevel::Out),
            (5_000, SpaceLevel::Enough),
        ] {
            assert_eq!(at(free), room, "{free}");
        }
        assert_eq!(guard.classify(0, 0).room, SpaceLevel::Enough, "switched off");
    }

    #[test]
    fn ballast_is_created_with_space_and_deleted_without() {
        let dir = tempfile::tempdir().unwrap();
        let ballast = dir.path().join(FILE);
        let guard = SpaceGuard::new(dir.path(), Some(16 << 20));
        let space = guard.refresh().unwrap();
        assert_eq!((space.room, space.reserve), (SpaceLevel::Enough, 16 << 20));
        let made = ballast.metadata().unwrap();
        assert_eq!(made.len(), 1 << 20);
        assert!(
            std::os::unix::fs::MetadataExt::blocks(&made) * 512 >= 1 << 20,
            "it is no hole"
        );

        let full = SpaceGuard::new(dir.path(), Some(u64::MAX / 4));
        assert_eq!(full.refresh().unwrap().room, SpaceLevel::Out);
        assert!(!ballast.exists());
        assert_eq!(full.refresh().unwrap().room, SpaceLevel::Out);
        assert_eq!(full.last().room, SpaceLevel::Out);
    }

    #[test]
    fn failed_ballast_creation_is_not_retried() {
        let dir = tempfile::tempdir().unwrap();
        let ballast = dir.path().join(FILE);
        std::fs::create_dir(&ballast).unwrap();
        let guard = SpaceGuard::new(dir.path(), Some(16 << 20));
        assert_eq!(guard.refresh().unwrap().room, SpaceLevel::Enough);
        std::fs::remove_dir(&ballast).unwrap();
        assert_eq!(guard.refresh().unwrap().room, SpaceLevel::Enough);
        assert!(!ballast.exists());
    }
}
