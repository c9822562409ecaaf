//! Cases that need long lists, a failing store or a particular residency. In addition, the harness of all unit tests and
//! the property tests compare every log entry with cores that evict jobs.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::twins::Twin;
use super::*;
use crate::testing::{Harness, failed, hello, job, strict, unique, with_keys};
use crate::*;

const TENANT: TenantId = TenantId(1);

fn enqueue(jobs: impl Iterator<Item = JobSpec>) -> Command {
    Command::EnqueueMany {
        jobs: jobs.collect(),
        all_or_nothing: true,
    }
}

fn harness_with(jobs: impl Iterator<Item = JobSpec>) -> Harness {
    let mut bed = Harness::new();
    bed.one(enqueue(jobs));
    bed.comparisons_left = usize::MAX;
    bed
}

/// Returns a copy of the harness's core that has evicted every job that it can, and has then restarted.
fn evicted(bed: &Harness) -> Twin {
    let mut twin = Twin::of(&bed.core).unwrap();
    twin.evict_all();
    twin.restart().unwrap();
    twin
}

fn apply(core: &mut Core, command: Command) {
    let batch = CommandBatch {
        stamped_at: 0,
        commands: vec![command],
        memory: None,
    };
    core.apply(core.meta().applied + 1, batch);
}

fn cancel(id: u128) -> Command {
    Command::Cancel {
        tenant: "default".into(),
        job: JobId(id),
    }
}

fn with_every_index(id: u128) -> JobSpec {
    let key: Name = format!("key-{id}").into();
    let mut spec = unique(id, &key, Until::Finished, OnConflict::Reject);
    spec.options.expires_in = 60_000;
    spec.extras.get_or_insert_default().deadline = 90_000;
    spec.metadata = vec![("correlation_id".into(), key.clone())];
    spec.idempotency_key = Some(key.clone());
    spec.ordering = Some(Box::new(OrderingKey {
        key,
        policy: OrderingPolicy::Strict,
    }));
    spec
}

#[test]
fn no_job_stays_resident_and_a_drain_leaves_only_the_summary() {
    let mut twin = evicted(&harness_with((1..=20).map(with_every_index)));
    let core = &twin.core;
    assert_eq!(
        [
            core.jobs.len(),
            core.orders.len(),
            core.keys.len(),
            core.known.len(),
            core.timers.queues[0].of(TENANT).count()
        ],
        [0; 5]
    );
    assert_eq!(core.cold_stats().jobs, 20);
    assert!(core.memory() < core.backlog_bytes() / 5);

    (1..=20).rev().for_each(|id| apply(&mut twin.core, cancel(id)));
    twin.restart().unwrap();
    assert_eq!(twin.cold.0.keys().collect::<Vec<_>>(), [&key::summary()]);
    assert_eq!((twin.core.memory(), twin.core.next_due()), (0, None));
}

#[test]
fn nothing_is_evicted_before_the_upgrade() {
    let mut bed = Harness::at_level(THIRD_RELEASE);
    bed.one(enqueue((1..=5).map(job)));
    assert!(evicted(&bed).cold.0.is_empty());
}

#[test]
fn lane_is_loaded_in_batches_and_starts_in_order() {
    let mut bed = harness_with((1..=600).map(job));
    let mut twin = evicted(&bed);
    apply(&mut twin.core, cancel(1));
    assert_eq!(twin.core.jobs.len(), 256);
    bed.open(1, 600);
    assert_eq!(bed.started(), (1..=600).collect::<Vec<_>>());
}

#[test]
fn batch_of_large_jobs_is_bounded_in_bytes_and_larger_jobs_are_pinned() {
    let sized = |id| {
        let mut spec = job(id);
        spec.payload.data = vec![0; (16 << 10) + usize::from(id == 50)].into();
        spec
    };
    let mut twin = evicted(&harness_with((1..=50).map(sized)));
    assert_eq!(twin.core.cold_stats().jobs, 49);
    apply(&mut twin.core, cancel(1));
    assert_eq!(twin.core.cold_stats().loads, 33);
}

#[test]
fn timers_that_are_due_together_fire_in_order() {
    let start = |id| {
        if id % 3 == 0 {
            Start::At(1_001_000)
        } else {
            Start::After(1_000)
        }
    };
    let mut bed = harness_with((1..=1_100).map(|id| JobSpec {
        start: start(id),
        ..job(id)
    }));
    assert_eq!(evicted(&bed).core.jobs.len(), 0);
    bed.now += 1_000;
    bed.one(Command::Tick);
    assert_eq!(bed.core.live().available, 1_000);
}

