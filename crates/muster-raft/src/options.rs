//! Required and tunable options of the Raft layer.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_core::NodeId;
use muster_tls::Tls;

use crate::cluster::join::JoinToken;
use crate::error::Error;
use crate::proposer::for_jobs;
use crate::resources::memory::LIMIT_MIN;
use crate::test_hooks::TestHooks;

/// A node of the cluster, as listed in the configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberConfig {
    /// The node's id, starting at 1. Ids are never reused, even after a node's disk is lost.
    pub id: NodeId,
    /// Address for other nodes, `host:port`.
    pub peer: String,
    /// Address for clients, `host:port`.
    pub api: String,
}

/// Options of the replicated log on one node.
#[derive(Clone, Debug)]
pub struct RaftOptions {
    /// This node's id, which must be listed in `members`.
    pub node: NodeId,
    /// All configured nodes, including this one. They become the membership when the cluster first starts. After that,
    /// the log holds the membership, and this list only names the nodes to contact first.
    pub members: Vec<MemberConfig>,
    /// Addresses that override the `peer` addresses of other nodes, for example to connect through a local tunnel or
    /// proxy. Default: none.
    pub dial: BTreeMap<NodeId, String>,
    /// The token with which a new node joins an existing cluster instead of creating one from `members`. It is ignored
    /// once the node has joined. Default: none.
    pub join: Option<JoinToken>,
    /// Allows the node to start even if the membership has different addresses for it, and connects to the other nodes
    /// at their addresses in `members`. Use this after the whole cluster has moved, until its addresses are updated.
    /// Default: false.
    pub moved: bool,
    /// Certificates for connections between nodes. Default: none, which leaves the connections unencrypted.
    pub tls: Option<Tls>,
    /// The maximum number of concurrent incoming peer connections. Each peer opens four. Default 256, at least 1.
    pub connections_max: usize,
    /// Interval of the leader's heartbeats. Default 100 ms.
    pub heartbeat: Duration,
    /// The minimum time without contact from the leader before a follower stands for election. The effective value is
    /// at least half of `election_max` plus two heartbeats, the time that a vote may take. Default 500 ms, or
    /// effectively 650 ms.
    pub election_min: Duration,
    /// The maximum time without contact from the leader before a follower stands for election. Each node picks a random
    /// timeout between the two limits. Default 900 ms.
    pub election_max: Duration,
    /// The bytes of log to retain for members that have been offline. The excess is purged once the state is flushed to
    /// disk, and a member that needs purged entries receives a snapshot. Default 256 MiB, at least 1 MiB.
    pub log_keep_bytes: u64,
    /// The age at which entries are purged even if the log is small. Default 1 hour, at least 1 minute.
    pub log_keep: Duration,
    /// Log entries that have not been archived in object storage ([`crate::Raft::archived`]) are retained until the log
    /// reaches this size in bytes. With 0, purging does not wait for an archive. Default 0.
    pub log_hold_bytes: u64,
    /// The interval, in log entries, at which nodes compare the hashes of their states to detect divergence. Default
    /// 4,096, at least 1.
    pub state_hash_every: u64,
    /// The highest feature level that this node supports. Default [`muster_core::LEVEL_MAX`]; a lower value makes the
    /// node behave like an older version.
    pub level_max: u32,
    /// The maximum number of commands in one log entry. Default 4,096.
    pub entry_commands_max: usize,
    /// The encoded size in bytes up to which commands are combined into one entry. A larger command gets an entry of
    /// its own. Default 512 KiB.
    pub entry_bytes: usize,
    /// The maximum size of one command in bytes. Larger commands are rejected. Default 20 MiB.
    pub command_bytes_max: usize,
    /// The leader proposes no large log entry while it has this many that are not applied, 1–16. Default 4. A small
    /// entry waits while two are in flight, but at most for [`crate::PIPELINE_INTERVAL`].
    pub entries_in_flight_max: usize,
    /// The maximum number of commands that may wait to be proposed on this node. Further calls are rejected. Default
    /// 65,536.
    pub waiting_commands_max: usize,
    /// The maximum total size in bytes of the commands that may wait to be proposed on this node. Further calls are
    /// rejected. Default 128 MiB.
    pub waiting_bytes_max: usize,
    /// The leader rejects a tenant's new jobs while the tenant's earlier jobs have been waiting to be proposed for
    /// longer than this. Default 1 s, at least 100 ms.
    pub lag_max: Duration,
    /// The number of waiting jobs above which a tenant counts as flooding. While another tenant is active, all floods
    /// together get this many jobs per log entry. Slow commits raise the limit. Default 256, at least 1.
    pub flood_jobs: usize,
    /// The memory limit for live jobs in bytes. The smallest limit among the members applies. At least 16 MiB, or 0 for
    /// no limit. Default 0.
    pub jobs_memory: u64,
    /// The limit for the size of all live jobs, whether in memory or on disk, or 0 for no limit. The smallest limit among
    /// the members applies. Default: a quarter of the file system, or no limit if `jobs_memory` is 0.
    pub backlog_limit: Option<u64>,
    /// The hooks through which `muster test-server` controls time and injects faults. Nothing else sets them. Default:
    /// none.
    pub test_hooks: Option<TestHooks>,
}

