//! The operations of the workload and their frequencies.

#![allow(
    clippy::unnecessary_wraps,
    reason = "all generators have the signature of `Generate`"
)]

use muster_core::{
    Entrance, EventRule, EventWait, JobId, JobSpec, JobState, Millis, Name, Need, NewBatch, NewEvent, Occasion,
    OnConflict, Parent, Priority, Start, Unique, Until, WorkflowJob,
};

use crate::workload::durable::signal;
use crate::workload::jobs::new_id;
use crate::workload::{Action, REMEMBERED, Rng, Target, Workload};

/// Generates one type of test call, preferably for the given tenant. Returns `None` if there is no job, workflow or
/// batch to act on yet.
type Generate = fn(&mut Workload, Name, &mut Rng) -> Option<Action>;

/// The generator of every type of call in the test workload, with its approximate frequency per thousand calls.
pub(super) const ALL: &[(u64, Generate)] = &[
    (380, enqueue),
    (10, |load, _, _| {
        Some(Action::Enqueue(Box::new(load.last_enqueued.clone()?)))
    }),
    (60, enqueue_many),
    (20, debounce),
    (110, |load, _, rng| {
        Some(Action::Get(load.jobs.pick(REMEMBERED, rng)?.into()))
    }),
    (25, list),
    (15, stats),
    (60, cancel),
    (6, set_priority),
    (12, run_now),
    (15, redrive),
    (5, redrive_group),
    (25, run_workflow),
    (5, cancel_workflow),
    (15, |load, _, rng| {
        Some(Action::RetryWorkflow(load.workflows.pick(20, rng)?.into()))
    }),
    (90, use_batch),
    (10, |load, _, rng| {
        Some(Action::RetryBatch(load.sealed_batches.pick(10, rng)?.into()))
    }),
    (30, publish),
    (12, wait_for_event),
    (15, change_event_rule),
    (12, pause_queue),
    (4, pause_kind),
    (12, suspend_tenant),
    (4, |load, tenant, rng| Some(load.profile.queue_weight(tenant, rng))),
    (3, |load, _, rng| {
        Some(
            load.profile
                .tenant_settings(rng.pick(load.profile.managed_tenants), rng),
        )
    }),
    (10, |load, tenant, rng| Some(load.profile.defaults(tenant, rng))),
    (10, |load, _, rng| Some(load.profile.change_limit(rng))),
    (10, release_order),
    (6, purge),
    (2, set_history_quota),
    (3, |_, _, rng| Some(Action::DrainWorker { choice: rng.word() })),
    (25, |load, _, rng| Some(load.profile.change_rollout(rng))),
    (8, replay),
    (4, replay_many),
    (4, debug_kind),
    (30, signal),
];

pub(super) const EVENTS: [&str; 4] = ["paid", "paid", "paid", "shipped"];
pub(super) const EVENT_KEYS: [&str; 2] = ["order-1", "order-2"];
const NEEDS: [Need; 5] = [Need::Succeeded, Need::Succeeded, Need::Ended, Need::Ended, Need::Failed];

fn enqueue(load: &mut Workload, tenant: Name, rng: &mut Rng) -> Option<Action> {
    let spec = load.any_job(&tenant, rng);
    load.last_enqueued = Some(spec.clone());
    Some(Action::Enqueue(Box::new(spec)))
}

fn enqueue_many(load: &mut Workload, tenant: Name, rng: &mut Rng) -> Option<Action> {
    let all_or_nothing = rng.percent(50);
    let mut jobs: Vec<JobSpec> = (0..rng.between(1, 9)).map(|_| load.any_job(&tenant, rng)).collect();
    // The log records the effects of a unique key only after all jobs of the call, so checkers could not order them.
    for extras in jobs.iter_mut().filter_map(|spec| spec.extras.as_mut()) {
        extras.unique = None;
    }
    Some(Action::EnqueueMany { jobs, all_or_nothing })
}

