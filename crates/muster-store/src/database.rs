//! Options and helpers shared by the RocksDB databases.

use rocksdb::Options;

use crate::{Error, Result};

/// Open files of a database that is read from end to end, or only made.
pub(crate) const FEW_FILES: usize = 64;

/// Options to begin with.
///
/// RocksDB would by itself try again after a failed write or sync, in the background and for ever. That is not wanted: the
/// system may have dropped what it could not write and report success the next time. A failure is final, and the next start
/// finds out what is there.
///
/// Flushes and merges may take half of the cores, but two threads at least and eight at most.
///
/// Of its files RocksDB would by itself keep every one open, and history has more of them every day. With `files_max` it closes those that were
/// not read lately.
pub(crate) fn options(files_max: usize) -> Result<Options> {
    let prepared = Options::default().get_options_from_string("max_bgerror_resume_count=0");
    let mut options = prepared.map_err(Error::database("preparing options"))?;
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    options.set_max_background_jobs((cores / 2).clamp(2, 8) as i32);
    options.set_max_open_files(i32::try_from(files_max).unwrap_or(i32::MAX));
    Ok(options)
}
