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

/// What `cluster.toml` has besides, so that much happens in little time: the log is purged soon, mostly read from the disk,
/// and archived.
pub(super) fn tables(path: &Path) -> String {
    format!(
        "log_keep_bytes = \"1MiB\"\n\n[store]\nlog_tail = \"64KiB\"\nflush_interval = \"2s\"\n\n[backup]\nurl = \
         \"{}\"\nunsigned = true\ninterval = \"0s\"\narchive_interval = \"500ms\"\n",
        path.join("backups").display()
    )
}
