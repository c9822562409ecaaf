//! Helpers that build test histories by hand for the unit tests of the invariant checkers, and a valid history that
//! every checker accepts.

mod good;
mod steps;

use std::collections::BTreeMap;

use self::good::good;
pub use self::steps::*;
use super::{ALL, Findings, Verdict, judge};
use crate::facts::Facts;
pub use crate::history::*;

pub const A: Id = Id(1);
pub const B: Id = Id(2);
pub const C: Id = Id(3);
pub const REFUSED: Id = Id(4);
/// The worker session that receives every job in the hand-written histories.
pub const SESSION: Id = Id(77);
/// The wall-clock time at the start of the history, in milliseconds since the Unix epoch.
pub const EPOCH: u64 = 1_700_000_000_000;
/// The timestamp of the log entries from index 9 onwards in the hand-written history.
pub const NOW: u64 = EPOCH + 40;
/// The backoff delay of the jobs in the hand-written histories, in milliseconds.
pub const WAIT: u64 = 10;

type Change<'a> = &'a dyn Fn(&mut Vec<Record>);

fn header() -> Header {
    Header {
        epoch_ms: EPOCH,
        slack_us: 1_000,
        demands: Demands {
            operations: BTreeMap::from([(OperationKind::Enqueue, 3)]),
            faults: vec![FaultKind::Kill],
            drained_within_us: Some(1_000_000),
        },
        ..Header::new("by hand")
    }
}