/// Enqueues a debounced job. Only a few keys of one tenant are used, so that calls collide while the job is waiting.
fn debounce(load: &mut Workload, _: Name, rng: &mut Rng) -> Option<Action> {
    let profile = load.profile;
    let mut spec = profile.plain(profile.tenants[0], new_id(load.now, rng));
    let delay = profile.time(1, 300, rng);
    spec.start = Start::After(delay);
    spec.extras.get_or_insert_default().unique = Some(Unique {
        key: format!("debounce-{}", rng.below(2)).into(),
        until: Until::Finished,
        on_conflict: OnConflict::Debounce,
        max_wait: delay + profile.time(0, 200, rng),
    });
    Some(Action::Enqueue(Box::new(spec)))
}

fn list(load: &mut Workload, tenant: Name, rng: &mut Rng) -> Option<Action> {
    let queue = Some(rng.pick(load.profile.queues).into());
    Some(Action::List { tenant, queue })
}

fn stats(load: &mut Workload, tenant: Name, rng: &mut Rng) -> Option<Action> {
    let queue = rng.pick(load.profile.queues).into();
    Some(Action::Stats { tenant, queue })
}

/// Returns a random grace period for a cancellation, or `None` half of the time. Some handlers ignore a cancellation,
/// so some grace periods expire.
fn grace(load: &Workload, rng: &mut Rng) -> Option<Millis> {
    rng.percent(50).then(|| load.profile.time(0, 300, rng))
}

fn cancel(load: &mut Workload, _: Name, rng: &mut Rng) -> Option<Action> {
    // The newest jobs are the most likely to be running.
    let latest = rng.pick(&[3, REMEMBERED]);
    Some(Action::Cancel(load.jobs.pick(latest, rng)?.into(), grace(load, rng)))
}

/// Picks recent jobs, including jobs of other tenants, which the cluster must leave unchanged.
fn some_jobs(load: &Workload, latest: usize, rng: &mut Rng) -> Vec<JobId> {
    let mut jobs: Vec<JobId> = (0..20).filter_map(|_| Some(load.jobs.pick(latest, rng)?.0)).collect();
    jobs.sort_unstable();
    jobs.dedup();
    jobs
}

fn set_priority(load: &mut Workload, tenant: Name, rng: &mut Rng) -> Option<Action> {
    let (jobs, priority) = (some_jobs(load, 100, rng), rng.pick(&Priority::ALL));
    Some(Action::SetPriority { tenant, jobs, priority })
}

fn run_now(load: &mut Workload, tenant: Name, rng: &mut Rng) -> Option<Action> {
    let jobs = some_jobs(load, 60, rng);
    Some(Action::RunNow { tenant, jobs })
}

fn redrive(load: &mut Workload, tenant: Name, rng: &mut Rng) -> Option<Action> {
    let (choice, new_id) = (rng.word(), rng.percent(50).then(|| new_id(load.now, rng)));
    Some(Action::Redrive { tenant, choice, new_id })
}

fn redrive_group(_: &mut Workload, tenant: Name, rng: &mut Rng) -> Option<Action> {
    let (choice, limit) = (rng.word(), rng.between(1, 20));
    Some(Action::RedriveGroup { tenant, choice, limit })
}

fn replay(_: &mut Workload, tenant: Name, rng: &mut Rng) -> Option<Action> {
    let choice = rng.word();
    Some(Action::Replay { tenant, choice })
}

fn replay_many(load: &mut Workload, tenant: Name, rng: &mut Rng) -> Option<Action> {
    let (queue, limit) = (rng.pick(load.profile.queues).into(), rng.between(1, 20));
    Some(Action::ReplayMany { tenant, queue, limit })
}

fn debug_kind(load: &mut Workload, tenant: Name, rng: &mut Rng) -> Option<Action> {
    let kinds = load.profile.kinds;
    let kind = kinds[rng.below(kinds.len() as u64) as usize].name.into();
    let duration = if rng.percent(20) {
        0
    } else {
        load.profile.time(1, 500, rng)
    };
    Some(Action::DebugKind { tenant, kind, duration })
}

