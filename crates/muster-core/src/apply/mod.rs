//! Applies a log entry. This is the only way to change the replicated state.

mod children;
mod clock;
mod cluster;
#[cfg(test)]
mod cluster_tests;
mod enqueue;
mod hand_back;
mod kind;
mod level;
mod limit;
mod new_cluster;
mod once;
mod order;
mod priority;
mod queue;
mod quota;
mod redrive;
mod report;
mod session;
mod stored_success;
mod tenant;
#[cfg(test)]
mod tests;
mod tick;

pub use children::CHILD_REFUSED;
pub(crate) use enqueue::Decision;
pub(crate) use report::Ending;
pub(crate) use session::{End, node_lost};
pub(crate) use tick::TIMERS_MAX;

use crate::collections::refs::TenantRef;
use crate::core::{Core, Entry};
use crate::history::SetHistory;
use crate::jobs::job::JobSpec;
use crate::jobs::prefetch::PREFETCH_GROUP;
use crate::protocol::command::{Command, CommandBatch};
use crate::protocol::hash::Effect;
use crate::protocol::ids::LogIndex;
use crate::protocol::reply::{Applied, Refusal, Reply};
use crate::ranges::OutOfRange;
use crate::storage::row::EndedJob;

/// The number of finished jobs that one log entry can evict from memory, in addition to twice the number that finished
/// in it. This bounds the pause after an idle period.
const FORGET_MAX: usize = 2_000;

impl Core {
    /// Applies the log entry at `index`. This cannot fail, and every command gets a reply. After the commands,
    /// available jobs are assigned to worker sessions as far as free slots, fair shares and limits allow.
    pub fn apply(&mut self, index: LogIndex, batch: CommandBatch) -> Applied {
        self.begin_entry(index);
        self.entry.memory = batch.memory;
        self.entry.events.reserve(batch.commands.len());
        // Replicated time never decreases.
        let before = self.meta.now;
        self.meta.now = before.max(batch.stamped_at);
        self.advance_charts();
        self.turn_minute(before);
        let mut replies = Vec::with_capacity(batch.commands.len());
        let mut marks = Vec::with_capacity(batch.commands.len());
        let mut commands = batch.commands.into_iter();
        while !commands.as_slice().is_empty() {
            self.prefetch_commands(commands.as_slice());
            for command in commands.by_ref().take(PREFETCH_GROUP) {
                replies.push(self.command(command));
                if std::mem::take(&mut self.entry.repeat) {
                    self.entry.repeated.push(marks.len() as u32);
                }
                marks.push(self.entry.events.len() as u32);
            }
        }
        self.apply_stored_successes();
        self.flush_redriven();
        self.cancel_orphans();
        self.run_freed_schedules();
        self.resolve_dependants();
        self.hash_replies(&replies);
        self.enqueue_on_cancel_jobs();
        self.settle_batches();
        self.drop_detached();
        self.mark_for_rollouts();
        self.reopen_gates_of_stuck_jobs();
        self.assign();
        self.forget_ended();
        self.compact_marks();
        self.end_entry();
        self.applied(replies, marks)
    }

    pub(crate) fn begin_entry(&mut self, index: LogIndex) {
        self.entry = Entry {
            index,
            ..Entry::default()
        };
        self.meta.applied = index;
        self.dirty.meta = true;
    }

    /// Updates the rolling state hash, by which replicas detect divergence, with the effects of the log entry.
    pub(crate) fn end_entry(&mut self) {
        let before = self.meta.hash ^ self.meta.applied.rotate_left(32) ^ self.meta.now;
        self.meta.hash = self.effects.fold(before);
    }

    pub(crate) fn applied(&mut self, replies: Vec<Reply>, marks: Vec<u32>) -> Applied {
        Applied {
            replies,
            events: std::mem::take(&mut self.entry.events),
            marks,
            repeated: std::mem::take(&mut self.entry.repeated),
        }
    }

