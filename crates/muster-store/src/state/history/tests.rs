//! Tests of storing, searching and expiring finished jobs.

use std::sync::Arc;

use muster_core::{
    BatchJob, Entrance, GroupId, HELD, JobFilter, JobId, JobRow, JobState, KEPT_IDS, Keep, MetaRow, Millis, Origin,
    Purge, Release, Removal, Removed, Retained, Revived, Row, TenantId, Timestamp,
};

use super::super::StateStore;
use super::super::tests::{checkpoint, open, packed, with_ended};
use super::postings::{By, TermCursor};
use super::{HistoryPosition, id_index, legacy};
use crate::codec::encode_job;
use crate::samples;

const BEGIN: Timestamp = 1_700_000_000_000;
const HOUR: Millis = 3_600_000;
const TENANT: TenantId = TenantId(3);

/// Returns a job that finished at log index `number`, `number` seconds after `BEGIN`. It is retained for `kept`, or
/// permanently if that is 0.
fn ended(number: u64, kept: Millis) -> JobRow {
    let mut row = samples::job(number, number);
    (row.redriven_from, row.redriven_as) = (None, None);
    row.ended_at = BEGIN + 1_000 * number;
    row.enqueued_at = row.ended_at;
    row.leaves_at = if kept == 0 { 0 } else { row.ended_at + kept };
    row
}

/// Writes and flushes a checkpoint with the time `now`.
fn advance_to(store: &StateStore, index: u64, now: Timestamp) {
    let mut checkpoint = checkpoint(index);
    checkpoint.changes.put.push(Row::Meta(MetaRow {
        now,
        ..MetaRow::default()
    }));
    store.note_time(now);
    store.write(checkpoint).unwrap();
    store.flush().unwrap();
}

fn listed(store: &StateStore) -> Vec<u64> {
    let (rows, _) = store
        .history_list(TENANT, &JobFilter::default(), None, 100, 100)
        .unwrap();
    rows.iter().map(|row| row.changed_index).collect()
}

#[test]
fn jobs_expire_on_time_and_ids_after_one_day() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let rows = [ended(1, 60_000), ended(2, 0), ended(3, 48 * HOUR)].map(Arc::new);
    let ids = [0, 1, 2].map(|at: usize| rows[at].spec.id);
    store.note_ended(rows[0].clone());
    store.note_time(rows[0].leaves_at);
    assert_eq!(
        store.history_job(ids[0]).unwrap(),
        None,
        "it left before it was written"
    );
    store.note_time(BEGIN);
    store.write(with_ended(3, rows.to_vec())).unwrap();
    let seen = || {
        let there = ids.map(|id| store.history_job(id).unwrap().is_some());
        let known = ids.map(|id| store.known_job(id).unwrap().is_some());
        (there, known, listed(&store))
    };
    store.note_time(rows[0].leaves_at - 1);
    assert_eq!(seen(), ([true; 3], [true; 3], vec![3, 2, 1]));
    store.note_time(rows[0].leaves_at);
    assert_eq!(seen(), ([false, true, true], [true; 3], vec![3, 2]));

    // A sweep does not change what readers see.
    let buckets = |store: &StateStore| store.state().buckets().len();
    assert_eq!(buckets(&store), 4, "that of its id, and one for each row");
    advance_to(&store, 4, BEGIN + HOUR);
    assert_eq!((store.sweep().unwrap(), buckets(&store)), (1, 3));
    assert_eq!(seen(), ([false, true, true], [true; 3], vec![3, 2]));
    store.verify().unwrap();
    let known = store.known_job(ids[0]).unwrap().unwrap();
    assert_eq!((known.state, known.fingerprint), (rows[0].state, rows[0].fingerprint));

    store.note_time(rows[0].ended_at + KEPT_IDS - 1);
    assert!(store.known_job(ids[0]).unwrap().is_some());
    store.note_time(rows[0].ended_at + KEPT_IDS);
    assert_eq!(seen(), ([false, true, true], [false, true, true], vec![3, 2]));
    advance_to(&store, 5, BEGIN + 100 * HOUR);
    assert_eq!((store.sweep().unwrap(), buckets(&store)), (2, 1));
    assert_eq!(seen(), ([false, true, false], [false, true, false], vec![2]));
    drop(store);
    let store = open(dir.path());
    assert_eq!((listed(&store), buckets(&store)), (vec![2], 1));
    assert_eq!(store.verify().unwrap().ended_jobs, 1);
}

