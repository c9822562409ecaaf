//! Arms each failpoint on a real cluster under load, to crash, fail or pause. See `docs/internals/testing.md`.

mod campaign;
mod outcome;
mod plan;
mod points;
mod trial;
mod triggers;

use std::path::Path;

pub use campaign::{Settings, run};
pub use outcome::Outcome;
pub use points::{Point, list, points};

/// Returns additional settings for `cluster.toml` that exercise many code paths quickly: the log is purged early, read
/// mostly from disk, and archived.
pub(super) fn tables(path: &Path) -> String {
    format!(
        "log_keep_bytes = \"1MiB\"\n\n[store]\nlog_tail = \"64KiB\"\nflush_interval = \"2s\"\n\n[backup]\nurl = \
         \"{}\"\nunsigned = true\ninterval = \"0s\"\narchive_interval = \"500ms\"\n",
        path.join("backups").display()
    )
}