fn run_workflow(load: &mut Workload, tenant: Name, rng: &mut Rng) -> Option<Action> {
    let id = new_id(load.now, rng);
    let mut conditions = vec![None; rng.between(2, 7) as usize];
    conditions.extend(
        [Need::AnyFailed, Need::Finally]
            .into_iter()
            .filter(|_| rng.percent(30))
            .map(Some),
    );
    let steps = (0..)
        .zip(conditions)
        .map(|(position, condition)| step(load, &tenant, id, position, condition, rng));
    let steps = steps.collect();
    load.workflows.push(id, tenant.clone());
    Some(Action::RunWorkflow(Target { tenant, id }, steps))
}

/// Generates a workflow step. A step with a `condition` depends on all earlier steps, as it does in the API.
fn step(
    load: &mut Workload,
    tenant: &Name,
    workflow: JobId,
    position: u32,
    condition: Option<Need>,
    rng: &mut Rng,
) -> JobSpec {
    let mut spec = load.profile.job(tenant, load.now, rng);
    spec.id = workflow.member(position);
    load.remember(spec.id, tenant.clone());
    let parent = |position| {
        let need = condition.or_else(|| rng.percent(50).then(|| rng.pick(&NEEDS)))?;
        Some(Parent { position, need })
    };
    let parents: Vec<Parent> = (0..position).filter_map(parent).collect();
    if !parents.is_empty() {
        // A history does not show whether a blocked job waits for its parents or for its ordering key.
        spec.ordering = None;
        if std::mem::take(&mut spec.available_at) > 0 {
            spec.start = Start::After(load.profile.time(1, 200, rng));
        }
    }
    let name = format!("step-{position}").into();
    spec.extras.get_or_insert_default().member = Some(Box::new(WorkflowJob {
        workflow,
        position,
        name,
        parents,
    }));
    spec
}

fn cancel_workflow(load: &mut Workload, _: Name, rng: &mut Rng) -> Option<Action> {
    Some(Action::CancelWorkflow(
        load.workflows.pick(1, rng)?.into(),
        grace(load, rng),
    ))
}

/// Opens, fills or closes a batch. Few batches are open at a time, so that enqueues race with seals and cancellations.
fn use_batch(load: &mut Workload, tenant: Name, rng: &mut Rng) -> Option<Action> {
    if load.open_batches.len() < 2 {
        return Some(open_batch(load, tenant, None, rng));
    }
    let at = rng.below(load.open_batches.len() as u64) as usize;
    let batch = Target::from(load.open_batches[at].clone());
    Some(match rng.below(20) {
        0..2 => open_batch(load, batch.tenant, Some(batch.id), rng),
        2..7 => {
            // Some closed batches stay in use.
            if rng.percent(80) {
                load.open_batches.remove(at);
            }
            load.sealed_batches.push(batch.id, batch.tenant.clone());
            if rng.percent(80) {
                Action::SealBatch(batch)
            } else {
                Action::CancelBatch(batch, grace(load, rng))
            }
        }
        _ => {
            let mut spec = load.keyless_job(&batch.tenant, rng);
            spec.put_in_batch(batch.id, Entrance::Outside);
            Action::Enqueue(Box::new(spec))
        }
    })
}

fn open_batch(load: &mut Workload, tenant: Name, parent: Option<JobId>, rng: &mut Rng) -> Action {
    let id = new_id(load.now, rng);
    let mut occasions = vec![Occasion::Failure, Occasion::Complete, Occasion::Success];
    occasions.retain(|_| rng.percent(80));
    load.open_batches.push((id, tenant.clone()));
    Action::OpenBatch(NewBatch {
        callbacks: vec![load.profile.plain(&tenant, JobId(0)); occasions.len()],
        tenant,
        id,
        name: "workload".into(),
        parent,
        occasions,
    })
}

/// Picks one of only two tenants, so that events match rules and waiting jobs even in a short run.
fn event_tenant(load: &Workload, rng: &mut Rng) -> &'static str {
    rng.pick(&load.profile.tenants[1..3])
}

