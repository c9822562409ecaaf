//! Formats the result of `muster job explain` as text and JSON.

use std::fmt::Write as _;
use std::time::SystemTime;

use muster_client::proto::RoutingProblem;
use muster_client::{
    AttemptHolder, JobDiagnosis, JobExplanation, JobInfo, JobState, Limit, LimitCause, LimitWait, LowerBounds,
    OrderingWait, TenantShare, WaitReason, WorkerMatch,
};
use serde_json::{Value, json};

use crate::input::unique;
use crate::output::human;
use crate::output::json::{Json, rfc3339};
use crate::output::table;
use crate::views::abandoned;
use crate::views::events;
use crate::views::jobs;
use crate::views::jobs::steps;
use crate::views::limits;
use crate::views::routing;

/// The label that the cluster gives to workers that report read signals, and requires for jobs that a signal starts.
const SIGNALS_LABEL: &str = "muster.reports-signals";

/// Formats the output of `muster job explain` as JSON and as text.
pub(crate) fn diagnosis(found: &JobDiagnosis, now: SystemTime) -> (Json, String) {
    let (explained, problem) = (&found.explanation, found.routing.as_ref());
    let mut text = page(explained, problem, found.lower_bounds, now);
    if !found.abandoned.is_empty() {
        let attempts = abandoned::list(&found.abandoned);
        let line = format!("slots are held by handlers that did not stop when their attempts ended: {attempts}");
        let _ = write!(text, "\n{}", table::fact("abandoned", line));
    }
    let value = json(explained, problem, found.lower_bounds).with("abandoned", abandoned::json(&found.abandoned));
    (value, text)
}

/// Formats the explanation of why a job is not running, with one field per line.
pub(crate) fn page(
    explained: &JobExplanation,
    problem: Option<&RoutingProblem>,
    bounds: LowerBounds,
    now: SystemTime,
) -> String {
    let job = &explained.job;
    let mut page = String::new();
    let mut fact = |name: &str, value: String| {
        let _ = writeln!(page, "{}", table::fact(name, value));
    };
    fact("job", job.id.clone());
    fact(
        "kind",
        format!("{} in queue {}, tenant {}", job.kind, job.queue, job.tenant),
    );
    fact("priority", job.priority.to_string());
    fact("state", state(job, now));
    if explained.reasons.is_empty() {
        fact("waiting for", no_reason(explained, now));
    }
    for (number, reason) in explained.reasons.iter().enumerate() {
        let name = if number == 0 { "waiting for" } else { "and" };
        match problem.filter(|_| is_unroutable(reason)) {
            Some(problem) => {
                fact(name, format!("a worker: {}", problem.reason));
                fact("remedy", routing::remedy(problem));
            }
            None => fact(name, line(reason, explained, bounds, now)),
        }
        match reason {
            WaitReason::Steps(wait) => {
                for remedy in steps::remedies(job, wait) {
                    fact("remedy", remedy);
                }
                for (name, value) in steps::suspension(wait, now) {
                    fact(name, value);
                }
            }
            WaitReason::Memory => fact("remedy", shortage_remedy(job, "memory_limit")),
            WaitReason::Backlog => fact("remedy", shortage_remedy(job, "backlog_limit")),
            _ => {}
        }
    }
    if let Some(failure) = &job.failure {
        fact("last error", human::shorten(&failure.to_string(), 100));
    }
    if let Some(attempt) = jobs::last_attempt(job) {
        fact("last attempt", human::shorten(&attempt, 140));
    }
    if let Some(position) = explained.position {
        fact(
            "position",
            format!(
                "{} ahead of it among {} similar available jobs",
                jobs_ahead(position.before, bounds.position),
                human::count(position.available)
            ),
        );
    }
    if let Some(backlog) = explained.backlog {
        fact(
            "backlog",
            format!(
                "{} of the tenant's jobs are ahead of it for the same workers",
                jobs_ahead(backlog.before, bounds.backlog)
            ),
        );
    }
    if !job.state.is_terminal() && job.state != JobState::Running {
        if let Some(line) = explained.share.map(share) {
            fact("share", line);
        }
        if let Some(line) = explained.workers.map(workers) {
            fact("workers", line);
        }
        fact("expected", expected(explained, now));
    }
    page.truncate(page.trim_end().len());
    page
}

