//! Ordering keys. Jobs in a queue with the same key run one at a time, in the order in which they were accepted.
//!
//! Only the first job of a key can be available or running; later jobs that are due are `Blocked`. When the first job
//! finishes, the next one is unblocked in the same log entry. If it becomes dead under the `Strict` policy, the key is
//! *held*: no job runs until an operator releases the key or the dead job is redriven, in which case the redrive takes
//! its position.
//!
//! Nothing runs while a key is held, so other jobs that are redriven in that time also return to their original
//! positions.

use crate::cold::ColdList;
use crate::collections::fifo::{Fifo, FifoKey};
use crate::collections::refs::{JobRef, OrderRef, Position, QueueRef, TenantRef};
use crate::core::Core;
use crate::jobs::job::{JobSpec, JobState, OrderingPolicy};
use crate::jobs::live::Job;
use crate::protocol::ids::{JobId, Name};
use crate::protocol::reply::Event;
use crate::storage::row::OrderRow;

/// The value of `Job::order` for a job without an ordering key.
pub(crate) const NO_ORDER: OrderRef = OrderRef::LAST;

#[derive(Debug)]
pub(crate) struct Order {
    pub(crate) queue: QueueRef,
    pub(crate) key: Name,
    /// The resident jobs with this ordering key, in the order in which they run.
    pub(crate) line: Fifo,
    /// The cold jobs with this ordering key, none of which is first.
    pub(crate) cold: Option<Box<ColdList>>,
    /// The dead job that holds this ordering key and blocks its other jobs, and that job's sequence number.
    pub(crate) held: Option<(JobId, u64)>,
}

/// Returns the job's sort key among the jobs with its ordering key.
pub(crate) fn place(job: &Job, number: JobRef) -> FifoKey {
    (0, job.sequence, number)
}

impl Core {
    /// Returns the table position of an ordering key in a queue, creating the key if necessary.
    pub(crate) fn order_number(&mut self, queue: QueueRef, key: &Name) -> OrderRef {
        if let Some(number) = self.order_of.get(&(queue, key.clone())) {
            return *number;
        }
        let number = self.orders.insert(Order {
            queue,
            key: key.clone(),
            line: Fifo::default(),
            cold: None,
            held: None,
        });
        self.order_of.insert((queue, key.clone()), number);
        self.attach_cold_jobs(number);
        number
    }

    /// Returns the sequence number that determines a new job's position among the jobs with its ordering key, and
    /// releases the key if the job is a redrive (`from`) of the dead job that holds it. `last` is the sequence number
    /// that would put the job at the back.
    pub(crate) fn sequence_in(&mut self, order: OrderRef, spec: &JobSpec, from: Option<JobId>, last: u64) -> u64 {
        self.load_order_head(order);
        let first = spec.first_sequence();
        let Some((_, place)) = self.orders[order].held.filter(|(holder, _)| Some(*holder) == from) else {
            return if first != 0 && self.may_return_to(order, first) {
                first
            } else {
                last
            };
        };
        self.free_order(order, spec.member().is_some());
        // At the front, a workflow step could wait for a dependency behind it, unless the dependencies returned to their positions too.
        let sequence = if first == 0 && self.has_live_parents(spec) {
            last
        } else {
            place
        };
        if self.must_wait(order, sequence) {
            self.promote(order);
        }
        sequence
    }

    /// Returns whether a redriven job can return to its original position among the jobs with its ordering key without
    /// overtaking a job that may have started.
    fn may_return_to(&mut self, order: OrderRef, sequence: u64) -> bool {
        self.load_from_order(order, sequence);
        let Order { line, held, .. } = &self.orders[order];
        let is_free = line.before((0, sequence, JobRef::FIRST)) == line.before((0, sequence, JobRef::LAST));
        is_free
            && match (held, line.first()) {
                (Some((_, place)), _) => *place != sequence,
                (None, Some((_, place, head))) => place < sequence && self.jobs[head].spec.first_sequence() == place,
                (None, None) => false,
            }
    }

    /// Returns whether a job that joins an ordering key with this sequence number must wait for an earlier job, or for
    /// a dead job that holds the key.
    pub(crate) fn must_wait(&self, order: OrderRef, sequence: u64) -> bool {
        if order == NO_ORDER {
            return false;
        }
        let order = &self.orders[order];
        order.held.is_some() || order.line.first().is_some_and(|(_, first, _)| first < sequence)
    }

