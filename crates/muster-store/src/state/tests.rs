//! Tests of checkpoints, history and snapshots.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use muster_core::{Changes, JobFilter, JobState, Name, Row, TenantId};

use super::*;
use crate::samples;

pub(super) fn options(dir: &Path) -> StoreOptions {
    StoreOptions {
        flush_interval: Duration::from_hours(1),
        ..StoreOptions::new(dir)
    }
}

pub(super) fn open(dir: &Path) -> StateStore {
    open_with(&options(dir)).unwrap()
}

/// Opens the state database, and creates it if the directory has no `state.current` file.
pub(super) fn open_with(options: &StoreOptions) -> Result<StateStore> {
    let new = !options.dir.join(generation::POINTER).exists();
    let space = Arc::new(SpaceGuard::new(&options.dir, options.disk_reserve));
    StateStore::open(options, new, Arc::new(Alarm::new(&options.dir)), space)
}

fn position(index: u64) -> LogPosition {
    LogPosition {
        term: 1,
        node: 1,
        index,
    }
}

fn rows() -> Vec<Row> {
    let rows = samples::rows().into_iter().map(|(_, row)| row);
    // Omit the audit row, because the records that it describes do not exist.
    rows.filter(|row| !matches!(row, Row::Audit(_))).collect()
}

pub(super) fn checkpoint(index: u64) -> Checkpoint {
    Checkpoint {
        applied: Some(position(index)),
        membership: Bytes::from(format!("members at {index}")),
        ..Checkpoint::default()
    }
}

fn with_rows(index: u64) -> Checkpoint {
    let changes = Changes {
        put: rows(),
        ..Changes::default()
    };
    Checkpoint {
        changes,
        ..checkpoint(index)
    }
}

pub(super) fn with_ended(index: u64, ended: Vec<Arc<JobRow>>) -> Checkpoint {
    Checkpoint {
        ended,
        ..checkpoint(index)
    }
}

fn job(number: u64, index: u64) -> Arc<JobRow> {
    Arc::new(samples::job(number, index))
}

pub(super) fn packed(snapshot: &PinnedSnapshot) -> Vec<u8> {
    let mut bytes = Vec::new();
    snapshot.pack(&mut bytes).unwrap();
    bytes
}

const TENANT: TenantId = TenantId(3);

#[test]
fn power_failure_leaves_last_flushed_checkpoint() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    assert_eq!(store.load().unwrap(), Loaded::default());
    let stats = store.write(with_rows(5)).unwrap();
    assert_eq!((stats.put, stats.flushed), (rows().len(), false));
    assert_eq!(store.durable_applied(), None);
    store.flush().unwrap();
    assert_eq!(store.durable_applied(), Some(position(5)));
    let mut second = with_ended(6, vec![job(1, 6)]);
    second.changes.delete_jobs = [samples::spec(1).id].into();
    store.write(second).unwrap();
    assert_eq!(store.load().unwrap().rows.len(), rows().len() - 1);

    // Simulate a power failure by copying the files of the running database.
    let cut = tempfile::tempdir().unwrap();
    let number = generation::name(1);
    std::fs::create_dir(cut.path().join(&number)).unwrap();
    for item in std::fs::read_dir(dir.path().join(&number)).unwrap() {
        let item = item.unwrap();
        std::fs::copy(item.path(), cut.path().join(&number).join(item.file_name())).unwrap();
    }
    std::fs::copy(dir.path().join("state.current"), cut.path().join("state.current")).unwrap();
    let found = open(cut.path());
    let loaded = found.load().unwrap();
    assert_eq!(loaded.applied, Some(position(5)));
    assert_eq!(loaded.membership, "members at 5");
    assert_eq!(loaded.rows.len(), rows().len());
    assert!(loaded.rows.iter().all(|row| rows().contains(row)));
    assert_eq!(found.history_job(samples::spec(1).id).unwrap(), None);
}

/// A row that was changed or deleted after it was collected ahead of the checkpoint must not be written in its old
/// form.
#[test]
fn changes_override_rows_collected_ahead() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let row = |number, index| Row::Job(job(number, index));
    let written = store
        .write(Checkpoint {
            ahead: vec![row(1, 5), row(2, 5), row(3, 5)],
            changes: Changes {
                put: vec![row(2, 6)],
                delete_jobs: [job(1, 5).spec.id].into(),
                ..Changes::default()
            },
            ..checkpoint(6)
        })
        .unwrap();
    assert_eq!((written.put, written.deleted), (4, 1));
    let mut rows = store.load().unwrap().rows;
    rows.sort_by_key(Row::key);
    assert_eq!(rows, [row(2, 6), row(3, 5)]);
}