/// Describes what a live job is waiting for or which worker is running it, as a phrase that follows the job's id.
/// Returns `None` if the job is about to start or has finished.
pub(crate) fn status_phrase(
    explained: &JobExplanation,
    problem: Option<&RoutingProblem>,
    bounds: LowerBounds,
    now: SystemTime,
) -> Option<String> {
    if let Some(reason) = explained.reasons.first() {
        return Some(match problem.filter(|_| is_unroutable(reason)) {
            Some(problem) => format!("is waiting for a worker: {}", routing::line(problem)),
            None => format!("is waiting for {}", line(reason, explained, bounds, now)),
        });
    }
    let holder = explained.holder.as_ref()?;
    let since = human::relative(explained.job.started_at, now);
    Some(format!("is running on worker {}, started {since}", holder.worker))
}

fn shortage_remedy(job: &JobInfo, setting: &str) -> String {
    format!(
        "check muster tenant show {}; let the tenant's other work finish, cancel some of it, or raise {setting}",
        job.tenant
    )
}

fn jobs_ahead(count: u64, is_lower_bound: bool) -> String {
    let prefix = if is_lower_bound { "at least " } else { "" };
    format!("{prefix}{}", human::count(count))
}

fn is_unroutable(reason: &WaitReason) -> bool {
    matches!(reason, WaitReason::NoWorker | WaitReason::OtherBuild { .. })
}

fn state(job: &JobInfo, now: SystemTime) -> String {
    let since = match job.state {
        JobState::Available | JobState::Blocked => job.available_at,
        JobState::Running => job.started_at,
        state if state.is_terminal() => job.ended_at,
        _ => None,
    };
    let attempts = match job.attempts {
        0 => String::new(),
        attempts => format!(", {attempts} of {} attempts", job.max_attempts),
    };
    let since = since.map_or_else(String::new, |at| format!(" ({})", human::relative(Some(at), now)));
    format!("{}{since}{attempts}", jobs::state(job))
}

fn no_reason(explained: &JobExplanation, now: SystemTime) -> String {
    if explained.job.state.is_terminal() {
        return "nothing: the job has finished".to_owned();
    }
    let Some(holder) = &explained.holder else {
        return "nothing: the job is about to start".to_owned();
    };
    format!(
        "nothing: the job is running on worker {} (node {}, session {}, started {})",
        holder.worker,
        holder.node_id,
        holder.session_id,
        human::relative(explained.job.started_at, now)
    )
}

/// Describes one reason why a job is waiting, such as a pause or a limit, including how to resolve it.
fn line(reason: &WaitReason, explained: &JobExplanation, bounds: LowerBounds, now: SystemTime) -> String {
    let job = &explained.job;
    match reason {
        WaitReason::NotDue { at, backoff } => {
            let what = if *backoff {
                format!("the retry backoff after {} attempt(s)", job.attempts)
            } else {
                "its scheduled start time".to_owned()
            };
            format!("{what}: {}", instant(*at, now))
        }
        WaitReason::Ordering(wait) => ordering(wait, job, bounds.ordering),
        WaitReason::NoWorker => missing_worker(job, explained.workers.unwrap_or_default()),
        WaitReason::OtherBuild { workers } => format!(
            "a worker with another build: a rollout excludes the {} matching worker(s); see muster rollout list",
            human::count(*workers)
        ),
        WaitReason::Rollout { build } => format!(
            "the promotion or rollback of build {build}: the job has stored steps on that build and has one attempt \
             left; see muster rollout list"
        ),
        WaitReason::Paused { level, name, note } => {
            let pattern = note.strip_prefix("paused in all tenants that match ");
            let pattern = pattern.and_then(|rest| rest.split(':').next());
            let option = pattern.map_or_default(|pattern| format!(" --tenants '{pattern}'"));
            let note = if note.is_empty() {
                String::new()
            } else {
                format!(" ({note})")
            };
            format!("{level} {name}, which is paused{note}; to resume it: muster {level} resume {name}{option}")
        }
        WaitReason::Limit(wait) => limit(wait, false, now),
        WaitReason::SharedLimit(wait) => limit(wait, true, now),
        WaitReason::UniqueKey(wait) => unique::wait(wait, now),
        WaitReason::Event { wait, until } => events::missing(wait, *until, now),
        WaitReason::Steps(wait) => steps::wait(wait, now),
        WaitReason::Memory => format!("memory: tenant {} has used its share", job.tenant),
        WaitReason::Backlog => format!(
            "backlog capacity: the started jobs of tenant {} need the rest of its share",
            job.tenant
        ),
        WaitReason::Parents { count, first } => {
            let named = first.iter().take(3).map(|(job, state)| format!("{job} ({state})"));
            let named = named.collect::<Vec<_>>().join(", ");
            let more = if *count > 3 { ", …" } else { "" };
            let jobs = if *count == 1 { "job" } else { "jobs" };
            format!(
                "{} {jobs} in its workflow: {named}{more}",
                human::count((*count).into())
            )
        }
        WaitReason::NoSlot => {
            let workers = explained.workers.unwrap_or_default();
            let draining = match workers.quiet {
                0 => String::new(),
                quiet => format!(" ({} draining)", human::count(quiet)),
            };
            let what = match job.slots {
                0 | 1 => "a free slot".to_owned(),
                slots => format!("{slots} free slots on one worker"),
            };
            let gatherer = explained.gatherer.as_ref().map_or_else(String::new, |gatherer| {
                format!(
                    "; worker {} is reserving slots for it (session {})",
                    gatherer.worker, gatherer.session_id
                )
            });
            format!(
                "{what}: {} matching worker(s){draining} running {} job(s){gatherer}",
                human::count(workers.accept),
                human::count(workers.running)
            )
        }
        _ => "an unknown reason; upgrade this client to see it".to_owned(),
    }
}