#[test]
fn term_hashes_are_stable() {
    assert_eq!(By::Queue("mail").term(TENANT), 0x40e6_a1d3_f3b2_4e81);
}

#[test]
fn posting_list_contains_each_job_once() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    store.note_time(BEGIN);
    store.write(with_ended(1, vec![Arc::new(ended(1, 0))])).unwrap();
    let (state, place) = (store.state(), HistoryPosition::of(&ended(1, 0)));
    let key = super::position::posting_key(super::Bucket::NEVER, By::Tenant.term(TENANT), place);
    let list = state.db.get_cf(state.history().unwrap(), key).unwrap().unwrap();
    let list = crate::codec::decode_posting(&list).unwrap();
    assert_eq!(list.positions().collect::<Vec<_>>(), [place]);
}

#[test]
fn sweep_keeps_jobs_that_restart_could_show() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    store.write(with_ended(1, vec![Arc::new(ended(1, 60_000))])).unwrap();
    store.flush().unwrap();
    store.note_time(BEGIN + 100 * HOUR);
    assert_eq!(store.sweep().unwrap(), 0, "the state on disk is older");
    advance_to(&store, 2, BEGIN + 100 * HOUR);
    assert_eq!(store.sweep().unwrap(), 2);
}

#[test]
fn redrive_id_is_known_while_dead_job_is_retained() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let (dead, mut redriven, mut again) = (ended(1, 400 * HOUR), ended(2, HOUR), ended(3, HOUR));
    redriven.redriven_from = Some(dead.spec.id);
    again.redriven_from = Some(JobId(1));
    let until = dead.leaves_at;
    store.write(with_ended(1, vec![Arc::new(dead)])).unwrap();
    store
        .write(with_ended(3, vec![Arc::new(redriven.clone()), Arc::new(again.clone())]))
        .unwrap();
    let known_until = |row: &JobRow| store.known_job(row.spec.id).unwrap().unwrap().known_until;
    assert_eq!(known_until(&redriven), until);
    assert_eq!(known_until(&again), again.ended_at + KEPT_IDS, "that one is gone");
}

/// Stores finished jobs in the layout of release 0.1.
fn store_legacy(store: &StateStore, rows: &[JobRow]) {
    let state = store.state();
    for row in rows {
        let key = legacy::key(row.tenant, HistoryPosition::of(row));
        let (history, ids) = (state.history().unwrap(), state.ids().unwrap());
        state.db.put_cf(ids, row.spec.id.0.to_be_bytes(), &key).unwrap();
        state.db.put_cf(history, key, encode_job(row).unwrap()).unwrap();
    }
}

#[test]
fn legacy_jobs_are_listed_after_newer_jobs() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let old: Vec<JobRow> = (1..=4).map(|number| ended(number, 0)).collect();
    store_legacy(&store, &old);
    store
        .write(with_ended(6, vec![Arc::new(ended(5, 0)), Arc::new(ended(6, HOUR))]))
        .unwrap();
    assert_eq!(listed(&store), [6, 5, 4, 3, 2, 1]);
    for row in &old {
        assert_eq!(store.history_job(row.spec.id).unwrap().as_deref(), Some(row));
        assert_eq!(store.known_job(row.spec.id).unwrap().unwrap().known_until, 0);
    }
}

/// Registers a removal of finished jobs at a log index and writes its checkpoint, as a node does.
fn remove(store: &StateStore, index: u64, jobs: Removed) {
    let removal = Arc::new(Removal { index, jobs });
    store.note_removal(removal.clone());
    let mut written = checkpoint(index);
    written.removed.push(removal);
    store.write(written).unwrap();
}