#[test]
fn checkpoint_flushes_by_size_and_by_time() {
    for (flush_bytes, flush_interval) in [(1, Duration::MAX), (usize::MAX, Duration::ZERO)] {
        let dir = tempfile::tempdir().unwrap();
        let store = open_with(&StoreOptions {
            flush_bytes,
            flush_interval,
            ..options(dir.path())
        })
        .unwrap();
        assert!(store.write(with_rows(5)).unwrap().flushed);
        assert_eq!(store.durable_applied(), Some(position(5)));
        drop(store);
        assert_eq!(open(dir.path()).durable_applied(), Some(position(5)));
    }
}

#[test]
fn finished_jobs_are_readable_from_overlay_then_disk() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let row = job(1, 60);
    let seen = |store: &StateStore| {
        assert_eq!(store.history_job(row.spec.id).unwrap(), Some(row.clone()));
        assert_eq!(store.history_key(TENANT, "key-1").unwrap(), Some(row.spec.id));
        assert_eq!(
            store.history_key_holder(TENANT, "key-1").unwrap().unwrap().enqueued_at,
            row.enqueued_at
        );
        assert_eq!(store.history_key(TenantId(4), "key-1").unwrap(), None);
        let (jobs, more) = store.history_list(TENANT, &JobFilter::default(), None, 10, 10).unwrap();
        assert_eq!((jobs, more), (vec![row.clone()], None));
    };
    assert_eq!(store.history_job(row.spec.id).unwrap(), None);
    store.note_ended(row.clone());
    seen(&store);
    store.write(with_ended(60, vec![row.clone()])).unwrap();
    assert_eq!(store.shared.overlay.lock().job(row.spec.id), None);
    seen(&store);
    store.flush().unwrap();
    // Replaying the log after a restart adds the job again.
    store.note_ended(row.clone());
    seen(&store);
    drop(store);
    seen(&open(dir.path()));
}

#[test]
fn later_enqueue_holds_key_regardless_of_finish_order() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let with_key = |number, index| {
        let mut row = samples::job(number, index);
        Arc::make_mut(&mut row.spec).idempotency_key = Some(Name::from("shared"));
        Arc::new(row)
    };
    let (early, late) = (with_key(1, 90), with_key(2, 80));
    store.write(with_ended(80, vec![late.clone()])).unwrap();
    store.note_ended(early.clone());
    assert_eq!(store.history_key(TENANT, "shared").unwrap(), Some(late.spec.id));
    store.write(with_ended(90, vec![early])).unwrap();
    assert_eq!(store.history_key(TENANT, "shared").unwrap(), Some(late.spec.id));
}

#[test]
fn listing_pages_newest_first_across_overlay_and_disk() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let make = |number: u64| {
        let mut row = samples::job(number, 100 + number / 2);
        row.state = if number.is_multiple_of(3) {
            JobState::Succeeded
        } else {
            JobState::Dead
        };
        Arc::new(row)
    };
    let jobs: Vec<_> = (0..20).map(make).collect();
    store.write(with_ended(106, jobs[..12].to_vec())).unwrap();
    for row in &jobs[10..] {
        store.note_ended(row.clone());
    }
    let mut other = samples::job(50, 105);
    other.tenant = TenantId(4);
    store.note_ended(Arc::new(other));
    let newest: Vec<_> = jobs.iter().rev().cloned().collect();
    for (limit, budget) in [(1, 100), (3, 100), (100, 1), (100, 4), (7, 5), (100, 100)] {
        let mut found = Vec::new();
        let mut page = None;
        loop {
            let (part, next) = store
                .history_list(TENANT, &JobFilter::default(), page, limit, budget)
                .unwrap();
            assert!(part.len() <= limit.min(budget));
            found.extend(part);
            match next {
                Some(next) => page = Some(next),
                None => break,
            }
        }
        assert_eq!(found, newest, "{limit} {budget}");
    }
    let filter = JobFilter {
        states: vec![JobState::Succeeded],
        ..JobFilter::default()
    };
    let (found, more) = store.history_list(TENANT, &filter, None, 100, 100).unwrap();
    assert_eq!((found.len(), more), (7, None));
    assert!(found.iter().all(|row| row.state == JobState::Succeeded));
    let filter = JobFilter {
        queue: Some("other".into()),
        ..JobFilter::default()
    };
    assert_eq!(
        store.history_list(TENANT, &filter, None, 100, 100).unwrap(),
        (Vec::new(), None)
    );
}

