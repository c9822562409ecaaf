//! Verifies the state of ordering keys.

use std::collections::{BTreeMap, BTreeSet};

use super::{holds, same};
use crate::collections::refs::{JobRef, OrderRef, QueueRef};
use crate::core::Core;
use crate::jobs::job::JobState;
use crate::jobs::order::NO_ORDER;
use crate::protocol::ids::Name;

impl Core {
    pub(super) fn check_orders(&self) -> Result<(), String> {
        let mut lines: BTreeMap<OrderRef, BTreeMap<u64, JobRef>> = BTreeMap::new();
        for (number, job) in self.jobs.iter().filter(|(_, job)| job.order != NO_ORDER) {
            let line = lines.entry(job.order).or_default();
            holds(line.insert(job.sequence, number).is_none(), || {
                format!("two jobs have position {} in an ordering key", job.sequence)
            })?;
        }
        for (_, job) in self.jobs.iter().filter(|(_, job)| job.order == NO_ORDER) {
            holds(job.state != JobState::Blocked || job.is_held_back(), || {
                format!("job {} is blocked without a cause", job.spec.id)
            })?;
        }
        same("ordering key index", self.order_of.len(), self.orders.len())?;
        let mut held: BTreeMap<QueueRef, BTreeSet<Name>> = BTreeMap::new();
        for (number, order) in self.orders.iter() {
            let key = (order.queue, order.key.clone());
            same("ordering key index entry", self.order_of.get(&key), Some(&number))?;
            let line = lines.remove(&number).unwrap_or_default();
            let counted: Vec<JobRef> = line.values().copied().collect();
            let kept: Vec<JobRef> = order.line.iter().map(|(_, _, job)| job).collect();
            let mut sorted = kept.clone();
            sorted.sort_unstable_by_key(|job| self.jobs[*job].sequence);
            same("jobs of an ordering key", sorted, counted)?;
            holds(!line.is_empty() || order.held.is_some(), || {
                format!("ordering key {:?} is empty but still stored", order.key)
            })?;
            for (position, job) in line.values().enumerate() {
                let job = &self.jobs[*job];
                let (id, state) = (job.spec.id, job.state);
                let alike = job.spec.queue == self.queues[order.queue].name
                    && job.spec.ordering.as_ref().is_some_and(|own| own.key == order.key);
                holds(alike, || format!("job {id} is under the wrong ordering key"))?;
                let may_run = position == 0 && order.held.is_none();
                let is_valid = match state {
                    JobState::Blocked => !may_run || job.is_held_back(),
                    JobState::Available | JobState::Running | JobState::Retrying => may_run,
                    _ => true,
                };
                holds(is_valid, || {
                    format!("job {id} is {state:?} at position {position} of its ordering key")
                })?;
            }
            if let Some((_, sequence)) = order.held {
                held.entry(order.queue).or_default().insert(order.key.clone());
                let is_in_order =
                    |(own, job): (&u64, &JobRef)| *own > sequence || self.jobs[*job].spec.first_sequence() == *own;
                holds(line.iter().all(is_in_order), || {
                    "a job is ahead of the dead job that holds its ordering key".to_owned()
                })?;
            }
        }
        holds(lines.is_empty(), || {
            "a job refers to an ordering key that does not exist".to_owned()
        })?;
        same(
            "held ordering keys",
            (self.overhead.held_orders - self.cold.held_orders) as usize,
            held.values().map(BTreeSet::len).sum(),
        )?;
        for (number, queue) in self.queues.iter() {
            let counted = held.remove(&number).unwrap_or_default();
            same(
                &format!("held ordering keys of queue {:?}", queue.name),
                &queue.held_orders,
                &counted,
            )?;
        }
        Ok(())
    }
}