#[test]
fn tick_corrects_an_early_bound_without_loading_jobs() {
    let bed = harness_with((1..=3).map(|id| JobSpec {
        start: Start::After(id as u64 * 1_000),
        ..job(id)
    }));
    let mut core = evicted(&bed).core;
    apply(&mut core, cancel(1));
    core.meta.now = core.next_due().unwrap();
    apply(&mut core, Command::Tick);
    assert_eq!((core.next_due(), core.jobs.len()), (Some(bed.now + 2_000), 0));
}

#[test]
fn search_for_the_next_timer_looks_further_ahead_with_each_tick() {
    const DAY: Millis = 86_400_000;
    let bed = harness_with([(1, 1_000), (2, DAY)].into_iter().map(|(id, delay)| JobSpec {
        start: Start::After(delay),
        ..job(id)
    }));
    let (mut core, mut ticks) = (evicted(&bed).core, Vec::new());
    while let Some(due) = core.next_due() {
        core.meta.now = due;
        apply(&mut core, Command::Tick);
        ticks.push(due - bed.now);
    }
    assert_eq!(ticks[..4], [1_000, 11_000, 21_000, 41_000]);
    assert_eq!((ticks.len(), ticks.last(), core.live().available), (16, Some(&DAY), 2));
}

/// Returns 600 jobs that expire together, and the number of them that one log entry may load.
fn large_expiring_jobs() -> (Harness, u64) {
    let large = |id| {
        let mut spec = job(id);
        spec.tenant = "large".into();
        spec.payload.data = Bytes::from_static(&[0; 16 << 10]);
        spec.options.expires_in = 1_000;
        spec
    };
    let mut bed = Harness::new();
    bed.set_tenant("large", TenantSettings::default());
    bed.one(enqueue((1..=600).map(large)));
    (bed, LOAD_BYTES_MAX / large(1).memory() + 1)
}

#[test]
fn tick_and_purge_are_bounded_in_bytes() {
    let (mut bed, per_entry) = large_expiring_jobs();
    bed.suspend("large");
    for command in [Command::Tick, TenancyCommand::Empty { name: "large".into() }.into()] {
        for mut core in [Twin::of(&bed.core).unwrap().core, evicted(&bed).core] {
            core.meta.now += 1_000;
            apply(&mut core, command.clone());
            assert_eq!(core.live().total(), 600 - per_entry, "{command:?}");
        }
    }
}

#[test]
fn leases_of_large_jobs_are_bounded_in_bytes_without_delaying_other_workers() {
    static PAYLOAD: [u8; 1 << 20] = [0; 1 << 20];
    let large = |id| {
        let mut spec = job(id);
        spec.payload.data = Bytes::from_static(&PAYLOAD);
        spec
    };
    let small = |id| JobSpec {
        kind: "small".into(),
        ..job(id)
    };
    let mut bed = Harness::new();
    bed.open(1, 16);
    let mut other = hello(2, bed.index);
    other.class.kinds[0].kind = "small".into();
    bed.one(Command::OpenSession(Box::new(other)));
    bed.report(2, vec![], 16);

    bed.one(enqueue((1..=12).map(large).chain((101..=116).map(small))));
    assert_eq!(bed.core.live().running, 8 + 16);
    assert_eq!(bed.tick(), 0);
    assert_eq!(bed.core.live().running, 12 + 16);
}

#[test]
fn jobs_that_are_loaded_and_finish_occupy_memory_until_the_next_checkpoint() {
    let mut core = evicted(&large_expiring_jobs().0).core;
    core.meta.now += 1_000;
    apply(&mut core, Command::Tick);
    assert!(core.loaded_memory() > LOAD_BYTES_MAX && core.memory() < LOAD_BYTES_MAX / 4);
    core.take_changes();
    assert_eq!(core.loaded_memory(), 0);
}

#[test]
fn short_queue_and_front_of_long_queue_stay_resident() {
    let short = (1_001..=1_020).map(|id| JobSpec {
        queue: "short".into(),
        ..job(id)
    });
    let mut core = harness_with((1..=1_000).map(job).chain(short)).core;
    let resident_max = 700 * job(1).memory();
    assert!(!core.evict_some(&mut Eviction::new(resident_max), usize::MAX));
    assert!(core.evictable_memory() <= resident_max);
    assert!(
        (1..=512)
            .chain(1_001..=1_020)
            .all(|id| core.resident_job(JobId(id)).is_some())
    );
}