#[test]
fn snapshot_transfers_state_and_history() {
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let store = open(from.path());
    store.write(with_rows(60)).unwrap();
    store.write(with_ended(61, vec![job(1, 61)])).unwrap();
    let pinned = store.snapshot_with(61).unwrap().unwrap();
    assert_eq!(pinned.info.applied, Some(position(61)));
    store.write(with_ended(70, vec![job(5, 70)])).unwrap();

    let target = open(to.path());
    target.write(with_ended(3, vec![job(7, 3)])).unwrap();
    target.note_ended(job(8, 4));
    let path = target.receiving_path(1, pinned.id).unwrap();
    assert!(target.restore_prepared(&path).is_err(), "nothing is prepared yet");
    std::fs::write(&path, packed(&pinned)).unwrap();
    target.prepare_snapshot(&path).unwrap();
    let prepared = target.restore_prepared(&path).unwrap().applied;
    assert_ne!(target.load().unwrap().applied, prepared, "nothing is installed yet");
    assert_eq!(target.install_snapshot(&path).unwrap(), pinned.info);
    assert_eq!(target.load().unwrap().applied, prepared);
    assert!(!path.exists());
    let check = |target: &StateStore| {
        let loaded = target.load().unwrap();
        assert_eq!((loaded.applied, loaded.rows.len()), (Some(position(61)), rows().len()));
        assert_eq!(loaded.membership, "members at 61");
        assert_eq!(target.durable_applied(), Some(position(61)));
        assert_eq!(target.history_key(TENANT, "key-1").unwrap(), Some(samples::spec(1).id));
        for gone in [7, 8] {
            assert_eq!(target.history_job(samples::spec(gone).id).unwrap(), None);
        }
    };
    check(&target);
    assert!(!to.path().join("state-1").exists());
    drop(target);
    let target = open(to.path());
    check(&target);
    target.write(with_ended(62, vec![job(9, 62)])).unwrap();
}

#[test]
fn uninstalled_snapshot_is_retained_for_a_retry_and_deleted_for_another_snapshot() {
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (store, target) = (open(from.path()), open(to.path()));
    store.write(with_rows(60)).unwrap();
    let pinned = store.pin_snapshot().unwrap();
    let path = target.receiving_path(1, pinned.id).unwrap();
    std::fs::write(&path, packed(&pinned)).unwrap();
    assert!(!target.is_prepared(&path));
    target.prepare_snapshot(&path).unwrap();
    assert!(target.is_prepared(&target.receiving_path(1, pinned.id).unwrap()));
    assert!(to.path().join("state-2").exists());

    target.receiving_path(2, pinned.id).unwrap();
    assert!(!path.exists() && !to.path().join("state-2").exists());
}

#[test]
fn retained_snapshot_is_reused_while_recent_enough() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let links = || std::fs::read_dir(dir.path().join("snapshots")).unwrap().count();
    assert!(store.snapshot_with(0).unwrap().is_none());
    store.write(with_rows(60)).unwrap();
    let first = store.snapshot_with(10).unwrap().unwrap();
    let (id, bytes) = (first.id, packed(&first));
    assert_eq!(bytes.len() as u64, first.bytes);
    store.write(with_ended(61, vec![job(1, 61)])).unwrap();
    let again = store.snapshot_with(60).unwrap().unwrap();
    assert_eq!(
        (again.id, packed(&again)),
        (id, bytes),
        "the same bytes, whatever was written since"
    );
    let newer = store.snapshot_with(61).unwrap().unwrap();
    assert_eq!((newer.info.applied, links()), (Some(position(61)), 2));
    drop((first, again));
    assert_eq!(links(), 1, "the links go with the last owner");
    drop(store.pin_snapshot().unwrap());
    assert_eq!(links(), 1);
}