/// Asserts that the checker accepts the valid hand-written history, and finds a violation when any one of the changes
/// in `bad` is applied to it.
pub fn assert_detects(check: fn(&Facts, &mut Findings), bad: &[Change<'_>]) {
    assert!(bad.len() >= 3, "three bad histories at least");
    let checker = ALL
        .iter()
        .find(|checker| std::ptr::fn_addr_eq(checker.check, check))
        .expect("it is on the list");
    let verdict = |records: Vec<Record>| {
        let mut findings = Findings::default();
        check(&Facts::of(header(), records), &mut findings);
        findings.verdict(checker)
    };
    let fine: Verdict = verdict(good());
    assert_eq!((fine.total, fine.judged > 0), (0, true), "the good history: {fine:?}");
    for (number, change) in bad.iter().enumerate() {
        let mut records = good();
        change(&mut records);
        assert!(verdict(records).total > 0, "bad history {number} passed");
    }
}

/// Applies `change` to the valid hand-written history, and asserts that the checker examines it and finds no violation.
pub fn accept(check: fn(&Facts, &mut Findings), change: Change<'_>) {
    let mut records = good();
    change(&mut records);
    let mut findings = Findings::default();
    check(&Facts::of(header(), records), &mut findings);
    let checker = ALL.iter().find(|checker| std::ptr::fn_addr_eq(checker.check, check));
    let verdict = findings.verdict(checker.expect("it is on the list"));
    assert_eq!((verdict.total, verdict.judged > 0), (0, true), "{verdict:?}");
}

#[test]
fn valid_history_passes_all_checkers() {
    for verdict in judge(&Facts::of(header(), good())) {
        assert_eq!(verdict.violations, [], "{}", verdict.id);
        assert!(verdict.judged > 0, "{} judged nothing", verdict.id);
    }
}

#[test]
fn records_round_trip_through_json() {
    for record in good() {
        let text = serde_json::to_string(&record).expect("it is plain data");
        assert_eq!(
            serde_json::from_str::<Record>(&text).expect("own text"),
            record,
            "{text}"
        );
    }
}

pub const fn id(number: u128) -> Id {
    Id(number)
}

pub fn args(job: Id, key: Option<&str>) -> JobArgs {
    JobArgs {
        job,
        tenant: "t".into(),
        queue: "mail".into(),
        kind: "send".into(),
        key: key.map(Name::from),
        available_at: 0,
        max_attempts: 3,
        max_crashes: 3,
        backoff: Backoff::Fixed { delay: WAIT },
        attempt_timeout: 0,
        expires_in: 0,
        claims: Claims::default(),
    }
}

fn call(at: [Micros; 2], process: u32, call: u32, operation: Operation, outcome: Outcome, index: u64) -> [Record; 2] {
    let index = Some(index).filter(|index| *index > 0);
    [
        Record::Invoke(Invoke {
            at: at[0],
            process,
            call,
            operation,
        }),
        Record::Complete(Complete {
            at: at[1],
            process,
            call,
            outcome,
            index,
        }),
    ]
}

/// Returns the records of a successful client call that comes after all other calls in the hand-written history.
fn late(process: u32, number: u32, operation: Operation, answer: Answer, index: u64) -> [Record; 2] {
    call(
        [100_000, 101_000],
        process,
        number,
        operation,
        Outcome::Ok(answer),
        index,
    )
}

fn enqueued(answer: Option<(Id, bool)>) -> Outcome {
    match answer {
        Some((job, existed)) => Outcome::Ok(Answer::Enqueued(Enqueued {
            job,
            existed,
            state: None,
        })),
        None => Outcome::Fail("refused".into()),
    }
}

pub fn enqueue(process: u32, number: u32, args: JobArgs, answer: Option<(Id, bool)>) -> [Record; 2] {
    enqueue_at(6_000, process, number, args, answer)
}

pub fn enqueue_at(at: Micros, process: u32, number: u32, args: JobArgs, answer: Option<(Id, bool)>) -> [Record; 2] {
    call(
        [at, at + 1_000],
        process,
        number,
        Operation::Enqueue(args),
        enqueued(answer),
        0,
    )
}

/// Returns an all-or-nothing enqueue of two jobs. `accepted` specifies which of them the response reports as accepted.
pub fn enqueue_atomic(process: u32, number: u32, jobs: [Id; 2], accepted: [bool; 2]) -> [Record; 2] {
    let operation = Operation::EnqueueMany {
        jobs: jobs.map(|job| args(job, None)).to_vec(),
        all_or_nothing: true,
    };
    let answer = jobs.iter().zip(accepted).map(|(job, accepted)| {
        accepted.then_some(Enqueued {
            job: *job,
            existed: false,
            state: None,
        })
    });
    late(process, number, operation, Answer::EnqueuedMany(answer.collect()), 0)
}

pub fn read(process: u32, number: u32, job: Id, state: JobState, version: u64) -> [Record; 2] {
    let seen = JobSeen {
        job,
        state,
        attempts: 1,
        version,
        done: Some(0),
    };
    let get = Operation::Get {
        tenant: "t".into(),
        job,
    };
    late(process, number, get, Answer::Job(Some(seen)), 12)
}

/// Returns a call that reads the live job counts of a queue as of `index`.
pub fn count(process: u32, number: u32, queue: &str, live: Counts, index: u64) -> [Record; 2] {
    let operation = Operation::Stats {
        tenant: "t".into(),
        queue: Some(queue.into()),
    };
    late(process, number, operation, Answer::Stats(live), index)
}

pub fn not_found(process: u32, number: u32, job: Id) -> [Record; 2] {
    late(
        process,
        number,
        Operation::Get {
            tenant: "t".into(),
            job,
        },
        Answer::Job(None),
        12,
    )
}

pub fn pause(process: u32, number: u32, queue: &str, paused: bool, index: u64) -> [Record; 2] {
    let pause = Operation::SetPaused {
        tenant: "t".into(),
        queue: queue.into(),
        paused,
    };
    late(process, number, pause, Answer::Done, index)
}

pub fn pause_kind(process: u32, number: u32, kind: &str, paused: bool, index: u64) -> [Record; 2] {
    let pause = Operation::SetKindPaused {
        tenant: "t".into(),
        kind: kind.into(),
        paused,
    };
    late(process, number, pause, Answer::Done, index)
}

fn rule(level: LimitLevel, names: &str, rate: Option<RateLimit>, concurrency: u32) -> LimitRule {
    LimitRule {
        selector: LimitSelector {
            level,
            tenants: "t".into(),
            names: names.into(),
            shared: false,
        },
        rate,
        concurrency,
        note: "".into(),
    }
}

/// Adds a client call that sets a rate or concurrency limit at the start of a test history.
pub fn limit(history: &mut Vec<Record>, level: LimitLevel, names: &str, rate: Option<RateLimit>, concurrency: u32) {
    let set = Operation::SetLimit(rule(level, names, rate, concurrency));
    history.extend(call([0, 500], 70, 1, set, Outcome::Ok(Answer::Done), 0));
}

pub fn started(at: Micros, job: Id, fence: u64, attempt: u32) -> Record {
    Record::Started(Started {
        at,
        worker: "w".into(),
        job,
        fence,
        attempt,
    })
}

fn attempt(
    [started_at, ended_at, answered_at]: [Micros; 3],
    job: Id,
    fence: u64,
    number: u32,
    how: How,
) -> [Record; 3] {
    let worker = || Name::from("w");
    [
        started(started_at, job, fence, number),
        Record::Ended(Ended {
            at: ended_at,
            worker: worker(),
            job,
            fence,
            how,
        }),
        Record::Answered(Answered {
            at: answered_at,
            worker: worker(),
            job,
            fence,
            accepted: true,
        }),
    ]
}

/// Replaces an attempt with one that starts, ends and has its report accepted at `times`.
pub fn replace_attempt(history: &mut Vec<Record>, times: [Micros; 3], job: Id, fence: u64, how: How) {
    let other = |one: Id, under: u64| (one, under) != (job, fence);
    history.retain(|record| match record {
        Record::Started(it) => other(it.job, it.fence),
        Record::Ended(it) => other(it.job, it.fence),
        Record::Answered(it) => other(it.job, it.fence),
        _ => true,
    });
    history.extend(attempt(times, job, fence, 1, how));
}

pub fn wrote(at: Micros, job: Id, fence: u64, accepted: bool) -> Record {
    Record::Wrote(Wrote {
        at,
        job,
        fence,
        accepted,
    })
}

pub fn watched(at: Micros, job: Id, state: JobState, index: u64) -> Record {
    watched_by(4, at, job, state, index)
}

/// Returns the record of a watch stream delivering a job's state to the client `process`. In the hand-written history,
/// client 4 watches all changes, and client 6 watches the latest state.
pub fn watched_by(process: u32, at: Micros, job: Id, state: JobState, index: u64) -> Record {
    Record::Watched(Watched {
        at,
        process,
        call: 1,
        job,
        state,
        index,
    })
}

pub fn progress(at: Micros, index: u64) -> Record {
    Record::Progress(Progress {
        at,
        process: 4,
        call: 1,
        index,
    })
}

pub fn leader(node: u64, term: u64) -> Record {
    Record::Leader(Leader { at: 0, node, term })
}

pub fn applied_by(node: u64, index: u64) -> Applied {
    let now = if index < 9 { NOW - WAIT } else { NOW };
    Applied {
        at: index,
        node,
        life: 1,
        index,
        term: 1,
        digest: index,
        now,
        hash: index,
        effects: vec![],
    }
}

pub fn applied(index: u64, effects: Vec<Effect>) -> Record {
    Record::Applied(Applied {
        effects,
        ..applied_by(1, index)
    })
}

/// Returns the record of a log entry with `effects` that is applied `wait` milliseconds after `NOW`.
pub fn later(index: u64, wait: u64, effects: Vec<Effect>) -> Record {
    Record::Applied(Applied {
        effects,
        now: NOW + wait,
        at: index + wait * 1_000,
        ..applied_by(1, index)
    })
}

pub fn change_applied(history: &mut [Record], index: u64, change: impl Fn(&mut Applied)) {
    for record in history {
        if let Record::Applied(applied) = record
            && applied.index == index
        {
            change(applied);
            return;
        }
    }
}

/// Returns the log effect that opens a worker session, whose worker matches the jobs that [`accepted`] creates.
pub fn opened() -> Effect {
    Effect::SessionOpened {
        session: SESSION,
        accepts: Box::new(WorkerClass {
            tenants: vec![],
            queues: vec![],
            kinds: vec![KindVersions {
                kind: "send".into(),
                min_version: 1,
                max_version: 1,
            }],
            labels: vec![],
            slots: 4,
            sqs_only: false,
        }),
    }
}

/// The number of bytes that each job in the hand-written histories counts towards its tenant's quota.
pub const JOB_BYTES: u64 = 100;

pub fn accepted(job: Id, due: u64) -> Effect {
    Effect::Accepted(Box::new(AcceptedJob {
        extras: Default::default(),
        job,
        tenant: "t".into(),
        queue: "mail".into(),
        kind: "send".into(),
        claims: Claims::default(),
        redrives: None,
        returns: false,
        state: JobState::Available,
        due,
        max_attempts: 3,
        max_crashes: 3,
        backoff: Backoff::Fixed { delay: WAIT },
        bytes: JOB_BYTES,
        payload_bytes: 10,
        priority: Priority::default(),
        version: 1,
        attempt_timeout: 0,
        expires_in: 0,
        required_labels: vec![],
        preferred_labels: vec![],
        slots: 1,
        heartbeat_timeout: 0,
        member: None,
        origin: Default::default(),
        batch: None,
        wait: None,
    }))
}

pub fn rollout(change: RolloutChange) -> Effect {
    Effect::Rollout(Box::new((None, LimitLevel::Kind, "send".into())), change)
}

pub fn notified(alert: &str, firing: bool) -> Effect {
    Effect::Notified {
        job: id(73),
        alert: alert.into(),
        firing,
    }
}

pub fn entered(job: Id, state: JobState) -> Effect {
    Effect::Entered { job, state }
}

pub fn granted(job: Id, fence: u64, attempt: u32) -> Effect {
    Effect::Granted {
        job,
        fence,
        attempt,
        session: SESSION,
    }
}

pub fn reported(job: Id, fence: u64, verdict: ReportVerdict) -> Effect {
    Effect::Reported {
        job,
        fence,
        how: How::Succeeded,
        verdict,
    }
}

pub fn ended(job: Id, state: JobState) -> Effect {
    Effect::Ended {
        job,
        state,
        attempts: 1,
        failures: 0,
        crashes: 0,
    }
}

pub fn limited(level: LimitLevel, names: &str, rate: Option<RateLimit>, concurrency: u32) -> Effect {
    Effect::Limit(rule(level, names, rate, concurrency))
}

/// Returns the log effect that records the enqueue of a default test job, as modified by `change`.
pub fn accepted_as(job: Id, change: impl FnOnce(&mut AcceptedJob)) -> Effect {
    let mut effect = accepted(job, 0);
    if let Effect::Accepted(job) = &mut effect {
        change(job);
    }
    effect
}

/// Returns the log effect that records the enqueue of a job with a limit key.
pub fn with_key(job: Id, key: &str, cost: u32) -> Effect {
    accepted_as(job, |job| job.claims.limit_keys = vec![(key.into(), cost)])
}

pub fn unique(job: Id, until: Until, on_conflict: OnConflict) -> Effect {
    let key = "k".into();
    accepted_as(job, |job| {
        job.claims.unique = Some(Unique {
            key,
            until,
            on_conflict,
            max_wait: 0,
        });
    })
}

/// Returns the records of a successful client call of the given kind. `what` is the id of its target, such as a batch
/// or an event.
pub fn other(kind: OperationKind, what: &str) -> [Record; 2] {
    let what = what.into();
    late(9, 1, Operation::Other { kind, what }, Answer::Done, 0)
}

pub fn batch(id: Id, parent: Option<Id>, occasions: &[Occasion]) -> Effect {
    let occasions = occasions.to_vec();
    Effect::Batch(id, Box::new(BatchEffect::Opened { parent, occasions }))
}

/// Returns the log effect that publishes a `paid` event. `jobs` lists each matching event rule with the job that it
/// created.
pub fn published(id: &str, jobs: &[(&str, Id)]) -> Effect {
    Effect::Published(Box::new(Published {
        tenant: "t".into(),
        id: id.into(),
        topic: ("paid".into(), "".into()),
        payload: 0,
        metadata: vec![],
        jobs: Some(jobs.iter().map(|&(rule, job)| (rule.into(), job)).collect()),
    }))
}

pub fn kind_paused(kind: &str, paused: bool) -> Effect {
    Effect::KindPaused {
        tenant: "t".into(),
        kind: kind.into(),
        paused,
    }
}

/// Returns the log effect of a schedule that fires at `instant` and creates `job`.
pub fn ticked(instant: u64, job: Id) -> Effect {
    Effect::Ticked {
        schedule: 1,
        first: instant,
        last: instant,
        asked: false,
        job,
    }
}

pub fn paused(queue: &str, paused: bool) -> Effect {
    Effect::Paused {
        tenant: "t".into(),
        queue: queue.into(),
        paused,
    }
}

pub fn counted(available: u64) -> Effect {
    Effect::Counted {
        tenant: "t".into(),
        live: Counts {
            available,
            ..Counts::default()
        },
    }
}

pub fn succeeded_after(attempts: u32) -> (JobState, [u32; 3]) {
    (JobState::Succeeded, [attempts, attempts - 1, 0])
}

pub fn last_job(job: Id, (state, [attempts, failures, crashes]): (JobState, [u32; 3])) -> Record {
    Record::Job(FinalJob {
        job,
        tenant: "t".into(),
        queue: "mail".into(),
        key: (job == B).then(|| "key".into()),
        state,
        attempts,
        failures,
        crashes,
        max_attempts: 3,
        max_crashes: 3,
        ended_at: NOW,
        redriven_from: None,
    })
}

pub fn last_node(node: u64, index: u64, hash: u64) -> Record {
    Record::Node(FinalNode { node, index, hash })
}

pub fn remove_job(history: &mut Vec<Record>, job: Id) {
    history.retain(|record| !matches!(record, Record::Job(row) if row.job == job));
}

pub fn change_job(history: &mut [Record], job: Id, change: impl Fn(&mut FinalJob)) {
    for record in history {
        if let Record::Job(row) = record
            && row.job == job
        {
            change(row);
        }
    }
}

pub fn repeat_last_job(history: &mut Vec<Record>, job: Id) {
    let row = history
        .iter()
        .find(|record| matches!(record, Record::Job(row) if row.job == job))
        .cloned();
    history.extend(row);
}

pub fn with_retrying(mut effect: Effect, count: u64) -> Effect {
    if let Effect::Counted { live, .. } = &mut effect {
        live.retrying = count;
    }
    effect
}