fn ordering(wait: &OrderingWait, job: &JobInfo, is_lower_bound: bool) -> String {
    let key = &wait.ordering_key;
    if let Some(dead) = &wait.held_by {
        return format!(
            "dead job {dead}, which blocks ordering key {key}; to continue: muster job redrive {dead} (for a workflow \
             step, retry its workflow), or muster queue release {} {key}",
            job.queue
        );
    }
    format!(
        "earlier jobs with ordering key {key}: {} ahead of it, starting with {} ({})",
        jobs_ahead(wait.before, is_lower_bound),
        wait.first.as_deref().unwrap_or("-"),
        wait.first_state
    )
}

/// Returns the first of a job's requirements that no connected worker meets, such as `queue`, `kind` or `labels`.
pub(crate) fn unmet_requirement(workers: &WorkerMatch) -> &'static str {
    let found = [
        (workers.open, "connection"),
        (workers.tenant, "tenant"),
        (workers.queue, "queue"),
        (workers.kind, "kind"),
        (workers.version, "version"),
        (workers.labels, "labels"),
    ];
    let lacking = found.iter().find(|(count, _)| *count == 0);
    lacking.map_or("slots", |(_, what)| *what)
}

/// Describes why no connected worker accepts a job, in terms of the job's first unmet requirement.
fn missing_worker(job: &JobInfo, workers: WorkerMatch) -> String {
    if workers.open == 0 {
        return "a worker: no workers are connected".to_owned();
    }
    let lacking = unmet_requirement(&workers);
    let (what, among) = match lacking {
        "tenant" => (format!("{lacking} {}", job.tenant), workers.open),
        "queue" => (format!("{lacking} {}", job.queue), workers.tenant),
        "kind" => (format!("{lacking} {}", job.kind), workers.queue),
        "version" => (format!("{lacking} {} of its kind", job.schema_version), workers.kind),
        "labels" => (jobs_with_labels(job), workers.version),
        _ => (format!("jobs that use {} {lacking}", job.slots), workers.labels),
    };
    format!(
        "a worker that accepts {what}: none is connected ({} of {} connected workers passed the preceding checks)",
        human::count(among),
        human::count(workers.open)
    )
}

/// Describes the job's required labels, and explains the label that the cluster adds.
fn jobs_with_labels(job: &JobInfo) -> String {
    const SIGNALLED: &str = "jobs started by a signal, which need a worker of release 0.5 or later";
    let mut labels = job.required_labels.clone();
    match (labels.remove(SIGNALS_LABEL), table::pairs(&labels)) {
        (None, labels) => format!("jobs with labels {labels}"),
        (Some(_), labels) if labels.is_empty() => SIGNALLED.to_owned(),
        (Some(_), labels) => format!("the labels {labels} and {SIGNALLED}"),
    }
}