/// Checks that the store limits the state database's open files, because by default RocksDB keeps every file open.
#[test]
fn state_database_limits_open_files() {
    let dir = tempfile::tempdir().unwrap();
    let options = StoreOptions {
        files_max: 300,
        ..options(dir.path())
    };
    drop(open_with(&options).unwrap());
    let state = dir.path().join(generation::name(FIRST));
    let files = std::fs::read_dir(state).unwrap().map(|entry| entry.unwrap().path());
    let in_force = files
        .filter(|path| path.to_string_lossy().contains("OPTIONS-"))
        .max()
        .unwrap();
    let text = std::fs::read_to_string(in_force).unwrap();
    assert!(text.contains("max_open_files=120\n"), "{text}");
}

#[test]
fn snapshot_does_not_expire_during_transfer() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    store.write(with_rows(60)).unwrap();
    let expire_in = |minutes| {
        let then = Instant::now() + Duration::from_mins(minutes);
        store.shared.snapshots.lock().expire(then, None);
    };
    let sent = store.snapshot_with(60).unwrap().unwrap();
    let id = sent.id;
    expire_in(600);
    drop(sent);
    expire_in(609);
    let again = store.snapshot_with(60).unwrap().unwrap();
    assert_eq!(again.id, id, "a transfer that broke goes on with the same bytes");
    drop(again);
    expire_in(11);
    assert_ne!(store.snapshot_with(60).unwrap().unwrap().id, id);
}

#[test]
fn partial_snapshot_survives_restart_but_expires_when_idle() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let path = store.receiving_path(2, 5).unwrap();
    std::fs::write(&path, "half").unwrap();
    drop(store);
    let store = open(dir.path());
    assert_eq!(store.receiving_path(2, 5).unwrap(), path);
    store.expire_snapshot();
    assert!(path.exists());
    let file = std::fs::File::options().write(true).open(&path).unwrap();
    file.set_modified(std::time::SystemTime::now() - snapshot::RETENTION)
        .unwrap();
    store.expire_snapshot();
    assert!(!path.exists(), "nobody went on with it");
}

#[test]
fn corrupt_snapshot_leaves_state_unchanged() {
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let store = open(from.path());
    store.write(with_rows(60)).unwrap();
    let bytes = packed(&store.pin_snapshot().unwrap());
    let target = open(to.path());
    target.write(with_ended(3, vec![job(7, 3)])).unwrap();
    let path = target.receiving_path(1, 7).unwrap();
    let mut images = vec![
        Vec::new(),
        bytes[..bytes.len() - 1].to_vec(),
        [&bytes[..], b"x"].concat(),
    ];
    for at in (0..bytes.len()).step_by(bytes.len() / 40) {
        images.push(bytes[..at].to_vec());
        let mut flipped = bytes.clone();
        flipped[at] ^= 1;
        images.push(flipped);
    }
    for image in images {
        std::fs::write(&path, image).unwrap();
        assert!(matches!(target.install_snapshot(&path), Err(Error::Damaged { .. })));
    }
    assert!(target.history_job(samples::spec(7).id).unwrap().is_some());
    target.write(checkpoint(4)).unwrap();
    std::fs::write(&path, bytes).unwrap();
    target.install_snapshot(&path).unwrap();
}

#[test]
fn verification_of_snapshot_ignores_later_changes_and_modifies_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    store.write(with_ended(1, vec![job(1, 1)])).unwrap();
    let pinned = store.pin_snapshot().unwrap();
    let bytes = packed(&pinned);
    store.write(with_ended(2, vec![job(2, 2)])).unwrap();
    assert_eq!(store.verify_snapshot(&pinned).unwrap().ended_jobs, 1);
    assert_eq!(packed(&pinned), bytes);
    assert_eq!(std::fs::read_dir(dir.path().join(SNAPSHOTS)).unwrap().count(), 1);
}

#[test]
fn corrupt_snapshot_of_intact_state_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    store.write(with_ended(1, vec![job(1, 1)])).unwrap();
    let pinned = store.snapshot_with(1).unwrap().unwrap();
    let files = pinned.files().unwrap();
    let table = files.iter().find(|file| file.name.contains(".sst")).unwrap();
    std::fs::remove_file(&table.path).unwrap();
    let verified = store.verify_snapshot(&pinned);
    assert_eq!(crate::alarm::refill_reason(dir.path()).unwrap(), None);
    assert_eq!(verified.unwrap().ended_jobs, 1);
    assert_ne!(store.snapshot_with(1).unwrap().unwrap().id, pinned.id);
}

