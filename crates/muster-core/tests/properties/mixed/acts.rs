//! The random actions of the property test that combines features. Each action is valid in any state.

use muster_core::{Need, Occasion, OnConflict, OrderingPolicy, Overlap, Until};
use proptest::collection::vec;
use proptest::option::weighted;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

/// The options of a randomly generated job. There are few distinct unique and ordering keys, so that jobs conflict with
/// each other.
#[derive(Clone, Debug, Default)]
pub struct Shape {
    pub delay: Option<u64>,
    pub expires_in: Option<u64>,
    pub deadline: Option<u64>,
    pub heartbeat_timeout: Option<u64>,
    pub unique: Option<(Until, OnConflict)>,
    pub ordering: Option<OrderingPolicy>,
    pub on_cancel: bool,
    pub on_failure: bool,
    /// Selects the batch that the job joins.
    pub batch: Option<usize>,
    /// The timeout of the job's wait for an event, and whether the job runs after that timeout.
    pub wait: Option<(u64, bool)>,
}

/// How a worker ends an attempt.
#[derive(Clone, Debug)]
pub enum End {
    Succeed(Vec<Shape>),
    /// Continues the job with these follow-up jobs, after reading its first signal.
    Continue(Vec<Shape>),
    Fail {
        retryable: bool,
    },
    HandBack,
    Stop,
    /// Fails the job because of all its failed steps.
    StepsFailed,
}

/// A wait that a handler opens.
#[derive(Clone, Debug)]
pub enum Wait {
    Sleep(u64),
    /// Sleeps until the wall-clock time that is this far ahead.
    SleepUntil(u64),
    /// Waits for an event with this timeout, and optionally ignores a retained event.
    Event(u64, bool),
    /// Waits for the signal with this number, with this timeout.
    Signal(u32, u64),
    /// Starts a child, which is optionally detached.
    Child(Shape, bool),
}

/// A random test action, which usually becomes one command. A `usize` selects one of the jobs, workflows or batches that exist
/// at that point.
#[derive(Clone, Debug)]
pub enum Act {
    Enqueue(Vec<Shape>),
    End(usize, End),
    Cancel(usize, Option<u64>),
    /// Redrives a job, optionally from one of its steps.
    Redrive(usize, Option<usize>),
    /// Stores a function step of a running job, which optionally fails.
    KeepStep(usize, bool),
    /// Opens waits for a running job, and optionally suspends it on all of them (`true`) or on the first to complete.
    OpenSteps(usize, Vec<Wait>, Option<bool>),
    /// Sends a job the signal with this id.
    Signal(usize, u8),
    /// Sends a signal to the holder of the unique key, or starts this job with it.
    SignalWithStart(Shape),
    /// Resumes a job, or makes its suspension final (`true`).
    Amend(usize, bool),
    Replay(usize),
    RunNow(usize),
    /// Runs a workflow. Each job depends on one earlier job, and optionally also on the first job.
    RunWorkflow(Vec<(Shape, usize, Need, bool)>),
    CancelWorkflow(usize),
    OpenBatch(Option<usize>, Vec<Occasion>, Shape),
    SealBatch(usize),
    CancelBatch(usize),
    SetRule(bool, Shape),
    Publish,
    SetSchedule(bool, Overlap, Shape),
    TriggerSchedule(bool),
    Backfill(bool),
    /// Advances the schedules that are due, as the leader would.
    AdvanceSchedules,
    SetDefaults(Shape),
    Quota(u64),
    Suspend(bool),
    /// Performs one step of purging the tenant.
    Empty,
    ReleaseOrder,
    /// Loses the worker and replaces it with a new one.
    LoseWorker,
    Tick,
}

fn shape() -> impl Strategy<Value = Shape> {
    let span = |probability| weighted(probability, 1_000..6_000u64);
    let until = select(vec![Until::Finished, Until::Started, Until::For(3_000)]);
    let unique = weighted(0.3, (until, select(OnConflict::ALL.to_vec())));
    let ordering = weighted(0.2, select(vec![OrderingPolicy::Strict, OrderingPolicy::SkipDead]));
    let wait = weighted(0.15, prop_oneof![Just((0, false)), (1..4_000u64, any::<bool>())]);
    let times = (span(0.15), span(0.1), span(0.15), span(0.1));
    let hook = || prop::bool::weighted(0.2);
    let links = (hook(), hook(), weighted(0.3, 0..100usize), wait);
    (times, unique, ordering, links).prop_map(
        |((delay, expires_in, deadline, heartbeat_timeout), unique, ordering, (on_cancel, on_failure, batch, wait))| {
            Shape {
                delay,
                expires_in,
                deadline,
                heartbeat_timeout,
                unique,
                ordering,
                on_cancel,
                on_failure,
                batch,
                wait,
            }
        },
    )
}