#[test]
fn purge_hides_matches_immediately_and_survives_restart() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let mut rows: Vec<JobRow> = (1..=6).map(|number| ended(number, 0)).collect();
    rows[1].state = JobState::Succeeded;
    let rows: Vec<_> = rows.into_iter().map(Arc::new).collect();
    store.write(with_ended(6, rows[..5].to_vec())).unwrap();
    let purge = Purge {
        tenant: TENANT,
        filter: JobFilter {
            states: vec![JobState::Dead],
            ended_before: rows[4].ended_at,
            ..JobFilter::default()
        },
        except: vec![rows[2].spec.id],
        only: vec![],
    };
    store.note_ended(rows[5].clone());
    store.note_removal(Arc::new(Removal {
        index: 6,
        jobs: Removed::Matching(Box::new(purge.clone())),
    }));
    let there = [6, 5, 3, 2];
    assert_eq!(listed(&store), there);
    remove(&store, 6, Removed::Matching(Box::new(purge)));
    store.write(with_ended(7, vec![rows[5].clone()])).unwrap();
    assert_eq!(listed(&store), there);
    store.flush().unwrap();
    drop(store);
    // The purge continues after a restart.
    let store = open(dir.path());
    assert_eq!(listed(&store), there);
    store.sweep().unwrap();
    assert!(!store.purge(u64::MAX).unwrap(), "it is through");
    assert_eq!(listed(&store), there);
    assert_eq!(store.verify().unwrap().ended_jobs, 4);
    let known = store.known_job(rows[0].spec.id).unwrap().unwrap();
    assert_eq!((known.removed, known.known_until), (true, rows[0].ended_at + KEPT_IDS));
    assert_eq!(store.history_job(rows[0].spec.id).unwrap(), None);
}

#[test]
fn all_purges_of_one_log_entry_are_applied() {
    for restarts in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let mut store = open(dir.path());
        let rows: Vec<_> = (1..=3).map(|number| Arc::new(ended(number, 0))).collect();
        store.write(with_ended(3, rows.clone())).unwrap();
        let mut written = checkpoint(4);
        for row in &rows[..2] {
            let purge = Purge {
                tenant: TENANT,
                filter: JobFilter::default(),
                except: vec![],
                only: vec![row.spec.id],
            };
            let jobs = Removed::Matching(Box::new(purge));
            let removal = Arc::new(Removal { index: 4, jobs });
            store.note_removal(removal.clone());
            written.removed.push(removal);
        }
        store.write(written).unwrap();
        store.flush().unwrap();
        if restarts {
            drop(store);
            store = open(dir.path());
        }
        while store.purge(4).unwrap() {}
        assert_eq!(listed(&store), [3], "restarts: {restarts}");
        assert_eq!(store.verify().unwrap().ended_jobs, 1);
    }
}

#[test]
fn deletion_by_id_is_immediate_and_permanent() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let rows: Vec<_> = (1..=5)
        .map(|number| {
            let mut row = ended(number, 0);
            row.group = 2;
            Arc::new(row)
        })
        .collect();
    store.write(with_ended(4, rows[..4].to_vec())).unwrap();
    store.note_ended(rows[4].clone());
    let mut only = [1, 3, 4].map(|at: usize| rows[at].spec.id).to_vec();
    only.sort_unstable();
    let purge = Purge {
        tenant: TENANT,
        filter: JobFilter::default(),
        except: vec![rows[3].spec.id],
        only,
    };
    let removal = Arc::new(Removal {
        index: 6,
        jobs: Removed::Matching(Box::new(purge)),
    });
    store.note_removal(removal.clone());
    let there = || (listed(&store), groups(&store));
    let left = (vec![4, 3, 1], vec![(2, 3)]);
    assert_eq!(there(), left);
    let mut written = with_ended(6, rows[4..].to_vec());
    written.removed.push(removal);
    store.write(written).unwrap();
    assert_eq!(there(), left);
    store.flush().unwrap();
    store.sweep().unwrap();
    assert!(!store.purge(u64::MAX).unwrap(), "it is through");
    assert_eq!(there(), left);
    assert_eq!(store.verify().unwrap().ended_jobs, 3);
    let known = store.known_job(rows[1].spec.id).unwrap().unwrap();
    assert_eq!((known.removed, known.known_until), (true, rows[1].ended_at + KEPT_IDS));
}

