//! Enables (arms) failpoints as specified by the environment at startup, or by a file that is polled.
//!
//! Before a failpoint acts, it prints `failpoint NAME: ACTION` to standard error. The test harness counts these lines.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The environment variable that names the file listing the failpoints to enable; see [`arm`].
const FILE: &str = "MUSTER_FAILPOINTS";
/// The interval at which the failpoint file is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long a failpoint with the `pause` action blocks its thread: longer than a Raft heartbeat interval, but shorter
/// than an election timeout.
const PAUSE: Duration = Duration::from_millis(100);

/// Arms failpoints as specified by the environment.
///
/// `FAILPOINTS` arms points for the lifetime of the process, using the syntax of the `fail` crate:
/// `log.group.before_write=return(die);proposal.before=3*return(pause)`. `MUSTER_FAILPOINTS` names a file with one `NAME=ACTIONS`
/// entry per line. The file is applied at startup and whenever it changes, and points that are removed from it are
/// disarmed.
///
/// Muster defines three actions. `return(die)` terminates the process immediately, as if it were killed.
/// `return(error)` injects an error at a point that can return one. `return(pause)` blocks the thread for 100 ms.
pub fn arm() {
    // Leak the scenario so that the points stay armed until the process exits.
    std::mem::forget(fail::FailScenario::setup());
    let Some(file) = std::env::var_os(FILE).map(PathBuf::from) else {
        return;
    };
    let mut known = BTreeMap::new();
    sync_with_file(&file, &mut known);
    std::thread::spawn(move || {
        loop {
            std::thread::sleep(POLL_INTERVAL);
            sync_with_file(&file, &mut known);
        }
    });
}

/// Enables and disables failpoints to match the `NAME=ACTIONS` lines of `file`. A missing file is treated as empty.
fn sync_with_file(file: &Path, known: &mut BTreeMap<String, String>) {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let lines = text.lines().filter(|line| !line.trim().is_empty());
    let mut wanted = BTreeMap::new();
    for line in lines {
        match line.split_once('=') {
            Some((name, actions)) => drop(wanted.insert(name.trim().to_owned(), actions.trim().to_owned())),
            None => print_line(&format!("{}: {line:?} is not NAME=ACTIONS", file.display())),
        }
    }
    if wanted == *known {
        return;
    }
    for name in known.keys().filter(|name| !wanted.contains_key(*name)) {
        fail::remove(name);
    }
    for (name, actions) in &wanted {
        if known.get(name) != Some(actions)
            && let Err(reason) = fail::cfg(name, actions)
        {
            print_line(&format!("{name}={actions}: {reason}"));
        }
    }
    *known = wanted;
}

/// Performs the action configured for the failpoint `name`, if any. Returns true if the caller must return an error.
pub(crate) fn act(name: &'static str) -> bool {
    let Some(action) = armed_action(name) else { return false };
    print_line(&format!("{name}: {action}"));
    match action.as_str() {
        "die" => std::process::abort(),
        "pause" => std::thread::sleep(PAUSE),
        "error" => return true,
        other => panic!("failpoint {name}: unknown action {other:?}; expected die, error or pause"),
    }
    false
}

/// Panics because a failpoint that cannot return an error was configured with the `error` action.
pub(crate) fn misused(name: &'static str) -> ! {
    panic!("failpoint {name}: no error can be returned here")
}

/// Evaluates a failpoint and returns the argument of `return(…)`, if it is configured with that action. The `fail`
/// crate performs its other actions inside this call.
fn armed_action(name: &str) -> Option<String> {
    fail::fail_point!(name, |argument: Option<String>| Some(argument.unwrap_or_default()));
    None
}

/// Prints a line to standard error with a single write, so that it is not interleaved with the output of other threads.
fn print_line(what: &str) {
    // A failed write means that the reader is gone.
    let _ = std::io::stderr().write_all(format!("failpoint {what}\n").as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Injected, failpoint, injected};

    #[test]
    fn file_arms_and_disarms_points() {
        let file = std::env::temp_dir().join(format!("muster-failpoint-test-{}", std::process::id()));
        let mut known = BTreeMap::new();
        let mut read = |text: &str| {
            std::fs::write(&file, text).unwrap();
            sync_with_file(&file, &mut known);
        };
        read("test.one=return(error)\n\ntest.two=2*return(error)\n");
        assert_eq!(injected("test.one"), Some(Injected("test.one")));
        assert_eq!([(); 3].map(|()| injected("test.two").is_some()), [true, true, false]);
        assert_eq!(injected("test.three"), None);
        read("test.three=return(pause)\n");
        assert_eq!(injected("test.one"), None);
        let begun = std::time::Instant::now();
        failpoint!("test.three");
        assert!(begun.elapsed() >= PAUSE);
        std::fs::remove_file(&file).unwrap();
        sync_with_file(&file, &mut known);
        assert!(known.is_empty());
    }

    #[test]
    fn injected_error_returns_from_enclosing_function() {
        fn fails() -> std::io::Result<()> {
            failpoint!("test.fails", std::io::Error::from);
            Ok(())
        }
        fail::cfg("test.fails", "return(error)").unwrap();
        assert_eq!(
            fails().unwrap_err().to_string(),
            "failpoint test.fails: error injected by a test"
        );
    }
}