fn limit(wait: &LimitWait, is_shared: bool, now: SystemTime) -> String {
    let (level, noun) = (wait.level, if is_shared { "shared limit" } else { "limit" });
    let named = if wait.name.is_empty() {
        format!("the {noun} of the {level}")
    } else {
        format!("the {noun} of {level} {}", wait.name)
    };
    let opens = human::relative(wait.opens_at, now);
    let has_room = |rule: &Limit| rule.concurrency == 0 || wait.running < u64::from(rule.concurrency);
    let how = match wait.cause {
        // The count is withheld from callers that may not read all tenants.
        LimitCause::Full if wait.running == 0 && is_shared => "full".to_owned(),
        LimitCause::Full if wait.rule.as_ref().is_some_and(has_room) => format!(
            "{} running, and the rest is reserved for other waiting jobs",
            human::count(wait.running)
        ),
        LimitCause::Full => {
            let holders = if wait.holders.is_empty() {
                String::new()
            } else {
                format!(": {}", limits::list(&wait.holders))
            };
            format!(
                "concurrency limit reached, {} running{holders}",
                human::count(wait.running)
            )
        }
        LimitCause::Rate if wait.tokens.is_some_and(|tokens| tokens >= wait.cost) => {
            format!("rate limit tokens are reserved for an earlier job; the next start is {opens}")
        }
        LimitCause::Rate => format!(
            "rate limit reached, {} token(s) left and {} needed; the next start is {opens}",
            wait.tokens.unwrap_or(0),
            wait.cost
        ),
        LimitCause::Throttled => format!(
            "throttled by a worker; reopens {opens}, or immediately with muster limit open {}",
            wait.name
        ),
        LimitCause::TooCostly => format!(
            "the job's cost of {} exceeds the burst, so it can never start; raise the burst with muster limit set",
            wait.cost
        ),
        other => other.as_str().to_owned(),
    };
    let rule = wait
        .rule
        .as_ref()
        .map_or_else(String::new, |rule| format!("; rule {}", limits::line(rule)));
    format!("{named}: {how}{rule}")
}

fn share(share: TenantShare) -> String {
    let weights = match share.weights {
        Some(weights) if weights > 0 => {
            let percent = u64::from(share.weight) * 100 / weights;
            format!(" of {} ({percent}%)", human::count(weights))
        }
        _ => String::new(),
    };
    let before = match (share.tenants, share.before) {
        (0 | 1, _) => "no other tenant is waiting for these workers".to_owned(),
        (tenants, Some(before)) => format!(
            "{} of {} tenants are ahead of this one",
            human::count(before),
            human::count(tenants)
        ),
        (tenants, None) => format!("one of {} tenants", human::count(tenants)),
    };
    let first = match share.before_by_guarantee {
        Some(before) if before > 0 => format!(", {} of them because of unmet slot guarantees", human::count(before)),
        _ => String::new(),
    };
    let guarantee = share.guarantee.map_or_else(String::new, |(guaranteed, running)| {
        format!(
            "; the tenant uses {} of {} guaranteed slots",
            human::count(running),
            human::count(u64::from(guaranteed))
        )
    });
    let queue = share.queue.map_or_else(String::new, |(weight, weights)| {
        format!(
            "; the queue has weight {weight} of {} within the tenant ({}%)",
            human::count(weights),
            u64::from(weight) * 100 / weights.max(1)
        )
    });
    format!("weight {}{weights}, {before}{first}{guarantee}{queue}", share.weight)
}

fn workers(workers: WorkerMatch) -> String {
    format!(
        "{} connected, {} matching: {} jobs running, {} slots free, {} draining",
        human::count(workers.open),
        human::count(workers.accept),
        human::count(workers.running),
        human::count(workers.free),
        human::count(workers.quiet)
    )
}

fn expected(explained: &JobExplanation, now: SystemTime) -> String {
    let wait = explained.backlog.and_then(|backlog| backlog.wait);
    match (explained.expected_start, wait) {
        (None, None) => "unknown".to_owned(),
        (None, Some(wait)) => format!("in about {}, if nothing changes", human::duration(wait)),
        (at, _) => format!("{}, unless another job comes first", instant(at, now)),
    }
}

fn instant(at: Option<SystemTime>, now: SystemTime) -> String {
    let text = at.and_then(rfc3339).unwrap_or_default();
    format!("{} ({text})", human::relative(at, now))
}