    /// If a dead job holds the ordering key of `spec`, returns the key's table position and the dead job.
    /// The caller must have loaded the key with `load_key_holders`.
    pub(crate) fn held_order_of(&self, tenant: TenantRef, spec: &JobSpec) -> Option<(OrderRef, JobId)> {
        let key = spec.ordering.as_ref()?.key.clone();
        let queue = *self.tenants[tenant].queues.get(&spec.queue)?;
        let order = *self.order_of.get(&(queue, key))?;
        Some((order, self.orders[order].held?.0))
    }

    /// Returns the state of a job whose start time has arrived: `Blocked` if it waits for its unique key, dependencies,
    /// event, steps or ordering key, or else `Available`.
    pub(crate) fn due_state(&self, number: JobRef) -> JobState {
        if self.jobs[number].is_held_back() {
            return JobState::Blocked;
        }
        self.order_state(number)
    }

    /// Returns `Blocked` if the job must wait for another job with its ordering key, or else `Available`. Unlike
    /// `due_state`, it ignores other reasons to wait.
    pub(crate) fn order_state(&self, number: JobRef) -> JobState {
        if self.jobs[number].awaits_cancellation() {
            return JobState::Blocked;
        }
        let order = self.jobs[number].order;
        if order == NO_ORDER {
            return JobState::Available;
        }
        let order = &self.orders[order];
        let first = order.line.first().is_some_and(|(_, _, first)| first == number);
        if first && order.held.is_none() {
            JobState::Available
        } else {
            JobState::Blocked
        }
    }

    /// Makes the first job of an ordering key available if it is due and nothing else blocks it.
    pub(crate) fn promote(&mut self, order: OrderRef) {
        if let Some((_, _, first)) = self.orders[order].line.first()
            && self.jobs[first].state == JobState::Blocked
            && self.due_state(first) == JobState::Available
        {
            self.move_job(first, JobState::Available, |_| {});
        }
    }

    /// Blocks the later jobs with the ordering key of a job that has just finished, if the job is dead and its ordering
    /// policy is strict.
    pub(crate) fn hold_order_if_dead(&mut self, job: &Job) {
        let order = &mut self.orders[job.order];
        let strict = job
            .spec
            .ordering
            .as_ref()
            .is_some_and(|ordering| ordering.policy == OrderingPolicy::Strict);
        if job.state == JobState::Dead && strict {
            order.held = Some((job.spec.id, job.sequence));
            let queue = &mut self.queues[order.queue];
            let (tenant, is_new) = (queue.tenant, queue.held_orders.insert(order.key.clone()));
            self.entry.events.push(Event::OrderHeld {
                tenant: self.tenants[queue.tenant].row.id,
                queue: queue.name.clone(),
                key: order.key.clone(),
                job: job.spec.id,
            });
            self.change_overhead(tenant, |overhead| overhead.held_orders += u64::from(is_new));
            self.mark_order(job.order);
        }
    }

    /// Releases an ordering key that a dead job holds, and returns that job's sequence number. `is_retried` is true if a
    /// workflow retry replaces the job.
    pub(crate) fn free_order(&mut self, number: OrderRef, is_retried: bool) -> Option<u64> {
        let order = &mut self.orders[number];
        let (job, sequence) = order.held.take()?;
        let queue = &mut self.queues[order.queue];
        queue.held_orders.remove(&order.key);
        let owner = queue.tenant;
        self.change_overhead(owner, |overhead| overhead.held_orders -= 1);
        let tenant = self.tenants[owner].row.id;
        self.entry.events.push(Event::OrderReleased { tenant, job });
        self.start_retention(owner, job);
        if !is_retried {
            self.retain_released_step(tenant, job);
        }
        self.mark_order(number);
        Some(sequence)
    }

    /// Removes an ordering key from memory if it has no resident jobs and no dead job holds it.
    pub(crate) fn drop_order_if_idle(&mut self, number: OrderRef) {
        let order = &self.orders[number];
        if order.line.len() == 0 && order.held.is_none() {
            let queue = order.queue;
            if let Some(order) = self.orders.remove(number) {
                self.order_of.remove(&(queue, order.key));
            }
        }
    }

    /// Returns the stored form of an ordering key that a dead job holds, or `None` if no dead job holds it.
    pub(crate) fn order_row(&self, number: OrderRef) -> Option<OrderRow> {
        let order = self.orders.get(number)?;
        let (held_by, sequence) = order.held?;
        let queue = &self.queues[order.queue];
        Some(OrderRow {
            tenant: self.tenants[queue.tenant].row.id,
            queue: queue.name.clone(),
            key: order.key.clone(),
            held_by,
            sequence,
        })
    }
}
