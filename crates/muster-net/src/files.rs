//! The process's limit on open files, which includes connections.

use std::io;

use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Advice that accompanies errors caused by the open file limit.
pub const ADVICE: &str = "raise the open file limit with LimitNOFILE= in a systemd unit or ulimit -n in a shell";

/// Raises the process's soft limit on open files to the hard limit and returns the resulting limit, or `u64::MAX` if
/// there is none. Processes start with a low soft limit, and the hard limit is usually much higher.
pub fn raise_limit() -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let highest = Rlimit {
        current: maximum,
        maximum,
    };
    if current == maximum || setrlimit(Resource::Nofile, highest).is_err() {
        return current.unwrap_or(u64::MAX);
    }
    maximum.unwrap_or(u64::MAX)
}

/// Returns the number of open file descriptors, or `None` if the system does not report it.
pub fn in_use() -> Option<usize> {
    Some(std::fs::read_dir("/proc/self/fd").ok()?.count())
}

/// Returns whether an error means that file descriptors are exhausted.
pub fn is_used_up(error: &io::Error) -> bool {
    // The per-process limit and the system-wide limit.
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn soft_limit_is_raised_to_hard_limit() {
        let maximum = getrlimit(Resource::Nofile).maximum;
        setrlimit(
            Resource::Nofile,
            Rlimit {
                current: Some(512),
                maximum,
            },
        )
        .unwrap();
        assert_eq!(raise_limit(), maximum.unwrap_or(u64::MAX));
        assert_eq!(getrlimit(Resource::Nofile).current, maximum);
    }
}