    pub(crate) fn command(&mut self, command: Command) -> Reply {
        let reply = match command {
            Command::Bootstrap { cluster, history } => self.bootstrap(cluster, history.map(|set| *set)),
            Command::Enqueue(spec) => self.enqueue(*spec).map(Reply::Enqueued),
            Command::EnqueueMany { jobs, all_or_nothing } if jobs.first().is_some_and(JobSpec::extends_batch) => {
                let claim = self.claim_of_extension(&jobs[0]);
                Ok(self.with_claim(claim, |core| core.enqueue_many(jobs, all_or_nothing)))
            }
            Command::EnqueueMany { jobs, .. } if jobs.first().is_some_and(JobSpec::is_resend) => Ok(self.resend(jobs)),
            Command::EnqueueMany { jobs, all_or_nothing } => Ok(self.enqueue_many(jobs, all_or_nothing)),
            Command::Cancel { tenant, job } => self.cancel(&tenant, job, None).map(Reply::Cancelled),
            Command::Redrive { from, spec, by } => self.redrive(from, *spec, by).map(Reply::Enqueued),
            Command::OpenSession(spec) => self.open_session(*spec),
            Command::Report {
                session,
                results,
                credit_total,
            } => self.report(session, results, credit_total),
            Command::QuietSession { session } => Ok(self.quiet_session(session)),
            // The leases of a detached session outlive its stream, so these commands must not revoke them.
            Command::CloseSession { session } | Command::LoseSession { session } if self.is_detached(session) => {
                Ok(Reply::Done)
            }
            Command::CloseSession { session } => Ok(self.end_session(session, End::Closed)),
            Command::LoseSession { session } => Ok(self.end_session(session, End::Lost)),
            Command::Vouch { sessions } => Ok(self.vouch(sessions)),
            Command::SetTenant {
                name,
                settings,
                create_only,
            } => self.set_tenant(name, settings, create_only),
            Command::ChangeTenant { name, changes } => self.change_tenant(name, &changes),
            Command::PauseQueue {
                tenant,
                queue,
                paused,
                note,
            } => self.pause_queue(tenant, queue, paused, note),
            Command::Tick => Ok(self.tick()),
            Command::SetLimit(rule) => self.set_limit(*rule),
            Command::DeleteLimit(selector) => Ok(self.delete_limit(selector)),
            Command::OpenKey { tenant, key, shared } => self.open_key(tenant, key, shared),
            Command::ReleaseOrder { tenant, queue, key } => self.release_order(tenant, queue, key),
            Command::Once {
                request,
                fingerprint,
                proposed_after,
                command,
            } => self.once(request, fingerprint, proposed_after, *command),
            Command::Cluster(command) => self.cluster_command(*command),
            Command::Identity(command) => self.identity_command(*command),
            Command::SetLevel { level } => self.set_level(level),
            Command::PauseKind {
                tenant,
                kind,
                paused,
                note,
            } => self.pause_kind(tenant, kind, paused, note),
            Command::SetQueueWeight { tenant, queue, weight } => self.set_queue_weight(tenant, queue, weight),
            Command::History(command) => self.history_command(*command),
            Command::Cancelling(command) => self.cancel_command(*command),
            Command::KeepStep(report) => self.store_step(*report),
            Command::Dead(command) => self.dead_command(*command),
            Command::Schedule(command) => self.schedule_command(*command),
            Command::SetPriority { tenant, jobs, priority } => self.set_priority(tenant, &jobs, priority),
            Command::Notes { said_at, notes } => Ok(self.apply_notes(said_at, notes)),
            Command::Audited { call, command } => Ok(self.audited(*call, *command)),
            Command::Audit(command) => self.audit_command(*command),
            Command::Tenancy(command) => self.tenancy_command(*command),
            Command::SetDefaults(command) => self.set_defaults(*command),
            Command::Detach(detachment) => self.detach(&detachment),
            Command::Lease(command) => self.lease_command(*command),
            Command::Operate(command) => self.operate_command(*command),
            Command::Workflow(command) => self.workflow_command(*command),
            Command::Batch(command) => self.batch_command(*command),
            Command::Event(command) => self.event_command(*command),
            Command::Alert(command) => self.alert_command(*command),
            Command::Rollout(command) => self.rollout_command(*command),
            Command::Debug(command) => self.debug_command(*command),
            Command::Settings(command) => self.settings_command(*command),
            Command::Step(command) => self.step_command(*command),
            Command::Sqs(command) => self.sqs_command(*command),
            Command::SqsHandles(command) => self.handle_requests(*command),
            Command::WriteRecord(spec) => self.write_record(spec),
            Command::Pattern(command) => self.pattern_command(&command),
            Command::StoreRecords(command) => self.store_records(command),
        };
        reply.unwrap_or_else(Reply::Refused)
    }

    fn bootstrap(&mut self, cluster: u128, history: Option<SetHistory>) -> Result<Reply, Refusal> {
        if self.meta.cluster != 0 && self.meta.cluster != cluster {
            return Err(Refusal::OtherCluster {
                expected: cluster,
                actual: self.meta.cluster,
            });
        }
        if let Some(set) = history.filter(|_| self.meta.cluster == 0) {
            self.set_history(set)?;
        }
        self.meta.cluster = cluster;
        self.effects
            .note(Effect::Bootstrap, (cluster >> 64) as u64, cluster as u64);
        Ok(Reply::Done)
    }

    /// Evicts from memory the records of recently finished jobs that exceed the age or count limit.
    fn forget_ended(&mut self) {
        let mut budget = FORGET_MAX + 2 * self.entry.ended;
        while budget > 0 && self.ended.overdue(self.meta.now) {
            let Some(row) = self.ended.forget_oldest() else {
                break;
            };
            budget = budget.saturating_sub(row.jobs.len());
            self.meta.ended_floor = row.index.saturating_add(1);
            if row.written {
                self.dirty.ended_deleted.push(row.index);
            }
            self.effects.note(Effect::Forgotten, row.index, row.jobs.len() as u64);
            for (number, job) in row.jobs {
                self.known.remove(job.job, number.into());
                self.forget(job);
            }
        }
    }

    fn forget(&mut self, ended: EndedJob) {
        let minted_at = ended.job.minted_at().unwrap_or_default();
        self.meta.forgotten_until = self.meta.forgotten_until.max(minted_at);
        if let Some(key) = ended.idempotency_key {
            let key = (TenantRef::of(ended.tenant), key);
            // A redriven job may have taken the key over.
            if self.keys.get(&key) == Some(&ended.job) {
                self.keys.remove(&key);
            }
        }
    }
}

/// Builds the error for a value that is out of range.
pub(crate) fn out_of_range(field: &str, value: impl ToString, allowed: &str) -> Refusal {
    OutOfRange::new(field, value, allowed).into()
}