#[test]
fn dead_job_expires_after_its_ordering_key_is_released() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let rows: Vec<_> = (1..=5).map(|number| Arc::new(ended(number, 0))).collect();
    store.write(with_ended(5, rows.clone())).unwrap();
    for (index, job) in [(6, 4), (7, 2), (8, 3)] {
        let all = Keep {
            queue: "".into(),
            kind: "".into(),
            state: None,
            time: HOUR,
        };
        let release = Release {
            job: rows[job - 1].spec.id,
            at: BEGIN + 400 * HOUR,
            rules: [vec![], vec![all]],
        };
        remove(&store, index, Removed::Released(Box::new(release)));
    }
    store.verify().unwrap();
    assert_eq!(listed(&store), [5, 4, 3, 2, 1]);
    // Dead jobs expire in groups, up to 1/64 of their retention period late.
    store.note_time(BEGIN + 401 * HOUR + HOUR / 64);
    assert_eq!(listed(&store), [5, 1]);
}

/// Writes a finished step of a workflow that is still running to the history, and returns the step.
fn store_held_step(store: &StateStore) -> Arc<JobRow> {
    let step = Arc::new(ended(1, HELD + HOUR));
    store.write(with_ended(1, vec![step.clone()])).unwrap();
    step
}

/// Writes the checkpoint in which the step's workflow finishes, which changes the step's expiry time and moves it to
/// another bucket.
fn finish_workflow(store: &StateStore, step: &JobRow) {
    remove(store, 2, end_of_workflow(step));
}

fn end_of_workflow(step: &JobRow) -> Removed {
    Removed::Retained(Box::new(Retained {
        jobs: vec![step.spec.id],
        at: BEGIN + HOUR,
        until: BEGIN + 2 * HOUR,
    }))
}

#[test]
fn search_finds_job_moved_by_concurrent_checkpoint() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let (state, step) = (store.state(), store_held_step(&store));
    let mut search = TermCursor::open(&state, By::Tenant.term(TENANT)).unwrap();
    finish_workflow(&store, &step);
    let place = search.seek(HistoryPosition::FIRST).unwrap().unwrap();
    let found = search.row(&state, place).unwrap();
    assert_eq!(found.map(|row| row.spec.id), Some(step.spec.id));
}

#[test]
fn lookup_by_id_finds_job_moved_by_concurrent_checkpoint() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let (state, step) = (store.state(), store_held_step(&store));
    let buckets = state.buckets();
    finish_workflow(&store, &step);
    let found = id_index::find_starting_with(&state, buckets, step.spec.id, BEGIN).unwrap();
    assert_eq!(found.map(|known| known.leaves_at), Some(BEGIN + 2 * HOUR));
}

#[test]
fn size_limit_removes_earliest_expiring_jobs() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let rows = [ended(1, HOUR), ended(2, 400 * HOUR), ended(3, 0), ended(5, HOUR)].map(Arc::new);
    store.write(with_ended(3, rows[..3].to_vec())).unwrap();
    remove(
        &store,
        4,
        Removed::Next {
            until: BEGIN + 2 * HOUR,
        },
    );
    assert_eq!(listed(&store), [3, 2]);
    store.write(with_ended(5, vec![rows[3].clone()])).unwrap();
    assert_eq!(listed(&store), [5, 3, 2], "it ended later");
    store.flush().unwrap();
    store.sweep().unwrap();
    assert_eq!(listed(&store), [5, 3, 2]);
    assert!(store.known_job(rows[0].spec.id).unwrap().is_some());
    assert_eq!(store.history_job(rows[0].spec.id).unwrap(), None);
    store.verify().unwrap();
}

