//! Changes the priority of waiting jobs.

use std::sync::Arc;

use super::out_of_range;
use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::jobs::job::{JobState, Priority};
use crate::protocol::hash::Effect;
use crate::protocol::ids::{JobId, Name};
use crate::protocol::reply::{Event, Refusal, Reply};

/// The maximum number of jobs whose priority one command can change.
const JOBS_MAX: usize = 10_000;

impl Core {
    pub(super) fn set_priority(&mut self, tenant: Name, jobs: &[JobId], priority: Priority) -> Result<Reply, Refusal> {
        let tenant = self.tenant_number(&tenant)?;
        if jobs.len() > JOBS_MAX {
            return Err(out_of_range("ids", jobs.len(), &format!("at most {JOBS_MAX}")));
        }
        let mut changed = 0;
        for id in jobs {
            let Some(number) = self.live_number(*id) else { continue };
            let job = &self.jobs[number];
            if self.dispatch.lanes()[job.lane].tenant != tenant || job.spec.priority == priority {
                continue;
            }
            let word = (id.0 >> 64) as u64 ^ id.0 as u64;
            self.effects.note(Effect::PrioritySet, word, priority as u64);
            self.give_priority(number, priority);
            changed += 1;
        }
        Ok(Reply::Prioritised { changed })
    }

    fn give_priority(&mut self, number: JobRef, priority: Priority) {
        let job = &mut self.jobs[number];
        let lane = job.lane;
        let before = std::mem::replace(&mut Arc::make_mut(&mut job.spec).priority, priority);
        let (id, state, attempts) = (job.spec.id, job.state, job.attempts);
        if state == JobState::Available {
            self.priority_changed(number, before);
        }
        self.mark_job(number);
        let tenant = self.tenants[self.dispatch.lanes()[lane].tenant].row.id;
        self.entry.events.push(Event::PriorityChanged {
            tenant,
            job: id,
            state,
            attempts,
        });
    }
}
