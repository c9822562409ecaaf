//! The process's limit on open files, which includes connections.

use std::io;

use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// What is said with errors that come of it.
pub const ADVICE: &str = "raise the open file limit with LimitNOFILE= in a systemd unit or ulimit -n in a shell";

/// Takes as many as the system allows, and returns that; `u64::MAX`: it sets no limit. Programs are started with the least that any of them
/// needs, and may have far more if they ask.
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

/// Files and connections that are open now; `None`: the system does not tell.
pub fn in_use() -> Option<usize> {
    Some(std::fs::read_dir("/proc/self/fd").ok()?.count())
}

/// Whether an error says that no more can be opened.
pub fn is_used_up(error: &io::Error) -> bool {
    // Of this process, or of all together.
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn the_limit_is_raised_as_far_as_it_may_be() {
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