#[test]
fn crash_before_pointer_update_keeps_old_state() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    store.write(with_rows(60)).unwrap();
    store.flush().unwrap();
    drop(store);
    // An installation that unpacked its snapshot but did not update the pointer, and a partly received file.
    std::fs::create_dir(dir.path().join("state-2")).unwrap();
    std::fs::write(dir.path().join("state-2").join("CURRENT"), "half").unwrap();
    std::fs::write(dir.path().join("snapshots").join("3-received"), "half").unwrap();
    let store = open(dir.path());
    assert_eq!(store.load().unwrap().applied, Some(position(60)));
    assert!(!dir.path().join("state-2").exists());
    assert_eq!(std::fs::read_dir(dir.path().join("snapshots")).unwrap().count(), 0);
}

#[test]
fn corrupt_or_missing_pointer_is_detected() {
    let dir = tempfile::tempdir().unwrap();
    drop(open(dir.path()));
    let path = dir.path().join(generation::POINTER);
    let bytes = std::fs::read(&path).unwrap();
    assert_eq!(generation::decode_pointer(&bytes).unwrap(), 1);
    for bit in 0..bytes.len() * 8 {
        let mut changed = bytes.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        assert!(generation::decode_pointer(&changed).is_err(), "bit {bit}");
    }
    for cut in 0..bytes.len() {
        assert!(generation::decode_pointer(&bytes[..cut]).is_err(), "cut at {cut}");
    }
    std::fs::remove_file(&path).unwrap();
    let alarm = Arc::new(Alarm::new(dir.path()));
    let space = Arc::new(SpaceGuard::new(dir.path(), None));
    let lost = StateStore::open(&options(dir.path()), false, alarm, space).unwrap_err();
    assert!(lost.is_damage(), "{lost}");
    assert!(dir.path().join("state-1").exists(), "nothing is removed");
}

#[test]
fn full_disk_writes_checkpoint_without_flush() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = StoreOptions {
        flush_interval: Duration::ZERO,
        disk_reserve: Some(u64::MAX / 4),
        ..options(dir.path())
    };
    let store = open_with(&options).unwrap();
    assert_eq!(store.shared.space.refresh().unwrap().room, SpaceLevel::Out);
    assert!(!store.write(with_rows(5)).unwrap().flushed);
    assert_eq!(store.load().unwrap().rows.len(), rows().len());
    assert_eq!(store.durable_applied(), None);
    drop(store);
    options.disk_reserve = Some(0);
    let store = open_with(&options).unwrap();
    assert_eq!(store.shared.space.refresh().unwrap().room, SpaceLevel::Enough);
    assert!(store.write(with_rows(5)).unwrap().flushed);
}

#[test]
fn transient_error_while_restoring_cold_jobs_is_not_corruption() {
    const LANE_SUMMARY_TAG: u8 = 0x11;
    let dir = tempfile::tempdir().unwrap();
    // There are more files than the database keeps open, so the restore has to open some.
    let options = StoreOptions {
        files_max: 50,
        ..options(dir.path())
    };
    {
        let store = open_with(&options).unwrap();
        let state = store.state();
        let family = &state.create_cold_families().unwrap()[muster_core::ColdFamily::Ordered as usize];
        for lane in 0..8 {
            state.db.delete_cf(family, [LANE_SUMMARY_TAG, lane]).unwrap();
            state.db.flush_cf(family).unwrap();
        }
    }
    let store = open_with(&options).unwrap();
    for file in store.state().db.live_files().unwrap() {
        let name = file.name.trim_start_matches('/');
        let path = dir.path().join(generation::name(FIRST)).join(name);
        // Like a shortage of file descriptors, a link to itself fails the open without indicating corruption.
        std::fs::remove_file(&path).unwrap();
        std::os::unix::fs::symlink(&path, &path).unwrap();
    }
    let error = store.restore().map(|restored| restored.core.err()).unwrap_err();
    assert!(error.to_string().starts_with("reading cold jobs"), "{error}");
    assert!(!error.is_damage(), "{error}");
}