#[test]
fn job_that_moves_into_removed_bucket_survives_restart() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let steps = [1, 2].map(|number| Arc::new(ended(number, HELD + HOUR)));
    store.write(with_ended(2, steps.to_vec())).unwrap();
    remove(&store, 3, end_of_workflow(&steps[0]));
    let until = BEGIN + 3 * HOUR;
    remove(&store, 4, Removed::Next { until });
    remove(&store, 5, end_of_workflow(&steps[1]));
    store.flush().unwrap();
    let state = store.state();
    // Only files below level 0 are deleted by key range.
    let all = None::<&[u8]>;
    state.db.compact_range_cf(state.history().unwrap(), all, all);
    drop((state, store));
    let store = open(dir.path());
    store.sweep().unwrap();
    let stored = steps.map(|step| store.history_job(step.spec.id).unwrap().is_some());
    assert_eq!(stored, [false, true]);
}

/// Returns the number of dead jobs in each failure group of the test tenant.
fn groups(store: &StateStore) -> Vec<(GroupId, u64)> {
    let (groups, complete) = store.dead_groups(TENANT).unwrap();
    assert!(complete);
    groups
        .into_iter()
        .map(|(group, counted)| (group, counted.jobs))
        .collect()
}

#[test]
fn group_counts_match_visible_dead_jobs() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let rows: Vec<_> = (1..=12)
        .map(|number| {
            let mut row = ended(number, if number > 8 { HOUR } else { 0 });
            row.group = 2 + number % 2;
            Arc::new(row)
        })
        .collect();
    store.write(with_ended(6, rows[..6].to_vec())).unwrap();
    rows[6..11].iter().for_each(|row| store.note_ended(row.clone()));
    assert_eq!(groups(&store), [(2, 5), (3, 6)]);
    let (counted, _) = store.dead_groups(TENANT).unwrap();
    let of = &counted[&2];
    assert_eq!(
        (of.first_at, of.last_at, of.last),
        (rows[1].ended_at, rows[9].ended_at, rows[9].spec.id)
    );

    // Redrive one job that is on disk and one that is still only in memory.
    let redriven = [3, 10].map(|at: usize| Revived {
        job: rows[at].spec.id,
        by: JobId(at as u128),
    });
    let revive = Arc::new(Removal {
        index: 12,
        jobs: Removed::Revived(redriven.to_vec()),
    });
    store.note_removal(revive.clone());
    let shown = |at: usize| store.history_job(rows[at].spec.id).unwrap().unwrap();
    let seen = || (groups(&store), [3, 10].map(|at| shown(at).redriven_as));
    let expected = (vec![(2, 4), (3, 5)], [Some(JobId(3)), Some(JobId(10))]);
    assert_eq!(seen(), expected);
    let mut written = with_ended(12, rows[6..11].to_vec());
    written.removed.push(revive);
    store.write(written).unwrap();
    assert_eq!(seen(), expected);
    store.verify().unwrap();

    // Some jobs expire, and others are removed to free space.
    store.note_time(rows[8].leaves_at);
    assert_eq!(groups(&store), [(2, 4), (3, 4)]);
    remove(
        &store,
        13,
        Removed::Next {
            until: BEGIN + 3 * HOUR,
        },
    );
    assert_eq!(groups(&store), [(2, 3), (3, 4)]);
    store.verify().unwrap();

    // A purged group is hidden immediately, and then deleted job by job.
    let filter = JobFilter {
        group: 3,
        ..JobFilter::default()
    };
    let purge = Purge {
        tenant: TENANT,
        filter: filter.clone(),
        except: vec![rows[0].spec.id],
        only: vec![],
    };
    remove(&store, 14, Removed::Matching(Box::new(purge)));
    assert_eq!(groups(&store), [(2, 3), (3, 1)]);
    let mut late = ended(15, 0);
    late.group = 3;
    store.write(with_ended(15, vec![Arc::new(late)])).unwrap();
    for purged in [false, true] {
        assert_eq!(groups(&store), [(2, 3), (3, 2)], "{purged}");
        let (found, _) = store.history_list(TENANT, &filter, None, 100, 100).unwrap();
        assert_eq!(found.len(), 2);
        store.verify().unwrap();
        store.flush().unwrap();
        store.sweep().unwrap();
    }
    drop(store);
    assert_eq!(groups(&open(dir.path())), [(2, 3), (3, 2)]);
}

