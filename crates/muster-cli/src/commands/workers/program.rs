//! Checks that the command of `muster worker run` can start, so that a mistake does not affect every queued job.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The maximum number of bytes of a script's `#!` line that Linux reads.
const SHEBANG_BYTES_MAX: u64 = 256;

/// Checks that a worker's job command is executable and, if it is a script, that its interpreter can start. Returns the
/// reason if not.
pub(super) fn check(program: &Path) -> Result<(), String> {
    let name = program.display().to_string();
    let path = find(program).ok_or_else(|| format!("the command {name:?} was not found or is not executable"))?;
    let mut start = Vec::new();
    // A binary may be executable without being readable.
    let _ = File::open(path).and_then(|file| file.take(SHEBANG_BYTES_MAX).read_to_end(&mut start));
    let Some(line) = start
        .strip_prefix(b"#!")
        .and_then(|rest| rest.split(|byte| *byte == b'\n').next())
    else {
        return Ok(());
    };
    match std::str::from_utf8(line).ok().and_then(shebang_problem) {
        Some(problem) => Err(format!("the script {name:?} {problem}")),
        None => Ok(()),
    }
}

fn shebang_problem(line: &str) -> Option<String> {
    let words: Vec<_> = line.split([' ', '\t']).filter(|word| !word.is_empty()).collect();
    let interpreter = match words[..] {
        [env, name] if env.ends_with("/env") && !name.starts_with('-') => name,
        _ => words.first()?,
    };
    let is_missing = find(Path::new(interpreter)).is_none();
    // Some interpreters, such as Perl, accept a carriage return after an option. Shells do not.
    if line.ends_with('\r') && (is_missing || interpreter.ends_with("sh")) {
        return Some("has CRLF line endings; convert them to LF, for example with dos2unix".to_owned());
    }
    is_missing.then(|| format!("needs the interpreter {interpreter:?}, which was not found or is not executable"))
}

/// Looks for an executable file as a shell does.
fn find(program: &Path) -> Option<PathBuf> {
    let is_executable = |path: &PathBuf| {
        path.metadata()
            .is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
    };
    if program.components().count() > 1 {
        return Some(program.to_owned()).filter(is_executable);
    }
    let path = std::env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into());
    std::env::split_paths(&path)
        .map(|dir| dir.join(program))
        .find(is_executable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_shebang_lines_that_cannot_work_are_rejected() {
        for line in [
            "/bin/sh",
            " /bin/sh -e",
            "/usr/bin/env sh",
            "/usr/bin/env -S sh -e",
            "/bin/cat -u\r",
            "",
        ] {
            assert_eq!(shebang_problem(line), None, "{line:?}");
        }
        for (line, expected) in [
            ("/bin/sh\r", "CRLF"),
            ("/bin/sh -e\r", "CRLF"),
            ("/usr/bin/env cat\r", "CRLF"),
            ("/no/such/interpreter -x", "\"/no/such/interpreter\""),
            ("/usr/bin/env no-such-interpreter", "\"no-such-interpreter\""),
        ] {
            assert!(shebang_problem(line).unwrap().contains(expected), "{line:?}");
        }
    }
}
