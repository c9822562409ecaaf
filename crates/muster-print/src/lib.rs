//! Standard output and standard error of every command.
//!
//! This crate is internal to Muster and has no stable API.
//!
//! All text passes through [`escape`], because much of it comes from other users of the cluster.
//!
//! `println!` and `eprintln!` panic when the reader has exited (`muster job list | head -1`). Here that is not an error, and the
//! command exits normally. Output that is lost for another reason, such as a full disk, is reported and makes the command fail.

mod escape;

use std::fmt::Display;
use std::io::{ErrorKind, IsTerminal, Result, Write};
use std::sync::atomic::{AtomicBool, Ordering};

pub use escape::{escape, escape_line, is_unsafe};

static READER_GONE: AtomicBool = AtomicBool::new(false);
static LOST: AtomicBool = AtomicBool::new(false);

/// Writes a line to standard output, with characters that could control a terminal escaped.
pub fn line(text: impl Display) {
    write(escape(&format!("{text}\n")).as_bytes());
}

/// Writes a line that contains the command's own terminal styling. The caller must have escaped everything else in it.
pub fn styled_line(text: &str) {
    write(format!("{text}\n").as_bytes());
}

/// Writes data to standard output: unchanged to a file or pipe, and as escaped text to a terminal.
pub fn bytes(bytes: &[u8]) {
    if std::io::stdout().is_terminal() {
        write(escape(&String::from_utf8_lossy(bytes)).as_bytes());
    } else {
        write(bytes);
    }
}

fn write(bytes: &[u8]) {
    let mut out = std::io::stdout().lock();
    // Flush now, because errors are ignored when the buffer is flushed at process exit.
    let written = out.write_all(bytes).and_then(|()| out.flush());
    drop(out);
    handle_write_result(written);
}

/// Writes a line to standard error, with characters that could control a terminal escaped. A failure is ignored,
/// because there is nowhere to report it.
pub fn remark(text: impl Display) {
    let _ = std::io::stderr().write_all(escape(&format!("{text}\n")).as_bytes());
}

/// Returns true if the reader of standard output has closed the pipe. A command that only prints can then stop.
pub fn reader_is_gone() -> bool {
    READER_GONE.load(Ordering::Relaxed)
}

/// Returns true if a write to standard output failed for a reason other than a closed pipe. The error has already been
/// reported.
pub fn is_lost() -> bool {
    LOST.load(Ordering::Relaxed)
}

fn handle_write_result(written: Result<()>) {
    match written {
        Ok(()) => {}
        Err(error) if error.kind() == ErrorKind::BrokenPipe => READER_GONE.store(true, Ordering::Relaxed),
        Err(error) => {
            if !LOST.swap(true, Ordering::Relaxed) {
                remark(format_args!("error: cannot write to standard output: {error}"));
            }
        }
    }
}
