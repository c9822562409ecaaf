//! I39: a lease that requires heartbeats ends when they stop for its timeout, and never earlier. The timeout is the
//! job's heartbeat timeout or the lease duration that a polling worker requested. Checked against the log's timestamps.

use std::collections::BTreeMap;

use crate::check::Findings;
use crate::check::clock::Clock;
use crate::check::i49_suspects::Unconfirmed;
use crate::facts::Facts;
use crate::history::{Effect, Id, ReportVerdict};

/// The heartbeat timeout of a lease that requires no heartbeats.
const NO_TIMEOUT: u64 = u64::MAX;

/// The least time for a heartbeat after a reconnection.
const AFTER_RESUMPTION: u64 = 2_000;

struct Lease {
    /// The worker session that holds the lease, or `None` once the lease has been detached from it, as a polling
    /// worker's lease is.
    session: Option<Id>,
    timeout: u64,
    last_heartbeat: u64,
    /// The highest number among the attempt's heartbeats.
    sequence: u64,
    /// The time until which a reconnection postpones the timeout.
    postponed_to: u64,
}

impl Lease {
    fn record_heartbeat(&mut self, sequence: u64, now: u64) {
        if sequence == 0 || sequence > self.sequence {
            (self.last_heartbeat, self.sequence) = (now, self.sequence.max(sequence));
        }
    }

    fn expires_at(&self) -> u64 {
        self.last_heartbeat.saturating_add(self.timeout).max(self.postponed_to)
    }
}

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    let clock = Clock::of(facts);
    let mut timeouts: BTreeMap<Id, u64> = BTreeMap::new();
    let mut leases: BTreeMap<Id, Lease> = BTreeMap::new();
    let mut unconfirmed = Unconfirmed::default();
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            if let Some(job) = unconfirmed.follow(effect) {
                leases.entry(job).and_modify(|lease| lease.last_heartbeat = entry.now);
            }
            match effect {
                Effect::Accepted(job) if job.heartbeat_timeout > 0 => {
                    timeouts.insert(job.job, job.heartbeat_timeout);
                }
                Effect::Granted { job, session, .. } => {
                    let lease = Lease {
                        session: Some(*session),
                        timeout: timeouts.get(job).copied().unwrap_or(NO_TIMEOUT),
                        last_heartbeat: entry.now,
                        sequence: 0,
                        postponed_to: 0,
                    };
                    leases.insert(*job, lease);
                }
                Effect::LeaseMoved { job, session, .. } => {
                    leases.entry(*job).and_modify(|lease| {
                        (lease.session, lease.postponed_to) = (Some(*session), entry.now + AFTER_RESUMPTION);
                    });
                }
                Effect::SessionReleased { session } => {
                    for lease in leases.values_mut().filter(|lease| lease.session == Some(*session)) {
                        lease.postponed_to = u64::MAX;
                    }
                }
                Effect::Detached { session, lease_for } => {
                    for lease in leases.values_mut().filter(|lease| lease.session == Some(*session)) {
                        (lease.session, lease.last_heartbeat, lease.postponed_to) = (None, entry.now, 0);
                        if *lease_for > 0 {
                            lease.timeout = lease.timeout.min(*lease_for);
                        }
                    }
                }
                Effect::LeasesExtended => leases.values_mut().for_each(|lease| lease.last_heartbeat = entry.now),
                Effect::Noted(note) if note.taken => {
                    leases
                        .entry(note.job)
                        .and_modify(|lease| lease.record_heartbeat(note.sequence, entry.now));
                }
                Effect::Silent { job } if leases.get(job).is_none_or(|lease| entry.now < lease.expires_at()) => {
                    findings.add_violation([entry.line], || {
                        format!("at index {index} job {job} loses its lease, and was not silent for long enough")
                    });
                }
                Effect::Reported {
                    job,
                    verdict: ReportVerdict::Accepted,
                    ..
                }
                | Effect::Revoked { job, .. } => {
                    let Some(lease) = leases.remove(job).filter(|lease| lease.timeout != NO_TIMEOUT) else {
                        continue;
                    };
                    findings.count_checked(1);
                    if clock.is_overdue(lease.expires_at(), entry) {
                        findings.add_violation([entry.line], || {
                            format!(
                                "the lease of job {job} ends at index {index}, long after {}",
                                lease.expires_at()
                            )
                        });
                    }
                }
                _ => {}
            }
        }
    }
    for (job, lease) in leases
        .iter()
        .filter(|(_, lease)| clock.is_overdue_at_end(lease.expires_at()))
    {
        findings.add_violation([1], || {
            format!(
                "job {job} was to lose its lease at {} and still has it",
                lease.expires_at()
            )
        });
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    const JOB: Id = id(9);
    const SILENT: Effect = Effect::Silent { job: JOB };

    /// Starts a job with a heartbeat timeout of one second. Each effect in `then` occurs after the given number of
    /// milliseconds.
    fn runs<const N: usize>(history: &mut Vec<Record>, then: [(u64, Effect); N]) {
        let job = accepted_as(JOB, |job| job.heartbeat_timeout = 1_000);
        history.push(applied(20, vec![job, granted(JOB, 20 << 24, 1)]));
        history.extend(
            (21..)
                .zip(then)
                .map(|(index, (wait, effect))| later(index, wait, vec![effect])),
        );
    }

    #[test]
    fn rejects_invalid_histories() {
        let beat = Effect::Noted(Box::new(Noted {
            job: JOB,
            taken: true,
            ..Noted::default()
        }));
        let done = reported(JOB, 20 << 24, ReportVerdict::Accepted);
        assert_detects(
            super::check,
            &[
                &|history| runs(history, [(999, SILENT)]),
                &|history| {
                    runs(
                        history,
                        [(1, Effect::SessionReleased { session: SESSION }), (1_000, SILENT)],
                    );
                },
                &|history| runs(history, [(1, beat.clone()), (1_000, SILENT)]),
                &|history| runs(history, [(1_000, counted(0)), (2_000, counted(0))]),
                &|history| runs(history, [(1_000, counted(0)), (2_000, done.clone())]),
            ],
        );
    }

    #[test]
    fn accepts_valid_histories() {
        let detached = Effect::Detached {
            session: SESSION,
            lease_for: 500,
        };
        accept(super::check, &|history| runs(history, [(1_000, SILENT)]));
        accept(super::check, &|history| {
            runs(history, [(0, detached.clone()), (500, SILENT)]);
        });
    }
}