fn end() -> impl Strategy<Value = End> {
    prop_oneof![
        4 => vec(shape(), 0..3).prop_map(End::Succeed),
        2 => vec(shape(), 0..2).prop_map(End::Continue),
        3 => any::<bool>().prop_map(|retryable| End::Fail { retryable }),
        1 => Just(End::HandBack),
        1 => Just(End::Stop),
        1 => Just(End::StepsFailed),
    ]
}

/// Generates a wait. Every wait for a signal has a timeout, so that its job can finish without one.
fn wait() -> impl Strategy<Value = Wait> {
    let timeout = prop_oneof![Just(0), 1..4_000u64];
    prop_oneof![
        1 => (0..4_000u64).prop_map(Wait::Sleep),
        1 => (0..4_000u64).prop_map(Wait::SleepUntil),
        2 => (timeout, any::<bool>()).prop_map(|(timeout, only_new)| Wait::Event(timeout, only_new)),
        2 => (1..3u32, 1..4_000u64).prop_map(|(number, timeout)| Wait::Signal(number, timeout)),
        5 => (shape(), prop::bool::weighted(0.25)).prop_map(|(job, detached)| Wait::Child(job, detached)),
    ]
}

pub fn act() -> impl Strategy<Value = Act> {
    let pick = || 0..100usize;
    let need = select(vec![Need::Succeeded, Need::Ended, Need::Failed]);
    let occasions = subsequence(vec![Occasion::Failure, Occasion::Complete, Occasion::Success], 0..=3);
    let overlap = select(crate::schedules::OVERLAPS.to_vec());
    prop_oneof![
        12 => vec(shape(), 1..3).prop_map(Act::Enqueue),
        20 => (pick(), end()).prop_map(|(pick, end)| Act::End(pick, end)),
        5 => (pick(), weighted(0.5, 0..2_000u64)).prop_map(|(pick, grace)| Act::Cancel(pick, grace)),
        7 => (pick(), weighted(0.25, pick())).prop_map(|(pick, from)| Act::Redrive(pick, from)),
        3 => (pick(), any::<bool>()).prop_map(|(pick, fails)| Act::KeepStep(pick, fails)),
        14 => (pick(), vec(wait(), 1..4), weighted(0.6, any::<bool>()))
            .prop_map(|(pick, waits, all)| Act::OpenSteps(pick, waits, all)),
        4 => (pick(), 0..3u8).prop_map(|(pick, id)| Act::Signal(pick, id)),
        5 => shape().prop_map(Act::SignalWithStart),
        2 => (pick(), any::<bool>()).prop_map(|(pick, is_final)| Act::Amend(pick, is_final)),
        6 => pick().prop_map(Act::Replay),
        2 => pick().prop_map(Act::RunNow),
        5 => vec((shape(), pick(), need, any::<bool>()), 1..5).prop_map(Act::RunWorkflow),
        1 => pick().prop_map(Act::CancelWorkflow),
        5 => (weighted(0.4, pick()), occasions, shape()).prop_map(|(within, on, job)| Act::OpenBatch(within, on, job)),
        3 => pick().prop_map(Act::SealBatch),
        1 => pick().prop_map(Act::CancelBatch),
        2 => (any::<bool>(), shape()).prop_map(|(which, job)| Act::SetRule(which, job)),
        3 => Just(Act::Publish),
        2 => (any::<bool>(), overlap, shape()).prop_map(|(which, overlap, job)| Act::SetSchedule(which, overlap, job)),
        1 => any::<bool>().prop_map(Act::TriggerSchedule),
        2 => any::<bool>().prop_map(Act::Backfill),
        4 => Just(Act::AdvanceSchedules),
        1 => shape().prop_map(Act::SetDefaults),
        1 => (0..12u64).prop_map(Act::Quota),
        1 => prop::bool::weighted(0.3).prop_map(Act::Suspend),
        1 => Just(Act::Empty),
        1 => Just(Act::ReleaseOrder),
        1 => Just(Act::LoseWorker),
        8 => Just(Act::Tick),
    ]
}

/// Generates log entries, each with the time that passes before it and its actions.
pub fn history() -> impl Strategy<Value = Vec<(u64, Vec<Act>)>> {
    vec((prop_oneof![2 => 0..100u64, 1 => 0..3_000u64], vec(act(), 1..4)), 1..40)
}