pub(crate) fn json(explained: &JobExplanation, problem: Option<&RoutingProblem>, bounds: LowerBounds) -> Json {
    let fields = json!({
        "reasons": explained.reasons.iter().map(|reason| reason_json(reason, bounds)).collect::<Vec<_>>(),
        "holder": explained.holder.as_ref().map(holder_json),
        "position": explained.position.map(|position| json!({
            "before": position.before,
            "at_least": bounds.position,
            "available": position.available,
        })),
        "backlog": explained.backlog.map(|backlog| json!({
            "before": backlog.before,
            "at_least": bounds.backlog,
            "wait_ms": backlog.wait.map(|wait| u64::try_from(wait.as_millis()).unwrap_or(u64::MAX)),
        })),
        "share": explained.share.map(|share| json!({
            "weight": share.weight,
            "tenants": share.tenants,
            "weights": share.weights,
            "before": share.before,
            "queue_weight": share.queue.map(|(weight, _)| weight),
            "queue_weights": share.queue.map(|(_, weights)| weights),
            "before_by_guarantee": share.before_by_guarantee,
            "guaranteed_slots": share.guarantee.map(|(guaranteed, _)| guaranteed),
            "running_slots": share.guarantee.map(|(_, running)| running),
        })),
        "workers": explained.workers.as_ref().map(workers_json),
        "routing": problem.map(routing::json),
        "gatherer": explained.gatherer.as_ref().map(holder_json),
        "expected_start": explained.expected_start.and_then(rfc3339),
    });
    Json::from(fields).with("job", jobs::json(&explained.job, false))
}

fn holder_json(holder: &AttemptHolder) -> Value {
    json!({
        "session_id": holder.session_id,
        "worker": holder.worker,
        "node_id": holder.node_id,
    })
}

pub(crate) fn workers_json(workers: &WorkerMatch) -> Value {
    json!({
        "open": workers.open,
        "tenant": workers.tenant,
        "queue": workers.queue,
        "kind": workers.kind,
        "version": workers.version,
        "accept": workers.accept,
        "quiet": workers.quiet,
        "running": workers.running,
        "free": workers.free,
        "labels": workers.labels,
        "most_free": workers.most_free,
    })
}

fn reason_json(reason: &WaitReason, bounds: LowerBounds) -> Value {
    match reason {
        WaitReason::NotDue { at, backoff } => {
            json!({ "reason": "not_due", "at": at.and_then(rfc3339), "backoff": backoff })
        }
        WaitReason::Ordering(wait) => json!({
            "reason": "ordering",
            "ordering_key": wait.ordering_key,
            "held_by": wait.held_by,
            "first": wait.first,
            "first_state": wait.first_state.as_str(),
            "before": wait.before,
            "at_least": bounds.ordering,
        }),
        WaitReason::NoWorker => json!({ "reason": "no_worker" }),
        WaitReason::OtherBuild { workers } => json!({ "reason": "other_build", "workers": workers }),
        WaitReason::Paused { level, name, note } => {
            json!({ "reason": "paused", "level": level.as_str(), "name": name, "note": note })
        }
        WaitReason::SharedLimit(wait) => limits::mark_shared(reason_json(&WaitReason::Limit(wait.clone()), bounds)),
        WaitReason::Limit(wait) => json!({
            "reason": "limit",
            "level": wait.level.as_str(),
            "name": wait.name,
            "cause": wait.cause.as_str(),
            "opens_at": wait.opens_at.and_then(rfc3339),
            "rule": wait.rule.as_ref().map(limits::json),
            "cost": wait.cost,
            "tokens": wait.tokens,
            "running": wait.running,
            "waiting": wait.waiting,
            "parked": wait.parked,
            "holders": wait.holders,
        }),
        WaitReason::Rollout { build } => json!({ "reason": "rollout", "build": build }),
        WaitReason::NoSlot => json!({ "reason": "no_slot" }),
        WaitReason::Memory => json!({ "reason": "memory" }),
        WaitReason::Backlog => json!({ "reason": "backlog" }),
        WaitReason::UniqueKey(wait) => unique::wait_json(wait),
        WaitReason::Steps(wait) => steps::wait_json(wait),
        WaitReason::Event { wait, until } => {
            json!({ "reason": "event", "wait_for": events::wait_json(wait), "until": until.and_then(rfc3339) })
        }
        WaitReason::Parents { count, first } => {
            let first = first
                .iter()
                .map(|(job, state)| json!({ "job": job, "state": state.as_str() }));
            json!({ "reason": "parents", "count": count, "first": first.collect::<Value>() })
        }
        _ => json!({ "reason": "unknown" }),
    }
}

#[cfg(test)]
mod tests;
