//! The applied state of this node.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use muster_core::{
    AuditRecord, Command, CommandBatch, Core, Event, JobRow, LiveCounts, NodeId, Removal, Row, Timestamp,
};
use muster_store::{Checkpoint, LogPosition, Restored};
use openraft::EntryPayload;

use crate::convert;
use crate::error::Error;
use crate::membership;
use crate::options::MemberConfig;
use crate::types::{Entry, LogId, Membership, StoredMembership};

/// What a state contains, in short.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateFacts {
    /// The cluster it belongs to.
    pub cluster: u128,
    /// The last log entry contained.
    pub position: LogPosition,
    /// Replicated time.
    pub now: Timestamp,
    /// What is added to it for the time of day, in milliseconds.
    pub clock_offset: i64,
    /// Rolling hash of applied effects.
    pub state_hash: u64,
    /// Live jobs.
    pub live: LiveCounts,
    /// Members of the cluster as of there, by id.
    pub members: Vec<MemberConfig>,
    /// Those of them that vote.
    pub voters: Vec<NodeId>,
}

impl StateFacts {
    /// The cluster's time of day.
    pub fn time_of_day(&self) -> Timestamp {
        self.now.saturating_add_signed(self.clock_offset)
    }
}

/// An entry with its batch decoded, which takes time and needs no state.
pub(crate) struct Decoded {
    pub(crate) id: LogId,
    work: Work,
}

enum Work {
    Nothing,
    Commands(CommandBatch),
    Members(Membership),
}

impl Decoded {
    /// `known`: the batch that the entry was made of, if it is at hand.
    pub(crate) fn new(entry: Entry, known: Option<CommandBatch>) -> io::Result<Self> {
        let work = match (entry.payload, known) {
            (EntryPayload::Blank, _) => Work::Nothing,
            (EntryPayload::Normal(_), Some(batch)) => Work::Commands(batch),
            (EntryPayload::Normal(data), None) => {
                Work::Commands(muster_store::codec::decode_batch(&data.0).map_err(io::Error::other)?)
            }
            (EntryPayload::Membership(members), _) => Work::Members(members),
        };
        Ok(Self { id: entry.log_id, work })
    }

    /// The commands of the batch; none in an entry of Raft itself.
    pub(crate) fn commands(&self) -> &[Command] {
        match &self.work {
            Work::Commands(batch) => &batch.commands,
            Work::Nothing | Work::Members(_) => &[],
        }
    }

    /// The feature level that it brings into force, if it does.
    pub(crate) fn sets_level(&self) -> Option<u32> {
        self.commands().iter().filter_map(Command::sets_level).max()
    }
}

/// The core with its place in the log and what the next checkpoint must write beside its changes.
#[derive(Default)]
pub(crate) struct AppliedState {
    pub(crate) core: Core,
    /// The last entry applied.
    pub(crate) last: Option<LogId>,
    /// The membership applied last.
    pub(crate) membership: StoredMembership,
    /// Jobs that ended since the last checkpoint.
    pub(crate) ended: Vec<Arc<JobRow>>,
    /// Removals from the history since then.
    removed: Vec<Arc<Removal>>,
    /// Records of calls since then.
    audited: Vec<Arc<AuditRecord>>,
}

impl AppliedState {
    /// The state as it was saved.
    pub(crate) fn restore(loaded: Restored) -> Result<Self, Error> {
        let damaged = |text: String| Error::Storage(format!("could not restore the saved state: {text}"));
        let mut core = loaded.core.map_err(|err| damaged(err.to_string()))?;
        let membership =
            convert::stored_membership_from_bytes(loaded.membership).map_err(|err| damaged(err.to_string()))?;

        core.adopt_members(&convert::core_members(membership.membership()));
        Ok(Self {
            core,
            last: loaded.applied.map(convert::log_id),
            membership,
            ended: Vec::new(),
            removed: Vec::new(),
            audited: Vec::new(),
        })
    }

    /// Applies the next entry. After an error the state is half-changed and must not be used any more.
    pub(crate) fn apply(&mut self, entry: Decoded) -> io::Result<muster_core::Applied> {
        let index = entry.id.index;
        let core = &mut self.core;
        let (batch, members) = match entry.work {
            Work::Nothing => (None, None),
            Work::Commands(batch) => (Some(batch), None),
            Work::Members(members) => (None, Some(members)),
        };
        let roll = members.as_ref().map(convert::core_members);
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            if let Some(batch) = batch {
                core.apply(index, batch)
            } else if let Some(roll) = roll {
                core.set_members(index, &roll)
            } else {
                core.skip(index);
                Default::default()
            }
        }));
        // A broken invariant: the same entry would break every replica, so none may go on with a half-changed state.
        let outcome = outcome.map_err(|_| io::Error::other(format!("applying log entry {index} panicked")))?;
        self.last = Some(entry.id);
        if let Some(members) = members {
            self.membership = StoredMembership::new(Some(entry.id), members);
        }
        self.note_ended(&outcome.events);
        Ok(outcome)
    }

    /// Remembers for the next checkpoint what becomes of the history and of the audit log.
    pub(crate) fn note_ended(&mut self, events: &[Event]) {
        for event in events {
            match event {
                Event::JobEnded(row) | Event::CallMerged(row) => self.ended.push(row.clone()),
                Event::HistoryRemoved(removal) => self.removed.push(removal.clone()),
                Event::Audited(record) => self.audited.push(record.clone()),
                _ => {}
            }
        }
    }

    /// What it contains; `None` before the first entry.
    pub(crate) fn facts(&self) -> Option<StateFacts> {
        let meta = self.core.meta();
        Some(StateFacts {
            cluster: meta.cluster,
            position: convert::position(self.last?),
            now: meta.now,
            clock_offset: meta.clock_offset,
            state_hash: meta.hash,
            live: self.core.live(),
            members: self.members(),
            voters: self.membership.voter_ids().collect(),
        })
    }

    /// The members by the membership applied last.
    pub(crate) fn members(&self) -> Vec<MemberConfig> {
        membership::Membership::from(&self.membership).members
    }

    /// Takes what changed since it was last called, beside rows that were taken ahead of it.
    pub(crate) fn take_checkpoint(&mut self, ahead: Vec<Row>) -> Checkpoint {
        Checkpoint {
            ahead,
            changes: self.core.take_changes(),
            ended: std::mem::take(&mut self.ended),
            removed: std::mem::take(&mut self.removed),
            audited: std::mem::take(&mut self.audited),
            applied: self.last.map(convert::position),
            membership: convert::stored_membership_bytes(&self.membership),
        }
    }
}
