//! Creates audit records.

use std::sync::Arc;

use super::command::{AuditCommand, AuditNote, SetAudit};
use super::row::{AuditOutcome, AuditRecord, AuditedCall};
use crate::apply::out_of_range;
use crate::core::Core;
use crate::level::Feature;
use crate::protocol::command::Command;
use crate::protocol::hash::{Effect, digest};
use crate::protocol::ids::TenantId;
use crate::protocol::reply::{Event, Refusal, Reply};
use crate::rollout::RolloutRow;

impl Core {
    /// Applies a command and records its caller and outcome in the audit log. A duplicate is recorded only once.
    pub(crate) fn audited(&mut self, call: AuditedCall, command: Command) -> Reply {
        if matches!(command, Command::Audited { .. }) {
            return Reply::Refused(out_of_range("command", "one that is audited", "any other"));
        }
        let fingerprint = digest(&(&call, &command));
        // Look up the tenant first, because its name no longer resolves after a purge.
        let tenant = self.tenant_id(&call.tenant);
        let mut call = call;
        self.entry.caller = Some(call.caller.clone());
        self.entry.affected.clear();
        let reply = self.command(command);
        self.entry.caller = None;
        let outcome = match &reply {
            // The caller will search the history and retry, so there is nothing to record yet.
            Reply::Refused(Refusal::SearchHistoryAgain { .. }) => return reply,
            Reply::Refused(refusal) => AuditOutcome::Refused(refusal.clone()),
            Reply::Purged(receipt) => {
                call.detail = receipt.text();
                AuditOutcome::Done
            }
            _ => AuditOutcome::Done,
        };
        if !self.entry.repeat && !self.audit.row.knows(fingerprint) {
            for affected in std::mem::take(&mut self.entry.affected) {
                let tenant = self.tenant_name(affected).cloned().unwrap_or_default();
                let call = AuditedCall { tenant, ..call.clone() };
                self.record(call, Some(affected), outcome.clone(), 1, None);
            }
            self.record(call, tenant, outcome, 1, Some(fingerprint));
        }
        reply
    }

    pub(crate) fn audit_command(&mut self, command: AuditCommand) -> Result<Reply, Refusal> {
        self.needs(Feature::AuditLog)?;
        match command {
            AuditCommand::Note { request, notes } => {
                let fingerprint = digest(&request);
                if self.audit.row.knows(fingerprint) {
                    return Ok(Reply::Done);
                }
                for AuditNote {
                    call,
                    failed,
                    count,
                    tenant,
                } in notes
                {
                    let outcome = match &*failed {
                        "" => AuditOutcome::Done,
                        _ => AuditOutcome::Failed(failed),
                    };
                    self.record(call, tenant, outcome, count, Some(fingerprint));
                }
            }
            AuditCommand::Set(set) => self.set_audit(&set)?,
        }
        Ok(Reply::Done)
    }

    /// Records in the audit log that this cluster was restored or recovered from the state that the cluster `from` had
    /// at log index `index`.
    pub(crate) fn audit_restore(&mut self, from: u128, index: crate::LogIndex) {
        if !self.has(Feature::ExportableAudit) {
            return;
        }
        let call = AuditedCall {
            action: "RestoreCluster".into(),
            key: 0,
            caller: "offline".into(),
            from: "".into(),
            tenant: "*".into(),
            object: format!("{from:032x}").into(),
            detail: format!(
                r#"{{"logIndex":"{index}","newClusterId":"{:032x}"}}"#,
                self.meta.cluster
            )
            .into(),
            request: "".into(),
            account: None,
        };
        let fingerprint = digest(&call);
        self.record(call, None, AuditOutcome::Done, 1, Some(fingerprint));
    }

    /// Records in the audit log that a rollout's new build was rolled back because of its failure rate.
    pub(crate) fn audit_automatic_rollback(&mut self, row: &RolloutRow) {
        if !self.has(Feature::SafeRollouts) {
            return;
        }
        let results = row.results.first();
        let (failed, succeeded) = results.map_or((0, 0), |results| (results.failed, results.succeeded));
        let call = AuditedCall {
            action: AuditedCall::AUTOMATIC_ROLLBACK.into(),
            key: 0,
            caller: "cluster".into(),
            from: "".into(),
            tenant: self.tenant_name(row.tenant).cloned().unwrap_or_else(|| "*".into()),
            object: format!("{} {}", row.name, row.build).into(),
            detail: format!(
                r#"{{"{}":"{}","failed":"{failed}","succeeded":"{succeeded}","maxFailurePercent":{}}}"#,
                row.level.as_str(),
                row.name,
                row.max_failure_percent
            )
            .into(),
            request: "".into(),
            account: None,
        };
        let fingerprint = digest(&call);
        self.record(call, None, AuditOutcome::Done, 1, Some(fingerprint));
    }

