//! Selects the active mutant. `scripts/mutants` adds this file to its copy of the crate under test.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};

/// The value of `ACTIVE` before the id of the active mutant has been read from the environment.
const UNREAD: u32 = u32::MAX;
/// The lowest value of `ACTIVE` that is not a mutant id. Such values select the slow path, which reads the environment
/// or records the mutants that a test reaches.
const RECORDING: u32 = u32::MAX - 1;

static ACTIVE: AtomicU32 = AtomicU32::new(UNREAD);
static REACHED: [AtomicBool; 1 << 16] = [const { AtomicBool::new(false) }; 1 << 16];
static RECORD: OnceLock<Option<File>> = OnceLock::new();

/// Returns whether the mutant `id` is active.
#[inline]
pub(crate) fn on(id: u32) -> bool {
    let active = ACTIVE.load(Relaxed);
    if active >= RECORDING { on_slow_path(id) } else { active == id }
}

#[cold]
fn on_slow_path(id: u32) -> bool {
    let record = RECORD.get_or_init(|| {
        let file = std::env::var_os("MUSTER_MUTANTS_REACHED")?;
        OpenOptions::new().create(true).append(true).open(file).ok()
    });
    let Some(mut file) = record.as_ref() else {
        let chosen = std::env::var("MUSTER_MUTANT").ok().and_then(|text| text.parse().ok());
        ACTIVE.store(chosen.unwrap_or(0), Relaxed);
        return chosen == Some(id);
    };
    // Write immediately, because the test process may exit abnormally.
    if !REACHED[id as usize].swap(true, Relaxed) {
        let _ = file.write_all(format!("{id}\n").as_bytes());
    }
    false
}
