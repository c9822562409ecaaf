//! The manifest that describes a backup.

use jiff::Timestamp;
use muster_core::LiveCounts;
use muster_raft::StateFacts;
use muster_store::LogPosition;
use serde::{Deserialize, Serialize};

use crate::age::EncryptKey;
use crate::sealed::format;
use crate::serde_hex;

/// A position in the replicated log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// Term of the leader that proposed the entry.
    pub term: u64,
    /// The node id of the leader that proposed the entry.
    pub node: u64,
    /// Index of the entry.
    pub index: u64,
}

impl From<LogPosition> for Position {
    fn from(LogPosition { term, node, index }: LogPosition) -> Self {
        Self { term, node, index }
    }
}

impl From<Position> for LogPosition {
    fn from(Position { term, node, index }: Position) -> Self {
        Self { term, node, index }
    }
}

/// A member of the cluster at the time of the backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The node id.
    pub id: u64,
    /// Address for the other nodes.
    pub peer: String,
    /// Address for clients.
    pub api: String,
    /// True if the member is a voter.
    pub voter: bool,
}

/// The number of live (unfinished) jobs in each state, as recorded in a backup's manifest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Jobs {
    /// The number of jobs that are waiting for their start time.
    pub scheduled: u64,
    /// The number of jobs that are ready to start.
    pub available: u64,
    /// The number of jobs that are leased to a worker.
    pub running: u64,
    /// The number of jobs that are waiting for their backoff to end.
    pub retrying: u64,
    /// The number of jobs that are waiting for other jobs. Manifests written by release 0.2 lack this count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blocked: Option<u64>,
}

impl Jobs {
    /// Returns the number of live jobs in all states.
    pub fn total(&self) -> u64 {
        self.scheduled + self.available + self.running + self.retrying + self.blocked.unwrap_or(0)
    }
}

impl From<LiveCounts> for Jobs {
    fn from(live: LiveCounts) -> Self {
        Self {
            scheduled: live.scheduled,
            available: live.available,
            running: live.running,
            retrying: live.retrying,
            blocked: Some(live.blocked),
        }
    }
}

/// One file of the node's on-disk state, as listed in a backup's manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestFile {
    /// The file's name in the node's on-disk state store.
    pub name: String,
    /// The file's size.
    pub bytes: u64,
    /// The BLAKE3 hash of the content, which names the file's object in the location.
    #[serde(with = "serde_hex::digest")]
    pub blake3: [u8; 32],
}

/// The description of a backup: its cluster, log position, summary of the state and list of files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The version of the backup's format.
    pub format: u32,
    /// Name of the backup.
    pub id: String,
    /// The id of the cluster that was backed up.
    #[serde(with = "serde_hex::id")]
    pub cluster: u128,
    /// The id of the node whose state was backed up.
    pub node: u64,
    /// The version of Muster that wrote the backup.
    pub version: String,
    /// The version of the on-disk format of the backed-up files.
    pub store_format: u32,
    /// The last log entry that the backup includes.
    pub position: Position,
    /// When the backup was written, by the node's clock.
    pub created: Timestamp,
    /// The state machine's clock at the backed-up log position, in milliseconds since the Unix epoch.
    pub replicated_time_ms: u64,
    /// The offset that the cluster adds to the state machine's clock (`replicated_time_ms`) to get wall-clock time, in
    /// milliseconds.
    #[serde(default)]
    pub clock_offset: i64,
    /// The state machine's rolling hash at the backed-up log position, against which a restored state is checked.
    #[serde(with = "serde_hex::word")]
    pub state_hash: u64,
    /// The cluster's member nodes at the time of the backup.
    pub members: Vec<Member>,
    /// The number of unfinished jobs in the backup, by state.
    pub jobs: Jobs,
    /// The key to which the files are encrypted, or `None` if they are not encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encrypted_to: Option<EncryptKey>,
    /// The total size of the files before encryption.
    pub bytes: u64,
    /// The files, sorted by name.
    pub files: Vec<ManifestFile>,
}

impl Manifest {
    pub(crate) fn new(
        id: String,
        node: u64,
        facts: &StateFacts,
        files: Vec<ManifestFile>,
        encrypted_to: Option<EncryptKey>,
    ) -> Self {
        let member = |member: &muster_raft::MemberConfig| Member {
            id: member.id,
            peer: member.peer.clone(),
            api: member.api.clone(),
            voter: facts.voters.contains(&member.id),
        };
        Self {
            format: format(encrypted_to),
            id,
            cluster: facts.cluster,
            node,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            store_format: muster_store::FORMAT,
            position: facts.position.into(),
            created: Timestamp::now(),
            replicated_time_ms: facts.now,
            clock_offset: facts.clock_offset,
            state_hash: facts.state_hash,
            members: facts.members.iter().map(member).collect(),
            jobs: facts.live.into(),
            encrypted_to,
            bytes: files.iter().map(|file| file.bytes).sum(),
            files,
        }
    }

    /// Returns the wall-clock time of the backed-up state, in milliseconds since the Unix epoch.
    pub fn time_of_day(&self) -> u64 {
        self.replicated_time_ms.saturating_add_signed(self.clock_offset)
    }

    /// Checks that the state loaded from a backup has the log position, cluster id, hash, time and job counts that the
    /// manifest records.
    pub(crate) fn fits(&self, facts: &StateFacts) -> Result<(), String> {
        let check = |what: &str, found: String, expected: String| {
            if found == expected {
                return Ok(());
            }
            Err(format!("{what} is {found}, but the manifest specifies {expected}"))
        };
        check(
            "the position",
            format!("{:?}", Position::from(facts.position)),
            format!("{:?}", self.position),
        )?;
        check(
            "the cluster",
            format!("{:032x}", facts.cluster),
            format!("{:032x}", self.cluster),
        )?;
        check(
            "the state hash",
            format!("{:016x}", facts.state_hash),
            format!("{:016x}", self.state_hash),
        )?;
        check(
            "the replicated time",
            facts.now.to_string(),
            self.replicated_time_ms.to_string(),
        )?;
        let jobs = Jobs {
            blocked: self.jobs.blocked.and(Some(facts.live.blocked)),
            ..facts.live.into()
        };
        check(
            "the number of live jobs",
            format!("{jobs:?}"),
            format!("{:?}", self.jobs),
        )
    }
}

/// Formats a time in milliseconds since the Unix epoch for display.
pub(crate) fn time(ms: u64) -> String {
    let time = i64::try_from(ms)
        .ok()
        .and_then(|ms| Timestamp::from_millisecond(ms).ok());
    time.map_or_else(|| format!("{ms} ms"), |time| time.to_string())
}