#[test]
fn lookup_returns_the_state_at_the_time_of_the_query() {
    let mut twin = Twin::of(&harness_with((1..=3).map(job)).core).unwrap();
    twin.evict_all();
    let before = twin.core.job(JobId(3));
    apply(&mut twin.core, cancel(3));
    twin.restart().unwrap();
    assert_eq!(before.resolve().unwrap().unwrap().state, JobState::Available);
    assert_eq!(twin.core.job(JobId(3)).resolve(), Ok(None));
}

#[test]
fn correlation_lookup_examines_only_matching_jobs() {
    let bed = harness_with((1..=20).map(with_every_index));
    let filter = JobFilter {
        correlation: Some("key-2".into()),
        ..JobFilter::default()
    };
    for core in [&bed.core, &evicted(&bed).core] {
        let (rows, next) = core.jobs(TENANT, &filter, None, 10, 1).resolve().unwrap();
        assert_eq!((rows[0].spec.id, next), (JobId(2), None));
    }
}

#[test]
fn filters_use_the_summaries_and_the_index_of_idempotency_keys() {
    let core = evicted(&harness_with((1..=20).map(with_every_index))).core;
    let list = |queue: &str, state, key: Option<&str>| {
        let filter = JobFilter {
            queue: Some(queue.into()),
            states: vec![state],
            idempotency_key: key.map(Into::into),
            ..JobFilter::default()
        };
        let (rows, next) = core.jobs(TENANT, &filter, None, 9, 3).resolve().unwrap();
        (rows.len(), next.is_some())
    };
    assert_eq!(list("q", JobState::Available, None), (3, true));
    assert_eq!(list("q", JobState::Available, Some("key-2")), (1, false));
    assert_eq!(list("q", JobState::Retrying, None), (0, false));
    assert_eq!(list("other", JobState::Available, None), (0, false));
}

#[test]
fn conflict_with_a_cold_job_is_found_without_loading_it() {
    let core = evicted(&harness_with((1..=3).map(with_every_index))).core;
    let same_keys = JobSpec {
        id: JobId(9),
        ..with_every_index(3)
    };
    let conflicts = |spec| core.has_cold_conflict([&spec].into_iter()).resolve().unwrap();
    assert_eq!(
        [job(3), same_keys, with_every_index(9)].map(conflicts),
        [true, true, false]
    );
}

#[test]
fn jobs_with_their_own_limit_keys_count_towards_their_tenants_memory() {
    let core = harness_with((1..=100).map(|id| with_keys(job(id), &[&id.to_string()]))).core;
    assert!(core.memory_of(TENANT) > core.backlog_bytes());
    assert_eq!(core.evictable_memory(), core.backlog_bytes());
}

#[test]
fn scheduled_jobs_need_no_more_memory_when_they_become_first_in_their_lanes() {
    use Priority::{High, Low, Normal};
    for priorities in [&[Normal][..], &[Normal, Normal], &[High, Normal, Low]] {
        let scheduled = (1..).zip(priorities).map(|(id, priority)| {
            let mut spec = job(id);
            (spec.start, spec.priority) = (Start::After(id as u64 * 60_000), *priority);
            spec.payload.data = vec![0; 4_000].into();
            spec
        });
        let mut bed = harness_with(scheduled);
        let usage = |core: Core| (core.memory(), core.memory_of(TENANT));
        let before = usage(evicted(&bed).core);
        for id in 1..=priorities.len() {
            bed.tick();
            assert_eq!(bed.state(id as u128), Some(JobState::Available));
            assert_eq!(usage(evicted(&bed).core), before, "job {id} of {priorities:?}");
        }
    }
}

#[test]
fn explained_position_is_exact_or_marked_as_a_minimum() {
    let bed = harness_with((1..=10).map(job));
    let position = |id| {
        let mut core = evicted(&bed).core;
        core.load_job(JobId(1));
        core.load_job(JobId(id));
        let position = core.explain(TENANT, JobId(id)).unwrap().position.unwrap();
        (position.before, position.is_minimum, position.available)
    };
    assert_eq!(
        [1, 2, 5, 10].map(position),
        [(0, false, 10), (1, true, 10), (1, true, 10), (9, false, 10)]
    );
}

