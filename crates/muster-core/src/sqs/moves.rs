//! Move tasks, which return the messages of a dead-letter queue to other queues. Ticks drive them, so they continue
//! under any leader.

use std::sync::Arc;

use bytes::Bytes;

use super::row::{MoveStatus, MoveTask, SqsMessage, SqsQueueRow};
use crate::apply::out_of_range;
use crate::cold::LOAD_BYTES_MAX;
use crate::collections::refs::{LaneRef, TenantRef};
use crate::core::Core;
use crate::jobs::job::{JobError, JobState};
use crate::protocol::ids::Name;
use crate::protocol::reply::Refusal;
use crate::tenants::gcra;

/// The number of move tasks that a queue remembers.
const TASKS_MAX: usize = 10;
/// The number of messages after which a tick serves no further move task.
const MOVES_MAX: u32 = 1_000;

impl Core {
    pub(super) fn start_move(
        &mut self,
        mut queue: SqsQueueRow,
        id: u128,
        destination: Option<Name>,
        rate: u32,
    ) -> Result<(), Refusal> {
        if queue.running_move().is_some() {
            return Err(out_of_range("move_tasks", 2, "one running task per queue"));
        }
        self.check_not_suspended(TenantRef::of(queue.tenant))?;
        let counts = self.sqs_counts(&queue);
        let mut task = MoveTask {
            id,
            destination,
            rate,
            started_at: self.time_of_day(),
            // In a FIFO queue, a received message that returns must move before the rest of its group.
            total: counts.visible + if queue.is_fifo() { counts.in_flight } else { 0 },
            moved: 0,
            arrival: 0,
            status: MoveStatus::Running,
        };
        // The task starts without tokens, so that it never exceeds its rate.
        let limit = task.rate_limit();
        task.arrival = gcra::take(&limit, 0, self.meta.now, limit.burst);
        queue.moves.insert(0, task);
        queue.moves.truncate(TASKS_MAX);
        self.sqs.put(queue);
        Ok(())
    }

    pub(super) fn cancel_move(&mut self, mut queue: SqsQueueRow, id: u128) -> Result<(), Refusal> {
        if queue.running_move().is_none_or(|task| task.id != id) {
            return Err(Refusal::NotFound {
                what: "the running move task".into(),
                name: format!("{id:032x}").into(),
            });
        }
        queue.moves[0].status = MoveStatus::Cancelled;
        self.sqs.put(queue);
        Ok(())
    }

    /// Moves the messages that the rates of the running tasks allow.
    pub(crate) fn advance_moves(&mut self) {
        let (now, mut work) = (self.meta.now, 0);
        while work < MOVES_MAX
            && self.entry.due_bytes <= LOAD_BYTES_MAX
            && let Some((_, key)) = self.sqs.moves_due.first().filter(|(at, _)| *at <= now)
            && let Some(queue) = self.sqs.queues.get(key)
        {
            let mut queue = SqsQueueRow::clone(queue);
            let mut task = queue.moves[0].clone();
            let (limit, lanes) = (task.rate_limit(), self.message_lanes(queue.tenant, &queue.name));
            for _ in 0..gcra::level(&limit, task.arrival, now) {
                work += 1;
                if self.is_move_held(&queue, &lanes) {
                    // Take the tokens of a second, so that a waiting task causes few ticks.
                    task.arrival = gcra::take(&limit, task.arrival, now, limit.count + limit.burst);
                    break;
                }
                task.arrival = gcra::take(&limit, task.arrival, now, 1);
                task.status = self.move_next(&queue, &lanes, &mut task);
                if task.status != MoveStatus::Running || self.entry.due_bytes > LOAD_BYTES_MAX {
                    break;
                }
            }
            queue.moves[0] = task;
            self.sqs.put(queue);
        }
    }

    /// Returns whether a task cannot continue yet, because its tenant is suspended or all visible messages are behind an
    /// invisible one of their group.
    fn is_move_held(&self, source: &SqsQueueRow, lanes: &[LaneRef]) -> bool {
        let lanes = || self.selected_lanes(lanes, |own| own == source.generation);
        let is_blocked = lanes().any(|lane| lane.blocked > 0) && lanes().all(|lane| lane.available() == 0);
        is_blocked || self.suspension(TenantRef::of(source.tenant)).is_some()
    }

    /// Moves the oldest available message of `source`, and returns the task's resulting status.
    fn move_next(&mut self, source: &SqsQueueRow, lanes: &[LaneRef], task: &mut MoveTask) -> MoveStatus {
        let first = self.first_message(lanes, |own| own == source.generation);
        let Some(number) = first.filter(|_| task.moved < task.total) else {
            return MoveStatus::Completed;
        };
        let spec = Arc::clone(&self.jobs[number].spec);
        let origin = spec.sqs().and_then(|message| message.dead_letter_of.as_ref());
        let Some(name) = task.destination.as_ref().or(origin.map(|(queue, _)| queue)) else {
            return MoveStatus::SourceUnknown;
        };
        let Some(destination) = self.sqs_queue(source.tenant, name).cloned() else {
            return MoveStatus::DestinationMissing;
        };
        self.count_due(number);
        let error = JobError {
            class: "moved".into(),
            message: format!("a move task moved the message to the queue {name}").into(),
            details: "".into(),
        };
        self.set_error(number, error);
        self.end_job(number, JobState::Cancelled, Bytes::new(), None);
        let message = SqsMessage {
            sent_at: self.time_of_day(),
            dead_letter_of: None,
            ..spec.sqs().map_or_default(SqsMessage::resent)
        };
        self.enqueue_moved(&spec, &destination, message);
        task.moved += 1;
        if task.moved < task.total {
            MoveStatus::Running
        } else {
            MoveStatus::Completed
        }
    }
}