fn publish(load: &mut Workload, _: Name, rng: &mut Rng) -> Option<Action> {
    load.events_published += 1;
    // An event is determined by its number, so a repeated number publishes a duplicate.
    let number = load.events_published.saturating_sub(rng.below(4));
    let own = &mut Rng::new(number);
    let mut call = load.profile.plain(event_tenant(load, own), new_id(load.now, rng));
    (call.kind, call.seed) = (own.pick(&EVENTS).into(), rng.word());
    call.metadata = vec![("zone".into(), own.pick(&["eu-1", "us"]).into())];
    let id = format!("event-{}-{number}", load.number).into();
    let event = NewEvent::new(id, own.pick(&EVENT_KEYS).into(), own.pick(&[0, 50]), call);
    Some(Action::Publish(Box::new(event)))
}

fn wait_for_event(load: &mut Workload, _: Name, rng: &mut Rng) -> Option<Action> {
    let mut spec = load.profile.plain(event_tenant(load, rng), new_id(load.now, rng));
    spec.extras.get_or_insert_default().wait = Some(Box::new(EventWait {
        name: rng.pick(&EVENTS).into(),
        key: rng.pick(&EVENT_KEYS).into(),
        timeout: 1_000 * load.profile.time_scale,
        run_on_timeout: true,
        ..EventWait::default()
    }));
    Some(Action::Enqueue(Box::new(spec)))
}

fn change_event_rule(load: &mut Workload, _: Name, rng: &mut Rng) -> Option<Action> {
    let tenant = event_tenant(load, rng);
    let name = rng.pick(&["bill", "count", "mail", "pack"]).into();
    if rng.percent(20) {
        return Some(Action::DeleteEventRule {
            tenant: tenant.into(),
            name,
        });
    }
    let filter = rng
        .percent(40)
        .then(|| ("zone".into(), rng.pick(&["eu-*", "us"]).into()));
    Some(Action::SetEventRule(Box::new(EventRule {
        name,
        event: rng.pick(&EVENTS).into(),
        filter: filter.into_iter().collect(),
        job: JobSpec {
            payload: Default::default(),
            ..load.profile.plain(tenant, JobId(0))
        },
    })))
}

fn pause_queue(load: &mut Workload, tenant: Name, rng: &mut Rng) -> Option<Action> {
    let (queue, paused) = (rng.pick(load.profile.paused_queues).into(), rng.percent(40));
    Some(Action::PauseQueue { tenant, queue, paused })
}

fn pause_kind(load: &mut Workload, tenant: Name, rng: &mut Rng) -> Option<Action> {
    let (kind, paused) = (rng.pick(load.profile.paused_kinds).into(), rng.percent(40));
    Some(Action::PauseKind { tenant, kind, paused })
}

/// Suspends or resumes a tenant. Most calls resume it, because a suspended tenant exercises few other features.
fn suspend_tenant(load: &mut Workload, _: Name, rng: &mut Rng) -> Option<Action> {
    let tenant = rng.pick(load.profile.managed_tenants).into();
    Some(if rng.percent(15) {
        Action::SuspendTenant(tenant)
    } else {
        Action::ResumeTenant(tenant)
    })
}

fn release_order(load: &mut Workload, tenant: Name, rng: &mut Rng) -> Option<Action> {
    let (queue, key) = (
        rng.pick(load.profile.queues).into(),
        rng.pick(load.profile.ordering_keys).into(),
    );
    Some(Action::ReleaseOrder { tenant, queue, key })
}

/// Sets or removes a history quota. In the chaos test, each of these quotas holds the finished jobs of a few seconds.
fn set_history_quota(load: &mut Workload, _: Name, rng: &mut Rng) -> Option<Action> {
    let tenant = rng.pick(load.profile.managed_tenants).into();
    let bytes_max = rng.pick(&[0, 256 << 10, 256 << 10, 512 << 10]);
    Some(Action::SetHistoryQuota { tenant, bytes_max })
}

fn purge(load: &mut Workload, _: Name, rng: &mut Rng) -> Option<Action> {
    let tenant = rng.pick(load.profile.managed_tenants).into();
    Some(if rng.percent(50) {
        let queue = rng.pick(load.profile.queues).into();
        let states = rng.percent(70).then_some(JobState::Dead).into_iter().collect();
        Action::Purge { tenant, queue, states }
    } else {
        Action::DeleteJobs {
            tenant,
            jobs: some_jobs(load, REMEMBERED, rng),
        }
    })
}
