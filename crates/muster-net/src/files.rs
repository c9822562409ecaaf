//! The process's limit on open files, which includes connections.

use std::io;

use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Advice that accompanies errors caused by the open file limit.
pub const ADVICE: &str = "raise the open file limit with LimitNOFILE= in a systemd unit or ulimit -n in a shell";

/// The soft limit to request if there is no hard limit. It is `OPEN_MAX` of macOS, whose kernel enforces a maximum that
/// the hard limit does not show.
const WITHOUT_HARD_LIMIT: u64 = 10_240;

/// Raises the process's soft limit on open files as far as the system allows and returns the resulting limit, or
/// `u64::MAX` if there is none. Processes start with a low soft limit, and the hard limit is usually much higher.
pub fn raise_limit() -> u64 {
    raise(getrlimit(Resource::Nofile), |limit| {
        setrlimit(Resource::Nofile, limit).is_ok()
    })
}

/// Requests the hard limit, and halves the request until `set` accepts it. Never lowers the current limit.
fn raise(Rlimit { current, maximum }: Rlimit, set: impl Fn(Rlimit) -> bool) -> u64 {
    let current = current.unwrap_or(u64::MAX);
    std::iter::successors(maximum.or(Some(WITHOUT_HARD_LIMIT)), |files| Some(files / 2))
        .take_while(|files| *files > current)
        .find(|files| {
            set(Rlimit {
                current: Some(*files),
                maximum,
            })
        })
        .unwrap_or(current)
}

/// Returns the number of open file descriptors, or `None` if the system does not report it.
pub fn in_use() -> Option<usize> {
    let descriptors = std::fs::read_dir("/proc/self/fd").or_else(|_| std::fs::read_dir("/dev/fd"));
    Some(descriptors.ok()?.count())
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
    fn rejected_limit_falls_back_to_lower_values() {
        for (current, maximum, allowed, expected) in [
            (Some(256), None, 24_576, 10_240),
            (Some(256), None, 4_000, 2_560),
            (Some(256), Some(65_536), 24_576, 16_384),
            (Some(256), None, 0, 256),
            (Some(20_000), None, 24_576, 20_000),
            (None, None, 24_576, u64::MAX),
        ] {
            let set = |limit: Rlimit| limit.maximum == maximum && limit.current.is_some_and(|files| files <= allowed);
            assert_eq!(raise(Rlimit { current, maximum }, set), expected);
        }
    }

    #[cfg(target_os = "linux")]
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