#[test]
fn group_sample_does_not_depend_on_checkpoint_timing() {
    let rows = [1, 2, 3].map(|number| {
        Arc::new(JobRow {
            group: 2,
            ..ended(number, 0)
        })
    });
    let (job, by) = (rows[2].spec.id, JobId(9));
    let redrive = Arc::new(Removal {
        index: 4,
        jobs: Removed::Revived(vec![Revived { job, by }]),
    });
    for stored in 1..=3 {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path());
        let sample = || store.dead_groups(TENANT).unwrap().0[&2].last;
        store.write(with_ended(stored as u64, rows[..stored].to_vec())).unwrap();
        rows[stored..].iter().for_each(|row| store.note_ended(row.clone()));
        store.note_removal(redrive.clone());
        assert_eq!(sample(), rows[1].spec.id, "{stored}");
        let mut rest = with_ended(4, rows[stored..].to_vec());
        rest.removed.push(redrive.clone());
        store.write(rest).unwrap();
        assert_eq!(sample(), rows[1].spec.id, "{stored}");
    }
}

/// For any filter and page size, a search returns the same jobs as a full scan.
#[test]
fn search_matches_full_scan() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let states = [JobState::Succeeded, JobState::Dead, JobState::Cancelled];
    let make = |number: u64| {
        let mut row = ended(number, [0, HOUR, 24 * HOUR, 400 * HOUR][number as usize % 4]);
        // Several jobs finish in one log entry.
        row.changed_index = 1 + number / 3;
        row.state = states[number as usize % 7 % 3];
        row.tenant = TenantId(3 + number / 5 % 2);
        let spec = Arc::make_mut(&mut row.spec);
        spec.queue = format!("queue-{}", number / 4 % 3).as_str().into();
        spec.metadata = vec![
            ("tags".into(), format!("even,t{}", number % 10).as_str().into()),
            ("correlation_id".into(), format!("order-{}", number / 9).as_str().into()),
        ];
        spec.kind = format!("kind-{}", number.isqrt() % 5).as_str().into();
        spec.origin = [Origin::Api, Origin::Parent, Origin::Event][number as usize % 3];
        let extras = spec.extras.get_or_insert_default();
        extras.parent = Some(JobId((number % 11).into()));
        extras.batch = Some(Box::new(BatchJob {
            batch: JobId((number % 6).into()),
            within: vec![JobId((10 + number % 2).into())],
            entrance: Entrance::Outside,
        }));
        Arc::new(row)
    };
    let jobs: Vec<_> = (0..400).map(make).collect();
    for part in jobs[..360].chunks(90) {
        store.write(with_ended(part[89].changed_index, part.to_vec())).unwrap();
    }
    jobs[360..].iter().for_each(|row| store.note_ended(row.clone()));
    store.verify().unwrap();
    let time = BEGIN + HOUR + 200_000;
    store.note_time(time);

    let mut filters = vec![JobFilter::default()];
    for queue in [None, Some("queue-1"), Some("other")] {
        for kind in [None, Some("kind-2")] {
            for states in [&[][..], &states[..1], &states[1..]] {
                for (from, before) in [(0, 0), (200, 0), (0, 90), (50, 300), (500, 600), (1, 2)] {
                    let time = |at: u64| if at == 0 { 0 } else { BEGIN + 1_000 * at };
                    filters.push(JobFilter {
                        queue: queue.map(Into::into),
                        kind: kind.map(Into::into),
                        states: states.to_vec(),
                        ended_from: time(from),
                        ended_before: time(before),
                        ..JobFilter::default()
                    });
                }
            }
        }
    }
    for (tag, correlation) in [
        (Some("t5"), None),
        (None, Some("order-20")),
        (Some("t4"), Some("order-22")),
    ] {
        filters.push(JobFilter {
            tag: tag.map(Into::into),
            correlation: correlation.map(Into::into),
            ..JobFilter::default()
        });
    }
    for (batch, parent, origin) in [
        (Some(4), None, None),
        (Some(11), None, Some(Origin::Event)),
        (None, Some(7), Some(Origin::Api)),
    ] {
        filters.push(JobFilter {
            batch: batch.map(JobId),
            parent: parent.map(JobId),
            origin,
            ..JobFilter::default()
        });
    }
    for filter in filters {
        let fits = |row: &&Arc<JobRow>| {
            row.tenant == TENANT
                && (row.leaves_at == 0 || row.leaves_at > time)
                && filter.queue.as_ref().is_none_or(|queue| *queue == row.spec.queue)
                && filter.kind.as_ref().is_none_or(|kind| *kind == row.spec.kind)
                && (filter.states.is_empty() || filter.states.contains(&row.state))
                && filter
                    .tag
                    .as_ref()
                    .is_none_or(|tag| row.spec.metadata[0].1.split(',').any(|own| own == &**tag))
                && filter
                    .correlation
                    .as_ref()
                    .is_none_or(|id| *id == row.spec.metadata[1].1)
                && filter.batch.is_none_or(|batch| row.spec.is_in_batch(batch))
                && filter.parent.is_none_or(|parent| row.spec.parent() == Some(parent))
                && filter.origin.is_none_or(|origin| row.spec.origin == origin)
                && row.ended_at >= filter.ended_from
                && (filter.ended_before == 0 || row.ended_at < filter.ended_before)
        };
        let mut expected: Vec<_> = jobs.iter().filter(fits).collect();
        expected.sort_by_key(|row| HistoryPosition::of(row));
        for (limit, budget) in [(7, 1_000), (1_000, 5), (1_000, 1_000)] {
            let (mut found, mut page) = (Vec::new(), None);
            loop {
                let (rows, next) = store.history_list(TENANT, &filter, page, limit, budget).unwrap();
                found.extend(rows);
                assert!(next.is_none() || next != page, "it goes on");
                page = next;
                if page.is_none() {
                    break;
                }
            }
            assert_eq!(
                found.iter().collect::<Vec<_>>(),
                expected,
                "{filter:?} {limit} {budget}"
            );
        }
    }
}