    fn set_audit(&mut self, set: &SetAudit) -> Result<(), Refusal> {
        set.check()?;
        self.effects.note(Effect::AuditSet, digest(set), 0);
        self.audit.change(|row| {
            row.keep = set.keep.unwrap_or(row.keep);
            row.bytes_max = set.bytes_max.unwrap_or(row.bytes_max);
        });
        self.forget_audit();
        Ok(())
    }

    /// Appends a record of a call to the audit log. `tenant` is the tenant's id as it was before the command, and
    /// `fingerprint` identifies the command for duplicate detection.
    fn record(
        &mut self,
        call: AuditedCall,
        tenant: Option<TenantId>,
        outcome: AuditOutcome,
        count: u32,
        fingerprint: Option<u64>,
    ) {
        let is_exportable = self.has(Feature::ExportableAudit);
        let mut record = AuditRecord {
            number: self.audit.row.last + 1,
            index: self.entry.index,
            at: self.meta.now,
            tenant: tenant.or_else(|| self.tenant_id(&call.tenant)).unwrap_or(TenantId(0)),
            call,
            outcome,
            count,
            hash: [0; 32],
            previous: is_exportable.then_some(self.audit.row.hash),
            time_of_day: if is_exportable { self.time_of_day() } else { 0 },
        };
        record.hash = record.hash_after(&self.audit.row.hash);
        self.audit.change(|row| row.add(&record, fingerprint));
        self.effects.note(Effect::Audited, record.number, digest(&record.hash));
        self.entry.events.push(Event::Audited(Arc::new(record)));
        self.forget_audit();
    }

    /// Expires the audit log's oldest records, one segment (part) at a time. The remaining hash chain starts from the
    /// hash of the last expired record.
    pub(crate) fn forget_audit(&mut self) {
        while self.audit.row.is_overdue(self.meta.now) {
            let part = self.audit.change(|row| row.parts.remove(0));
            self.effects.note(Effect::AuditGone, part.first, 0);
        }
    }

