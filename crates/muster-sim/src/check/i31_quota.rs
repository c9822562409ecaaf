//! I31: an accepted job never exceeds its tenant's quota of jobs, bytes or enqueue rate. Checked against a recount at
//! every acceptance in the log. The recount of bytes includes only the steps that completed in the job itself. Child
//! jobs are exempt. So are the jobs of events, because the history does not record whether an event was awaited.

use std::collections::{HashMap, HashSet};

use crate::check::Findings;
use crate::facts::{Facts, Fast};
use crate::history::{AcceptedJob, Effect, Id, JobState, Name, OnConflict, Origin, Quota, RateLimit};

/// A tenant's quota and its current usage.
#[derive(Default)]
struct Tenant {
    quota: Quota,
    jobs: u64,
    bytes: u64,
    window: Option<Window>,
}

/// Checks in constant space that a tenant's enqueue rate quota holds over every time window that ends at the current
/// time.
struct Window {
    rate: RateLimit,
    /// The number of jobs accepted under this rate.
    accepted: i128,
    /// The minimum, over all accepted jobs, of `earlier jobs × period − count × time`. It marks the start of the window
    /// that comes closest to exceeding the rate.
    least: i128,
}

impl Window {
    fn new(rate: RateLimit) -> Self {
        Self {
            rate,
            accepted: 0,
            least: i128::MAX,
        }
    }

    /// Counts a job accepted at `now`. Returns `true` if no window that ends with this job contains more than
    /// `burst + count × length / period` jobs.
    fn accept(&mut self, now: u64) -> bool {
        let (count, period) = (i128::from(self.rate.count), i128::from(self.rate.period));
        let passed = count * i128::from(now);
        self.least = self.least.min(self.accepted * period - passed);
        self.accepted += 1;
        self.accepted * period - passed - self.least <= i128::from(self.rate.burst) * period
    }
}