impl RaftOptions {
    /// Returns the default options for `node`, which is one of `members`.
    pub fn new(node: NodeId, members: Vec<MemberConfig>) -> Self {
        Self {
            node,
            members,
            dial: BTreeMap::new(),
            join: None,
            moved: false,
            tls: None,
            connections_max: 256,
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(500),
            election_max: Duration::from_millis(900),
            log_keep_bytes: 256 << 20,
            log_keep: Duration::from_hours(1),
            log_hold_bytes: 0,
            state_hash_every: 4_096,
            level_max: muster_core::LEVEL_MAX,
            entry_commands_max: 4_096,
            entry_bytes: 512 << 10,
            command_bytes_max: 20 << 20,
            entries_in_flight_max: 4,
            waiting_commands_max: 65_536,
            waiting_bytes_max: 128 << 20,
            lag_max: Duration::from_secs(1),
            flood_jobs: 256,
            jobs_memory: 0,
            backlog_limit: None,
            test_hooks: None,
        }
    }

    /// Checks that the options are in range and consistent with each other.
    pub fn validate(&self) -> Result<(), Error> {
        let invalid = |text: String| Err(Error::Options(text));
        if !self.members.iter().any(|member| member.id == self.node) {
            return invalid(format!("node {} is not among the configured members", self.node));
        }
        let mut ids: Vec<_> = self.members.iter().map(|member| member.id).collect();
        ids.sort_unstable();
        if ids.contains(&0) || ids.windows(2).any(|pair| pair[0] == pair[1]) {
            return invalid(format!("member ids are {ids:?}; expected distinct ids greater than 0"));
        }
        if let Some(token) = self.join.as_ref().filter(|token| token.node != self.node) {
            return invalid(format!(
                "the join token is for node {}, but this is node {}",
                token.node, self.node
            ));
        }
        if self.join.is_some() && self.members.len() < 2 {
            return invalid(format!(
                "node {} cannot join, because its configuration lists no other member; add at least one existing \
                 member",
                self.node
            ));
        }
        if self.connections_max == 0 {
            return invalid("connections_max is 0; expected at least 1".to_owned());
        }
        if self.heartbeat < Duration::from_millis(1) {
            return invalid(format!("heartbeat is {:?}; expected at least 1ms", self.heartbeat));
        }
        if self.election_min < self.heartbeat * 3 {
            return invalid(format!(
                "election_min is {:?}; expected at least three times the heartbeat of {:?}",
                self.election_min, self.heartbeat
            ));
        }
        if self.election_max <= self.election_min {
            return invalid(format!(
                "election_max is {:?}; expected more than election_min, which is {:?}",
                self.election_max, self.election_min
            ));
        }
        if self.election_max < self.heartbeat * 5 {
            return invalid(format!(
                "election_max is {:?}; expected at least five times the heartbeat of {:?}",
                self.election_max, self.heartbeat
            ));
        }
        if self.log_keep_bytes < 1 << 20 {
            return invalid(format!(
                "log_keep_bytes is {} bytes; expected at least 1 MiB",
                self.log_keep_bytes
            ));
        }
        if self.log_keep < Duration::from_mins(1) {
            return invalid(format!("log_keep is {:?}; expected at least 1 minute", self.log_keep));
        }
        if self.log_hold_bytes != 0 && self.log_hold_bytes < self.log_keep_bytes {
            return invalid(format!(
                "log_hold_bytes is {} bytes; expected 0 or at least log_keep_bytes, which is {} bytes",
                self.log_hold_bytes, self.log_keep_bytes
            ));
        }
        if self.state_hash_every == 0 {
            return invalid("state_hash_every is 0; expected at least 1".to_owned());
        }
        if !(1..=16).contains(&self.entries_in_flight_max) || self.entry_commands_max == 0 {
            return invalid(
                "entries_in_flight_max must be 1 to 16, and entry_commands_max must be greater than 0".to_owned(),
            );
        }
        if self.command_bytes_max > 20 << 20 || self.entry_bytes > self.command_bytes_max {
            return invalid("command_bytes_max must be at most 20 MiB and at least entry_bytes".to_owned());
        }
        if for_jobs(self.waiting_bytes_max) < self.command_bytes_max
            || for_jobs(self.waiting_commands_max) < self.entry_commands_max
        {
            return invalid("the limits on waiting commands must allow at least one full entry".to_owned());
        }
        if self.lag_max < Duration::from_millis(100) {
            return invalid(format!("lag_max is {:?}; expected at least 100ms", self.lag_max));
        }
        if self.flood_jobs == 0 {
            return invalid("flood_jobs is 0; expected at least 1".to_owned());
        }
        if (1..LIMIT_MIN).contains(&self.jobs_memory) {
            return invalid(format!(
                "jobs_memory is {} bytes; expected 0 or at least 16 MiB",
                self.jobs_memory
            ));
        }
        Ok(())
    }

