//! Measures the disk's sync latency.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::{Error, Result};

/// Measures the synced 4 KiB appends per second in a directory for about 200 ms, and removes the scratch file.
///
/// The result is an upper bound on the rate of `append` with one entry at a time.
pub fn disk_sync_rate(dir: &Path) -> Result<f64> {
    const SPAN: Duration = Duration::from_millis(200);
    let path = dir.join(format!("sync-probe-{}", std::process::id()));
    let result = measure(&path, SPAN).map_err(Error::io(format!("measuring the sync rate with {}", path.display())));
    // Ignore errors, because a leftover scratch file is harmless and the measurement is still valid.
    let _ = std::fs::remove_file(&path);
    result
}

fn measure(path: &Path, span: Duration) -> std::io::Result<f64> {
    let mut file = OpenOptions::new().create(true).write(true).truncate(true).open(path)?;
    let block = [0x5a_u8; 4096];
    file.write_all(&block)?;
    file.sync_all()?;
    let start = Instant::now();
    let mut syncs = 0_u32;
    while start.elapsed() < span {
        file.write_all(&block)?;
        file.sync_data()?;
        syncs += 1;
    }
    Ok(f64::from(syncs) / start.elapsed().as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn measures_sync_rate_and_removes_scratch_file() {
        let dir = tempfile::tempdir().unwrap();
        assert!(disk_sync_rate(dir.path()).unwrap() > 0.0);
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
        assert!(disk_sync_rate(&dir.path().join("missing")).is_err());
    }
}
