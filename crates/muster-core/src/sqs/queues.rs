//! Creates, changes, purges and deletes SQS queues.

use super::command::{SqsAction, SqsCommand, SqsQueueChanges};
use super::row::{SqsQueueRow, SqsSweepRow};
use crate::apply::out_of_range;
use crate::collections::refs::TenantRef;
use crate::core::Core;
use crate::level::Feature;
use crate::memory::Demand;
use crate::protocol::hash::{Effect, digest};
use crate::protocol::ids::{Millis, Name, TenantId};
use crate::protocol::query::Acceptance;
use crate::protocol::reply::{Refusal, Reply};
use crate::ranges::{SQS_QUEUES_MAX, SQS_RETENTION_DEFAULT, SQS_TAGS_MAX};

/// The time after which a change of the deduplication scope takes effect, as on AWS.
const SCOPE_CHANGE_DELAY: Millis = 60_000;

impl Refusal {
    /// Returns the error for an SQS queue that does not exist.
    pub fn unknown_sqs_queue(name: &Name) -> Self {
        Self::NotFound {
            what: "the SQS queue".into(),
            name: name.clone(),
        }
    }
}

/// Applies changes to a list of pairs that is sorted by key.
fn merge(pairs: &mut Vec<(Name, Name)>, changes: Vec<(Name, Option<Name>)>) {
    for (key, value) in changes {
        match (pairs.binary_search_by(|(own, _)| own.cmp(&key)), value) {
            (Ok(at), Some(value)) => pairs[at].1 = value,
            (Ok(at), None) => drop(pairs.remove(at)),
            (Err(at), Some(value)) => pairs.insert(at, (key, value)),
            (Err(_), None) => {}
        }
    }
}

impl Core {
    pub(crate) fn sqs_command(&mut self, command: SqsCommand) -> Result<Reply, Refusal> {
        self.needs(Feature::SqsQueues)?;
        let (tenant, effect) = (self.tenant_number(&command.tenant)?.id(), digest(&command));
        let row = self
            .sqs_queue(tenant, &command.queue)
            .map(|row| SqsQueueRow::clone(row));
        match (command.action, row) {
            (SqsAction::Create(changes), None) => self.create_sqs_queue(tenant, command.queue, changes)?,
            (_, None) => return Err(Refusal::unknown_sqs_queue(&command.queue)),
            (SqsAction::Create(_), Some(_)) => {}
            (SqsAction::Change(changes), Some(row)) => self.change_sqs_queue(row, changes)?,
            (SqsAction::Purge, Some(row)) => {
                let (generation, emptied_at) = (self.next_generation(), self.meta.now);
                self.sqs.put(SqsQueueRow {
                    generation,
                    emptied_at,
                    ..row.clone()
                });
                self.end_generation(&row);
            }
            (SqsAction::Delete, Some(row)) => {
                self.sqs.remove(&(tenant, command.queue));
                self.end_generation(&row);
            }
            (SqsAction::StartMove { id, destination, rate }, Some(row)) => {
                self.start_move(row, id, destination, rate)?;
            }
            (SqsAction::CancelMove { id }, Some(row)) => self.cancel_move(row, id)?,
        }
        self.effects.note(Effect::SqsQueueSet, tenant.0, effect);
        Ok(Reply::Done)
    }

    fn next_generation(&mut self) -> u64 {
        self.entry.accepted += 1;
        self.next_sequence()
    }

    fn create_sqs_queue(&mut self, tenant: TenantId, name: Name, changes: SqsQueueChanges) -> Result<(), Refusal> {
        self.check_not_suspended(TenantRef::of(tenant))?;
        if self.sqs_queues(tenant, "").count() >= SQS_QUEUES_MAX {
            let allowed = format!("at most {SQS_QUEUES_MAX} SQS queues per tenant; delete a queue first");
            return Err(out_of_range("queues", SQS_QUEUES_MAX + 1, &allowed));
        }
        let row = SqsQueueRow {
            tenant,
            name,
            generation: self.next_generation(),
            emptied_at: self.meta.now,
            created_at: self.time_of_day(),
            changed_at: self.time_of_day(),
            retention: SQS_RETENTION_DEFAULT,
            dead_letter: None,
            deduplicates_per_group: changes.deduplicates_per_group.unwrap_or_default(),
            scope_changes_at: 0,
            attributes: Vec::new(),
            tags: Vec::new(),
            moves: Vec::new(),
            resends_left: None,
        };
        self.change_sqs_queue(row, changes)
    }

    fn change_sqs_queue(&mut self, mut row: SqsQueueRow, mut changes: SqsQueueChanges) -> Result<(), Refusal> {
        merge(&mut row.tags, std::mem::take(&mut changes.tags));
        if row.tags.len() > SQS_TAGS_MAX {
            return Err(out_of_range("tags", row.tags.len(), &format!("at most {SQS_TAGS_MAX}")));
        }
        if changes != SqsQueueChanges::default() {
            row.changed_at = self.time_of_day();
        }
        merge(&mut row.attributes, changes.attributes);
        row.retention = changes.retention.unwrap_or(row.retention);
        if let Some(policy) = changes.dead_letter {
            row.dead_letter = policy;
        }
        if let Some(per_group) = changes.deduplicates_per_group
            && per_group != row.deduplicates_per_group
        {
            let is_active = row.is_deduplicating_per_group(self.meta.now) == per_group;
            row.scope_changes_at = if is_active {
                0
            } else {
                self.meta.now + SCOPE_CHANGE_DELAY
            };
            row.deduplicates_per_group = per_group;
        }
        let before = self.sqs_queue(row.tenant, &row.name).map_or(0, |row| row.memory());
        self.check_memory(row.tenant, Demand::carried(row.memory()).less(before))?;
        self.sqs.put(row);
        Ok(())
    }

    /// Hides the messages of a queue that has just been purged or deleted, and schedules their cancellation. `before`
    /// is the queue's previous row.
    fn end_generation(&mut self, before: &SqsQueueRow) {
        let tenant = &self.tenants[TenantRef::of(before.tenant)];
        let mut lanes = self.lanes_of_queue(tenant, &before.name).to_vec();
        lanes.retain(|lane| self.is_purged(&self.dispatch.lanes()[*lane]));
        if lanes.is_empty() {
            return;
        }
        self.match_classes(&lanes);
        let start = Acceptance {
            at: before.emptied_at,
            sequence: 0,
        };
        let earlier = self.sqs.sweeps.get(&(before.tenant, before.name.clone()));
        self.sqs.sweeps.insert(SqsSweepRow {
            tenant: before.tenant,
            queue: before.name.clone(),
            from: earlier.map_or(start, |sweep| sweep.from.min(start)),
            until: self.meta.now,
        });
    }
}