fn deletion(only: Vec<JobId>) -> Removed {
    Removed::Matching(Box::new(Purge {
        tenant: TENANT,
        filter: JobFilter::default(),
        except: vec![],
        only,
    }))
}

/// Stores a job that expires and is swept while its deletion is still pending, and returns its id.
fn sweep_before_deletion(store: &StateStore) -> JobId {
    let row = Arc::new(ended(1, 2_000));
    store.write(with_ended(1, vec![row.clone()])).unwrap();
    remove(store, 2, deletion(vec![row.spec.id]));
    advance_to(store, 3, row.ended_at + HOUR);
    assert_eq!(super::sweep(&store.state(), 0).unwrap(), 1);
    row.spec.id
}

#[test]
fn deleting_swept_job_reports_no_corruption() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let id = sweep_before_deletion(&store);
    assert!(store.purge(3).unwrap());
    assert!(store.known_job(id).unwrap().is_some());
}

#[test]
fn deleting_swept_job_after_restart_reports_no_corruption() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let id = sweep_before_deletion(&store);
    store.flush().unwrap();
    drop(store);
    let store = open(dir.path());
    assert!(store.purge(3).unwrap());
    assert!(store.known_job(id).unwrap().is_some());
}

#[test]
fn deleting_swept_job_of_snapshot_reports_no_corruption() {
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (source, target) = (open(from.path()), open(to.path()));
    let id = sweep_before_deletion(&source);
    let pinned = source.pin_snapshot().unwrap();
    let path = target.receiving_path(1, pinned.id).unwrap();
    std::fs::write(&path, packed(&pinned)).unwrap();
    target.install_snapshot(&path).unwrap();
    assert!(target.purge(3).unwrap());
    assert!(target.known_job(id).unwrap().is_some());
}