    /// Returns openraft's minimum and maximum election timeouts. In openraft, a follower first waits for the leader's
    /// lease, which equals the maximum timeout, and then for a random timeout between the two. The sum corresponds to
    /// `election_min` and `election_max`.
    pub(crate) fn election_timeouts(&self) -> (Duration, Duration) {
        let lease = self.election_max / 2;
        let least = self.election_min.saturating_sub(lease).max(self.heartbeat * 2);
        (least, lease)
    }

    /// Returns the timeout of a heartbeat response, which must exceed the round-trip time to a majority. openraft
    /// requires it to be less than its minimum election timeout.
    pub(crate) fn heartbeat_timeout(&self) -> Duration {
        (2 * self.heartbeat).saturating_sub(Duration::from_millis(1))
    }

    /// Returns the configured member with this id.
    pub(crate) fn member(&self, id: NodeId) -> Option<&MemberConfig> {
        self.members.iter().find(|member| member.id == id)
    }

    /// Returns this node's entry in the configuration.
    pub(crate) fn own(&self) -> MemberConfig {
        self.member(self.node).cloned().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn election_timeouts_match_configured_range() {
        let member = MemberConfig {
            id: 1,
            ..MemberConfig::default()
        };
        let mut options = RaftOptions::new(1, vec![member]);
        for (min, max, expected) in [
            (500, 900, (200, 450)),
            (800, 1_000, (300, 500)),
            (1_000, 3_000, (200, 1_500)),
        ] {
            options.election_min = Duration::from_millis(min);
            options.election_max = Duration::from_millis(max);
            assert!(options.validate().is_ok());
            let (least, lease) = options.election_timeouts();
            assert_eq!((least.as_millis(), lease.as_millis()), expected, "{min}-{max}");
            assert!(least < lease && options.heartbeat_timeout() < least);
        }
    }
}
