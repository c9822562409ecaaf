//! Shifts a node's wall clock with a preloaded library. Monotonic clocks are not affected, as with a real clock change.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Cluster;

/// Compiled by the compiler that the build needs as well. Libraries that do the same allocate memory, and jemalloc asks for the time
/// before it can give any.
const SOURCE: &str = include_str!("clock.c");
const LIBRARY: &str = "muster-clock.so";

/// The library, to be preloaded: compiled into a directory, if it is not there.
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
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        return Err(io::Error::other(format!("cc does not compile clock.c: {said}")));
    }
    Ok(library)
}

/// A node's clock.
#[derive(Clone, Debug)]
pub struct Clock {
    /// Read by the library whenever the node asks for the time.
    offset: PathBuf,
}

impl Clock {
    /// That of a node which is yet to start, and preloads nothing else.
    ///
    /// # Errors
    /// The library does not compile, or a file cannot be written.
    pub fn of(cluster: &mut Cluster, id: u64) -> io::Result<Self> {
        let library = library(cluster.path())?.display().to_string();
        cluster.set_environment(id, "LD_PRELOAD", &library);
        Self::make(cluster, id)
    }

    /// That of a node which gets [`library`] preloaded.
    pub(crate) fn make(cluster: &mut Cluster, id: u64) -> io::Result<Self> {
        let clock = Self {
            offset: cluster.path().join(format!("clock-{id}")),
        };
        clock.set(0)?;
        let file = clock.offset.display().to_string();
        cluster.set_environment(id, "MUSTER_TEST_CLOCK", &file);
        Ok(clock)
    }

    /// Moves it so many seconds away from the right time.
    ///
    /// # Errors
    /// Its file cannot be written.
    pub fn set(&self, seconds: i64) -> io::Result<()> {
        // In one step: the node may be reading.
        let new = self.offset.with_extension("new");
        fs::write(&new, format!("{seconds:+}"))?;
        fs::rename(new, &self.offset)
    }

    /// Whether the node has looked at its clock since that was moved last.
    pub(crate) fn was_read(&self) -> bool {
        fs::read(&self.offset).is_ok_and(|text| text.ends_with(b"\n"))
    }
}