/// Calls `check` repeatedly for the ids of jobs that another thread is purging, in both layouts.
fn during_purges(check: impl Fn(&StateStore, JobId)) {
    const JOBS: u64 = 100;
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    for round in 0..400 {
        let (first, index) = (round * (JOBS + 1) + 1, (round + 1) * (JOBS + 1));
        let rows: Vec<_> = (first..index).map(|number| ended(number, 0)).collect();
        let ids: Vec<_> = rows.iter().map(|row| row.spec.id).collect();
        if round % 2 == 0 {
            store_legacy(&store, &rows);
        } else {
            let rows = rows.into_iter().map(Arc::new).collect();
            store.write(with_ended(index - 1, rows)).unwrap();
        }
        remove(&store, index, deletion(ids.clone()));
        std::thread::scope(|scope| {
            let purge = scope.spawn(|| store.purge(index).unwrap());
            for id in ids.iter().cycle().take_while(|_| !purge.is_finished()) {
                check(&store, *id);
            }
        });
    }
}

#[test]
fn read_during_purge_reports_no_corruption() {
    during_purges(|store, id| assert_eq!(store.history_job(id).unwrap(), None));
}

#[test]
fn id_stays_reserved_during_purge() {
    during_purges(|store, id| assert!(store.known_job(id).unwrap().is_some()));
}

#[test]
fn reused_id_refers_to_latest_job() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let first = ended(1, 24 * HOUR);
    let mut second = ended(24 * 3_600 + 120, 24 * HOUR);
    second.spec = first.spec.clone();
    let (id, index, now) = (first.spec.id, second.changed_index, second.ended_at);
    store.write(with_ended(1, vec![Arc::new(first)])).unwrap();
    store.write(with_ended(index, vec![Arc::new(second)])).unwrap();
    advance_to(&store, index + 1, now);
    store.verify().unwrap();
    remove(&store, index + 2, deletion(vec![id]));
    while store.purge(index + 2).unwrap() {}
    assert_eq!(store.history_job(id).unwrap(), None);
}

#[test]
fn purged_id_expires_unless_it_redrove_retained_job() {
    for all in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path());
        let (dead, mut redriven) = (ended(1, 400 * HOUR), ended(2, 400 * HOUR));
        redriven.redriven_from = Some(dead.spec.id);
        let id = redriven.spec.id;
        let until = if all {
            redriven.ended_at + KEPT_IDS
        } else {
            redriven.leaves_at
        };
        store.write(with_ended(1, vec![Arc::new(dead)])).unwrap();
        store.write(with_ended(2, vec![Arc::new(redriven)])).unwrap();
        remove(&store, 3, deletion(if all { vec![] } else { vec![id] }));
        while store.purge(3).unwrap() {}
        assert_eq!(store.known_job(id).unwrap().unwrap().known_until, until, "all: {all}");
    }
}

#[test]
fn purge_between_checkpoints_leaves_consistent_state() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let row = Arc::new(ended(1, 400 * HOUR));
    store.write(with_ended(1, vec![row.clone()])).unwrap();
    remove(&store, 2, deletion(vec![row.spec.id]));
    advance_to(&store, 3, row.ended_at + KEPT_IDS - 1);
    store.note_time(row.ended_at + KEPT_IDS);
    assert!(store.purge(3).unwrap());
    store.verify().unwrap();
}

#[test]
fn failed_read_during_checkpoint_prevents_later_checkpoints() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let (state, step) = (store.state(), store_held_step(&store));
    let known = store.known_job(step.spec.id).unwrap().unwrap();
    let key = super::position::row_key(known.bucket(), known.position());
    state.db.put_cf(state.history().unwrap(), key, b"unreadable").unwrap();
    let mut failing = checkpoint(2);
    failing.removed.push(Arc::new(Removal {
        index: 2,
        jobs: end_of_workflow(&step),
    }));
    assert!(store.write(failing).is_err());
    assert!(matches!(store.write(checkpoint(3)), Err(crate::Error::Failed { .. })));
}
