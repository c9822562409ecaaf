//! Shifts a node's wall clock with a preloaded library. Monotonic clocks are not affected, as with a real clock change.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Cluster;

/// The C source of the preloaded library that shifts a node's wall clock. It is compiled with the C compiler, which the
/// build requires anyway. Existing libraries cannot be used, because they allocate memory, and jemalloc reads the clock
/// before it is able to allocate.
const SOURCE: &str = include_str!("clock.c");
const LIBRARY: &str = "muster-clock.so";

/// Returns the path of the library that is preloaded to shift a node's wall clock, and compiles it into `dir` if
/// necessary.
pub(crate) fn library(dir: &Path) -> io::Result<PathBuf> {
    let library = dir.join(LIBRARY);
    if library.is_file() {
        return Ok(library);
    }
    let source = dir.join("clock.c");
    fs::write(&source, SOURCE)?;
    let mut compiler = Command::new("cc");
    compiler
        .args(["-shared", "-fPIC", "-O2", "-o"])
        .arg(&library)
        .arg(&source);
    let output = compiler.output()?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        return Err(io::Error::other(format!("cc does not compile clock.c: {stderr}")));
    }
    Ok(library)
}

/// Controls the wall clock of one node.
#[derive(Clone, Debug)]
pub struct Clock {
    /// The file that contains the clock's offset in seconds. A library preloaded into the node reads it whenever the
    /// node reads the clock.
    offset: PathBuf,
}

impl Clock {
    /// Sets up the clock of a node that has not started yet and preloads no other library.
    ///
    /// # Errors
    /// Fails if the library does not compile or a file cannot be written.
    pub fn of(cluster: &mut Cluster, id: u64) -> io::Result<Self> {
        let library = library(cluster.path())?.display().to_string();
        cluster.set_environment(id, "LD_PRELOAD", &library);
        Self::make(cluster, id)
    }

    /// Sets up the clock of a node. The caller must preload [`library`] into it.
    pub(crate) fn make(cluster: &mut Cluster, id: u64) -> io::Result<Self> {
        let clock = Self {
            offset: cluster.path().join(format!("clock-{id}")),
        };
        clock.set(0)?;
        let file = clock.offset.display().to_string();
        cluster.set_environment(id, "MUSTER_TEST_CLOCK", &file);
        Ok(clock)
    }

    /// Sets the clock's offset from the real time, in seconds.
    ///
    /// # Errors
    /// Fails if the offset file cannot be written.
    pub fn set(&self, seconds: i64) -> io::Result<()> {
        // Replace the file atomically, because the node may be reading it.
        let new = self.offset.with_extension("new");
        fs::write(&new, format!("{seconds:+}"))?;
        fs::rename(new, &self.offset)
    }

    /// Returns whether the node has read its clock since the offset was last set.
    pub(crate) fn was_read(&self) -> bool {
        fs::read(&self.offset).is_ok_and(|text| text.ends_with(b"\n"))
    }
}