fn is_derived(job: &AcceptedJob) -> bool {
    matches!(job.origin, Origin::Parent | Origin::Event) && job.redrives.is_none()
}

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    let mut tenants: HashMap<Name, Tenant, Fast> = HashMap::default();
    let mut jobs: HashMap<Id, (Name, u64), Fast> = HashMap::default();
    // The unique keys of live replays, and the live or dead jobs with a strict ordering key.
    let mut replay_keys: HashMap<Id, (&Name, &Name, &Name), Fast> = HashMap::default();
    let mut strict: HashSet<Id, Fast> = HashSet::default();
    for (index, entry) in &facts.entries {
        // The workflow retries that replace a job with a strict ordering key.
        let unblocking_retries: HashSet<u64, Fast> = (entry.effects.iter())
            .filter_map(|effect| match effect {
                Effect::Accepted(job) if job.member.is_some() && strict.contains(&job.redrives?) => {
                    Some(job.extras.retry)
                }
                _ => None,
            })
            .collect();
        for effect in &entry.effects {
            match effect {
                Effect::Quota { tenant, quota } => {
                    let tenant = tenants.entry(tenant.clone()).or_default();
                    if tenant.quota.enqueue_rate != quota.enqueue_rate {
                        // Usage under the old rate can only reduce what the new rate allows, so an empty window is a
                        // safe bound.
                        tenant.window = quota.enqueue_rate.map(Window::new);
                    }
                    tenant.quota = *quota;
                }
                Effect::Accepted(job) => {
                    jobs.insert(job.job, (job.tenant.clone(), job.bytes));
                    let tenant = tenants.entry(job.tenant.clone()).or_default();
                    tenant.jobs += 1;
                    tenant.bytes += job.bytes;
                    let key = (job.claims.unique.as_ref()).map(|unique| (&job.tenant, &job.kind, &unique.key));
                    let displaces_replay = key.is_some_and(|key| replay_keys.values().any(|own| *own == key));
                    replay_keys.extend(key.filter(|_| job.extras.is_replay).map(|key| (job.job, key)));
                    strict.extend(job.claims.strict.then_some(job.job));
                    // The jobs behind a dead job may have filled the quota.
                    if job.redrives.is_some_and(|dead| strict.remove(&dead))
                        || (job.member.is_some() && unblocking_retries.contains(&job.extras.retry))
                    {
                        continue;
                    }
                    // These jobs were promised when the batch was opened or the cancelled job was accepted. Alerts are
                    // exempt too.
                    if matches!(job.origin, Origin::Callback | Origin::Cancel | Origin::Alert) && job.redrives.is_none()
                    {
                        continue;
                    }
                    if is_derived(job) {
                        continue;
                    }
                    let quota = &tenant.quota;
                    let in_time = tenant.window.as_mut().is_none_or(|window| window.accept(entry.now));
                    // A job with a unique key may displace another job, whose `Ended` effect is recorded afterwards.
                    if *quota == Quota::default()
                        || displaces_replay
                        || job
                            .claims
                            .unique
                            .as_ref()
                            .is_some_and(|it| it.on_conflict == OnConflict::Supersede)
                    {
                        continue;
                    }

                    findings.count_checked(1);
                    // Only the rate is a strict bound for a redrive or a workflow retry, which the other quotas pace.
                    let is_paced = job.redrives.is_some() || (job.member.is_some() && job.extras.retry != 0);
                    let within = |used: u64, max: u64| is_paced || max == 0 || used <= max;
                    if !within(tenant.jobs, quota.jobs_max) || !within(tenant.bytes, quota.bytes_max) || !in_time {
                        findings.add_violation([entry.line], || {
                            format!(
                                "at index {index} job {} of {:?} came in, which makes {} jobs with {} bytes; in time: {in_time}; the \
                                 quota is {quota:?}",
                                job.job, job.tenant, tenant.jobs, tenant.bytes
                            )
                        });
                    }
                }
                Effect::Replaced { job, bytes, .. } => {
                    if let Some((tenant, before)) = jobs.get_mut(job)
                        && let Some(tenant) = tenants.get_mut(tenant)
                    {
                        tenant.bytes = tenant.bytes + bytes - std::mem::replace(before, *bytes);
                    }
                }
                Effect::StepChanged { job, step } if !step.is_pending() => {
                    if let Some((tenant, bytes)) = jobs.get_mut(job)
                        && let Some(tenant) = tenants.get_mut(tenant)
                    {
                        *bytes += step.bytes;
                        tenant.bytes += step.bytes;
                    }
                }
                Effect::Released { job } => {
                    strict.remove(job);
                }
                Effect::Ended { job, state, .. } => {
                    replay_keys.remove(job);

                    if *state != JobState::Dead {
                        strict.remove(job);
                    }
                    if let Some((tenant, bytes)) = jobs.remove(job)
                        && let Some(tenant) = tenants.get_mut(&tenant)
                    {
                        tenant.jobs -= 1;
                        tenant.bytes -= bytes;
                    }
                }
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::by_hand::*;

    fn quota(jobs_max: u64, bytes_max: u64, burst: u32) -> Effect {
        Effect::Quota {
            tenant: "t".into(),
            quota: Quota {
                jobs_max,
                bytes_max,
                enqueue_rate: (burst > 0).then_some(RateLimit {
                    count: 1,
                    period: 1_000,
                    burst,
                }),
                schedules_max: 0,
            },
        }
    }

    #[test]
    fn rejects_invalid_histories() {
        let two = |quota| vec![quota, accepted(id(9), 0), accepted(id(10), 0)];
        assert_detects(
            check,
            &[
                &|history| history.push(applied(20, two(quota(1, 0, 0)))),
                &|history| history.push(applied(20, two(quota(0, JOB_BYTES, 0)))),
                &|history| history.push(applied(20, two(quota(0, 0, 1)))),
                &|history| {
                    history.push(applied(20, two(quota(2, 0, 2))));
                    history.push(applied(21, vec![quota(2, 0, 2), accepted(id(11), 0)]));
                },
            ],
        );
    }

    #[test]
    fn finished_job_frees_quota() {
        accept(check, &|history| {
            let end = ended(id(9), JobState::Cancelled);
            history.push(applied(
                20,
                vec![quota(1, 0, 0), accepted(id(9), 0), end, accepted(id(10), 0)],
            ));
        });
    }

    #[test]
    fn follow_up_jobs_may_exceed_the_quota() {
        let entry = |origin, count: u128| {
            let jobs = (9..9 + count).map(|job| accepted_as(id(job), |job| job.origin = origin));
            applied(20, std::iter::once(quota(1, 0, 0)).chain(jobs).collect())
        };
        accept(check, &|history| history.push(entry(Origin::Parent, 2)));
        assert_detects(
            check,
            &[
                &|history| history.push(entry(Origin::Schedule, 2)),
                &|history| history.push(entry(Origin::Schedule, 3)),
                &|history| {
                    history.push(entry(Origin::Parent, 2));
                    history.push(applied(21, vec![accepted(id(11), 0)]));
                },
            ],
        );
    }

    #[test]
    fn children_may_exceed_the_quota_but_count_towards_it() {
        let child = |job, detached| {
            accepted_as(id(job), |job| {
                job.origin = Origin::Parent;
                job.extras.parent_step = Some(ParentStep {
                    job: HANDLER,
                    name: "pack".into(),
                    detached,
                });
            })
        };
        let large = StepRecord {
            bytes: JOB_BYTES,
            ..completed(timer("nap", NOW), 1)
        };
        let bytes_max = || quota(0, 2 * JOB_BYTES, 0);
        assert_detects(
            check,
            &[
                &|history| run_handler(history, vec![quota(2, 0, 0), child(10, false), accepted(id(11), 0)]),
                &|history| run_handler(history, vec![quota(2, 0, 0), child(10, true), accepted(id(11), 0)]),
                &|history| run_handler(history, vec![bytes_max(), changed(large.clone()), accepted(id(10), 0)]),
            ],
        );
        accept(check, &|history| {
            let wake = changed(completed(timer("nap", NOW), 1));
            run_handler(
                history,
                vec![
                    quota(1, 0, 0),
                    child(10, false),
                    wake,
                    child(11, true),
                    child(12, false),
                ],
            );
        });
    }

    #[test]
    fn rate_is_checked_over_every_window() {
        let rate = RateLimit {
            count: 2,
            period: 100,
            burst: 3,
        };
        let judge = |times: &[u64]| {
            let mut window = Window::new(rate);
            times.iter().map(|at| window.accept(*at)).collect::<Vec<_>>()
        };
        assert_eq!(judge(&[1_000, 1_000, 1_000, 1_050, 1_100]), [true; 5]);
        assert_eq!(judge(&[1_000, 1_000, 1_000, 1_049]), [true, true, true, false]);
        assert_eq!(judge(&[0, 1_000, 1_000, 1_000, 1_000]), [true, true, true, true, false]);
    }
}