#[test]
fn cold_redrive_keeps_its_idempotency_key_after_a_restart() {
    let keyed = |id| JobSpec {
        idempotency_key: Some("key".into()),
        ..job(id)
    };
    let mut bed = harness_with([job(1), keyed(2)].into_iter());
    bed.cancel(2);
    bed.one(Command::Redrive {
        from: JobId(2),
        spec: keyed(3).into(),
        by: 0,
    });
    let mut core = evicted(&bed).core;
    assert_eq!(core.enqueue(keyed(4)).unwrap().job, JobId(3));
}

#[test]
fn redrive_does_not_take_the_position_of_a_cold_job() {
    let mut bed = harness_with((1..=4).map(job).map(strict));
    bed.cancel(3);
    let cancelled = bed.ended(3);
    bed.open(1, 9);
    bed.end(1, failed(false, 0));
    let dead = bed.ended(1);
    bed.now += 1;
    bed.redrive(&cancelled, 5);
    bed.redrive(&cancelled, 6);
    bed.redrive(&dead, 7);
    assert_eq!(bed.run_one_by_one(), [7, 2, 5, 4, 6]);
}

#[derive(Debug)]
struct FailingStore;

impl ColdStore for FailingStore {
    fn get(&self, _: &[u8]) -> Result<Option<Vec<u8>>, ColdError> {
        Err(ColdError("I/O error".to_owned()))
    }

    fn scan(&self, _: Range<Vec<u8>>, _: Direction) -> ColdEntries<'_> {
        Box::new(std::iter::once(Err(ColdError("I/O error".to_owned()))))
    }

    fn snapshot(self: Arc<Self>) -> Arc<dyn ColdStore> {
        self
    }
}

#[test]
fn failed_read_never_means_not_found() {
    let bed = harness_with((1..=3).map(job));
    for command in [cancel(1), cancel(3), enqueue([job(3)].into_iter())] {
        let mut core = evicted(&bed).core;
        core.cold.store.disk = Arc::new(FailingStore);
        assert!(core.job(JobId(3)).resolve().is_err());
        assert!(core.jobs(TENANT, &JobFilter::default(), None, 9, 9).resolve().is_err());
        assert!(std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| apply(&mut core, command))).is_err());
    }
}

/// Returns a store with two cold jobs, a held ordering key, and the steps of a pinned job.
fn store_with_every_kind_of_entry() -> Arc<MemoryColdStore> {
    let mut pinned = job(4);
    pinned.payload.data = vec![0; 17 << 10].into();
    let mut bed = harness_with(
        [strict(job(3)), pinned]
            .into_iter()
            .chain((1..=2).map(with_every_index)),
    );
    bed.open(1, 2);
    bed.one(Command::KeepStep(Box::new(StepReport {
        tenant: "default".into(),
        job: JobId(4),
        lease: bed.row(4).lease.unwrap().id,
        step: Step {
            name: "charge".into(),
            ..Step::default()
        },
        after: None,
    })));
    bed.end(3, failed(false, 0));
    bed.end(4, failed(true, 0));
    evicted(&bed).cold
}

#[test]
fn verification_detects_the_loss_of_any_entry() {
    let intact = store_with_every_kind_of_entry();
    assert_eq!(verify_cold_jobs(intact.clone(), &mut || {}), Ok(2));
    for key in intact.0.keys() {
        let mut corrupt = (*intact).clone();
        corrupt.0.remove(key);
        assert!(verify_cold_jobs(Arc::new(corrupt), &mut || {}).is_err(), "{key:?}");
    }
}

/// Asserts that a store matches a fixture with one hexadecimal key and value per line.
fn assert_matches(store: &MemoryColdStore, fixture: &str) {
    use std::fmt::Write;

    let mut text = String::new();
    for (key, value) in &store.0 {
        for (bytes, end) in [(key, ' '), (value, '\n')] {
            for byte in bytes {
                write!(text, "{byte:02x}").unwrap();
            }
            text.push(end);
        }
    }
    assert!(text == fixture, "the format is now:\n{text}");
}

#[test]
fn stored_format_before_the_upgrade_is_that_of_release_0_4() {
    let mut bed = Harness::at_level(FOURTH_RELEASE);
    bed.one(enqueue((1..=2).map(with_every_index)));
    assert_matches(&evicted(&bed).cold, include_str!("../../fixtures/cold-store.txt"));
}

#[test]
fn stored_format_is_unchanged() {
    assert_matches(
        &store_with_every_kind_of_entry(),
        include_str!("../../fixtures/cold-store-6.txt"),
    );
}
