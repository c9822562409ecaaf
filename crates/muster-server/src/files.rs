//! Divides the open-file limit among databases, peers and clients, so that clients cannot exhaust the descriptors that
//! the others need.

/// What a system allows that was never told of more.
pub(crate) const USUAL: u64 = 1_024;
/// Logs, listeners, threads, backups, calls of the process itself.
const BASE: u64 = 192;
/// Connections of the other nodes, of which each needs four.
const PEERS: u64 = 256;
/// Files of the databases: what is read often, also of a history of terabytes.
const DATABASES: u64 = 10_000;

/// Parts of the files that a node may have open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FilePlan {
    /// All together.
    pub(crate) limit: u64,
    /// Files of the databases.
    pub(crate) databases: usize,
    /// Connections that other nodes make.
    pub(crate) peers: usize,
    /// Connections of clients and workers.
    pub(crate) clients: usize,
}

impl FilePlan {
    /// `calls`: connections that local workers make. `clients_max`: more of theirs are not wanted.
    pub(crate) fn new(limit: u64, calls: u64, clients_max: usize) -> Self {
        let base = (BASE + calls).min(limit / 4);
        let peers = PEERS.min(limit / 4);
        let rest = limit - base - peers;
        let databases = (rest / 2).min(DATABASES);
        let count = |files: u64| usize::try_from(files).unwrap_or(usize::MAX);
        Self {
            limit,
            databases: count(databases),
            peers: count(peers),
            clients: count(rest - databases).min(clients_max),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_are_no_more_than_the_whole() {
        for (limit, calls) in [
            (256, 0),
            (1_024, 0),
            (1_024, 10_000),
            (4_096, 500),
            (1 << 20, 10_000),
            (u64::MAX, 0),
        ] {
            let plan = FilePlan::new(limit, calls, usize::MAX);
            let parts = plan.databases + plan.peers + plan.clients;
            assert!(parts as u64 <= limit - (BASE + calls).min(limit / 4), "{plan:?}");
            assert!(
                plan.peers >= 64 && plan.databases >= 64 && plan.clients >= 64,
                "{plan:?}"
            );
        }
    }

    #[test]
    fn what_is_usual_is_as_the_manual_has_it() {
        let parts = |limit| {
            let plan = FilePlan::new(limit, 0, 16_384);
            (plan.databases, plan.peers, plan.clients)
        };
        assert_eq!(parts(1_024), (288, 256, 288));
        assert_eq!(parts(524_288), (10_000, 256, 16_384));
    }
}