    pub(crate) fn check_audit(&self) -> Result<(), String> {
        self.audit.row.check()
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::*;
    use crate::*;

    const DAY: Millis = 24 * 3_600_000;

    fn call(action: &str) -> AuditedCall {
        AuditedCall {
            action: action.into(),
            key: 7,
            caller: "ada".into(),
            from: "10.0.0.1".into(),
            tenant: "default".into(),
            object: "mail".into(),
            detail: "{}".into(),
            request: "1".into(),
            account: None,
        }
    }

    fn audited(command: Command) -> Command {
        Command::Audited {
            call: Box::new(call("Some")),
            command: Box::new(command),
        }
    }

    fn cancel(job: u128) -> Command {
        audited(Command::Cancel {
            tenant: "default".into(),
            job: JobId(job),
        })
    }

    fn note(request: u128, count: u32) -> Command {
        let note = AuditNote {
            call: call("GetJob"),
            failed: "".into(),
            count,
            tenant: None,
        };
        let request = RequestId(request);
        AuditCommand::Note {
            request,
            notes: vec![note; 2],
        }
        .into()
    }

    fn records(bed: &Harness) -> Vec<AuditRecord> {
        let record = |event: &Event| match event {
            Event::Audited(record) => Some((**record).clone()),
            _ => None,
        };
        bed.events.iter().filter_map(record).collect()
    }

    #[test]
    fn command_is_recorded_with_outcome_and_duplicate_is_not() {
        let mut bed = Harness::new();
        bed.enqueue(job(1));
        assert_eq!(bed.one(cancel(1)), Reply::Cancelled(JobState::Cancelled));
        let [done] = &records(&bed)[..] else { panic!("one") };
        assert_eq!(
            (done.number, done.tenant, &done.outcome),
            (1, TenantId(1), &AuditOutcome::Done)
        );
        assert_eq!(done.hash, done.hash_after(&[0; 32]));
        bed.one(cancel(1));
        assert_eq!(records(&bed), [], "its answer was lost");
        let refusal = Refusal::UnknownJob(JobId(2));
        assert_eq!(bed.one(cancel(2)), Reply::Refused(refusal.clone()));
        let [refused] = &records(&bed)[..] else { panic!("one") };
        assert_eq!(refused.outcome, AuditOutcome::Refused(refusal));
        assert_eq!(refused.hash, refused.hash_after(&done.hash));
        assert_eq!(bed.core.audit().hash, refused.hash);
        // A `Once` request is recorded once, even if the retry differs in other fields.
        for proposed_after in [0, 1] {
            let pause = Command::PauseKind {
                tenant: "default".into(),
                kind: "mail".into(),
                paused: true,
                note: "".into(),
            };
            bed.one(audited(Command::Once {
                request: RequestId(5),
                fingerprint: pause.fingerprint(),
                proposed_after,
                command: Box::new(pause),
            }));
            assert_eq!(records(&bed).len(), 1 - proposed_after as usize);
        }
        assert!(matches!(bed.one(audited(cancel(1))), Reply::Refused(_)));
    }

    #[test]
    fn notes_from_nodes_are_recorded_once() {
        let mut bed = Harness::new();
        for (request, found) in [(1, 2), (1, 0), (2, 2)] {
            assert_eq!(bed.one(note(request, 9)), Reply::Done);
            assert_eq!(records(&bed).len(), found);
        }
        assert_eq!(records(&bed)[1].count, 9);
        assert!(matches!(Harness::at_level(1).one(note(1, 1)), Reply::Refused(_)));
    }

    #[test]
    fn records_expire_by_age_and_size_without_breaking_chain() {
        let mut bed = Harness::new();
        let mut all = Vec::new();
        for request in 0..200 {
            bed.now += DAY;
            bed.one(note(request, 1));
            all.extend(records(&bed));
        }
        let row = bed.core.audit().clone();
        let kept = row.last + 1 - row.first();
        // A part spans about a day and a half, so it contains the records of two days.
        assert!((2 * 90..=2 * 92).contains(&kept), "{kept}");
        let gone = &all[row.first() as usize - 2];
        assert_eq!(row.before(), gone.hash);
        let mut hash = row.before();
        for record in &all[gone.number as usize..] {
            hash = record.hash_after(&hash);
            assert_eq!(hash, record.hash);
        }
        assert_eq!(hash, row.hash);

        let set = |keep, bytes_max| Command::from(AuditCommand::Set(SetAudit { keep, bytes_max }));
        assert!(matches!(bed.one(set(Some(1), None)), Reply::Refused(_)));
        assert!(matches!(bed.one(set(None, Some(1))), Reply::Refused(_)));
        assert_eq!(bed.one(set(Some(10 * DAY), Some(1 << 20))), Reply::Done);
        let kept = row.last + 1 - bed.core.audit().first();
        assert!((2 * 10..=2 * 12).contains(&kept), "{kept}");
        for request in 1_000..1_100 {
            let notes = vec![
                AuditNote {
                    call: AuditedCall {
                        detail: "x".repeat(1_000).as_str().into(),
                        ..call("GetJob")
                    },
                    failed: "NOT_PERMITTED".into(),
                    count: 1,
                    tenant: None,
                };
                20
            ];
            let request = RequestId(request);
            bed.one(AuditCommand::Note { request, notes }.into());
        }
        let row = bed.core.audit();
        assert!(
            row.bytes() <= 1 << 20 && row.bytes() > (1 << 20) * 15 / 16,
            "{}",
            row.bytes()
        );
        // Records also expire when there are no calls.
        bed.now += 20 * DAY;
        bed.one(Command::Tick);
        let row = bed.core.audit();
        assert_eq!((row.first(), row.before()), (row.last + 1, row.hash));
    }

    #[test]
    fn chain_continues_across_upgrade_and_records_restore() {
        let mut bed = Harness::at_level(SECOND_RELEASE);
        bed.one(note(1, 1));
        let old = records(&bed).pop().unwrap();
        assert_eq!((old.previous, old.time_of_day), (None, 0));
        bed.one(Command::SetLevel { level: THIRD_RELEASE });
        let events = bed.core.refound(1 << 30, 9, &[]).events;
        bed.events = events;
        let [new] = &records(&bed)[..] else {
            panic!("one record")
        };
        assert_eq!((&*new.call.action, new.previous), ("RestoreCluster", Some(old.hash)));
        assert_eq!(new.hash, new.hash_after(&old.hash));
    }
}
