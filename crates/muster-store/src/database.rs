//! Options and helpers shared by the RocksDB databases.

use rocksdb::Options;

use crate::{Error, Result};

/// The limit of open files for a database that is only scanned sequentially or created.
pub(crate) const FEW_FILES: usize = 64;

/// Returns the base options for a database.
///
/// Automatic recovery is disabled. By default, RocksDB retries a failed write or sync in the background indefinitely,
/// but the operating system may have dropped the unwritten data and report success on the retry. A failure is therefore
/// final, and the next start checks what is on disk. This option does not cover a full disk, after which RocksDB writes
/// new files.
///
/// Flushes and compactions may use half of the cores, with a minimum of two threads and a maximum of eight.
///
/// By default, RocksDB keeps all its files open, and the history gains more files every day. Above `files_max` it
/// closes the least recently read files.
pub(crate) fn options(files_max: usize) -> Result<Options> {
    let prepared = Options::default().get_options_from_string("max_bgerror_resume_count=0");
    let mut options = prepared.map_err(Error::database("preparing options"))?;
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    options.set_max_background_jobs((cores / 2).clamp(2, 8) as i32);
    // By default the manifest grows to 1 GiB, and every snapshot and backup contains a copy.
    options.set_max_manifest_file_size(16 << 20);
    options.set_max_open_files(i32::try_from(files_max).unwrap_or(i32::MAX));
    Ok(options)
}
