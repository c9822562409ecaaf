//! Tests that inconsistent rows are rejected with an error that names the inconsistency.

use super::enqueue;
use crate::testing::*;
use crate::*;

/// Returns the stored rows of a state with a finished job (1), a running job (2), a waiting job (3), a worker session
/// and its fair-share group (fleet), and a paused queue.
fn rows() -> Vec<Row> {
    let mut bed = Harness::new();
    bed.all((1..=3).map(|id| enqueue(job(id))).collect());
    bed.open(1, 2);
    bed.end(1, succeeded());
    bed.one(Command::PauseQueue {
        tenant: "default".into(),
        queue: "q".into(),
        paused: true,
        note: "".into(),
    });
    bed.core.rows()
}

/// Applies `change` to the stored rows of a valid state, and returns the error with which restoring the state then
/// fails.
fn restore_error(change: impl FnOnce(&mut Vec<Row>)) -> String {
    let mut rows = rows();
    change(&mut rows);
    Core::restore(rows).expect_err("they contradict each other").to_string()
}

fn without(what: fn(&Row) -> bool) -> String {
    restore_error(|rows| rows.retain(|row| !what(row)))
}

fn with(row: Row) -> String {
    restore_error(|rows| rows.push(row))
}

/// Returns the error with which restoring a state fails after duplicates of some stored rows are added. `what` selects
/// the rows and may modify the copies.
fn with_duplicates(what: fn(&mut Row) -> bool) -> String {
    restore_error(|rows| {
        let mut copies = rows.clone();
        copies.retain_mut(what);
        rows.extend(copies);
    })
}

/// Returns the error with which restoring a state fails after `change` is applied to every stored row.
fn changed(change: fn(&mut Row)) -> String {
    restore_error(|rows| rows.iter_mut().for_each(change))
}

fn change_job(row: &mut Row, id: u128, change: impl FnOnce(&mut JobRow)) {
    if let Row::Job(job) = row
        && job.spec.id == JobId(id)
    {
        change(std::sync::Arc::make_mut(job));
    }
}

/// A restored node must estimate the same run time for a job kind as the other nodes, however many other kinds were
/// created and removed without running.
#[test]
fn kinds_that_never_ran_do_not_exhaust_run_time_tracking() {
    let mut bed = Harness::new();
    let of_kind = |id: u128| JobSpec {
        kind: id.to_string().as_str().into(),
        ..job(id)
    };
    bed.all((100..1_200).map(|id| enqueue(of_kind(id))).collect());
    let cancel = |id| Command::Cancel {
        tenant: "default".into(),
        job: JobId(id),
    };
    bed.all((100..1_200).map(cancel).collect());
    bed.open(1, 1);
    bed.enqueue(job(1));
    bed.now += 1_000;
    bed.end(1, succeeded());
    let restored = Core::restore(bed.core.rows()).expect("all rows are there");
    for core in [&bed.core, &restored] {
        let kinds = core.kinds(TenantId(1), "", 10).into_iter();
        let runs: Vec<_> = kinds.map(|kind| (kind.name, kind.mean_run)).collect();
        assert_eq!(runs, [("mail".into(), Some(1_000))]);
    }
}

#[test]
fn duplicate_missing_and_dangling_rows_are_rejected() {
    let nobody = TenantId(9);
    for (error, expected) in [
        (
            with_duplicates(|row| matches!(row, Row::Meta(_))),
            "the counters row is stored twice",
        ),
        (
            without(|row| matches!(row, Row::Meta(_))),
            "the counters row is missing",
        ),
        (with_duplicates(|row| matches!(row, Row::Tenant(_))), "was expected"),
        (
            without(|row| matches!(row, Row::Tenant(row) if row.id.0 == 2)),
            "1 tenants, next id 3",
        ),
        (
            changed(|row| {
                if let Row::Tenant(row) = row {
                    row.name = "same".into();
                }
            }),
            "two tenants are named \"same\"",
        ),
        (
            with_duplicates(|row| matches!(row, Row::Fleet(_))),
            "fleet 1 is stored twice",
        ),
        (
            with_duplicates(|row| match row {
                Row::Fleet(row) => {
                    row.id = 2;
                    true
                }
                _ => false,
            }),
            "fleet 2 is stored twice, or its id was not allocated",
        ),
        (without(|row| matches!(row, Row::Fleet(_))), "has no fleet"),
        (
            changed(|row| {
                if let Row::Fleet(row) = row {
                    row.idle_since = 1;
                }
            }),
            "has no fleet",
        ),
        (with_duplicates(|row| matches!(row, Row::Session(_))), "is stored twice"),
        (
            without(|row| matches!(row, Row::Session(_))),
            "leased to a session that is not open",
        ),
        (with_duplicates(|row| matches!(row, Row::Job(_))), "is stored twice"),
        (
            with_duplicates(|row| match row {
                Row::Ended(row) => {
                    row.index += 1;
                    true
                }
                _ => false,
            }),
            "finished twice",
        ),
        (
            with(Row::Queue(QueueRow {
                tenant: nobody,
                queue: "q".into(),
                paused: true,
                note: "".into(),
                weight: 0,
            })),
            "a queue of tenant 9, which does not exist",
        ),
        (
            with(Row::KindCost(KindCostRow {
                tenant: nobody,
                kind: "mail".into(),
                mean: 1,
            })),
            "a run time of tenant 9",
        ),
    ] {
        assert!(error.contains(expected), "{error:?}, not {expected:?}");
    }
}

#[test]
fn inconsistent_job_rows_are_rejected() {
    for (error, expected) in [
        (
            changed(|row| change_job(row, 2, |job| job.lease = None)),
            "is Running, but its lease is None",
        ),
        (
            changed(|row| change_job(row, 2, |job| job.state = JobState::Available)),
            "is Available, but its lease is Some",
        ),
        (
            changed(|row| change_job(row, 3, |job| job.state = JobState::Dead)),
            "live job 00000000-0000-0000-0000-000000000003 is Dead",
        ),
        (
            changed(|row| change_job(row, 3, |job| job.tenant = TenantId(9))),
            "a job of tenant 9",
        ),
    ] {
        assert!(error.contains(expected), "{error:?}, not {expected:?}");
    }
}

#[test]
fn inconsistent_gate_rows_are_rejected() {
    let gate = |level, arrival, paused: Option<&str>| {
        with(Row::Gate(GateRow {
            level,
            tenant: TenantId(1),
            name: "q".into(),
            arrival,
            shut_until: 0,
            shut_for: None,
            overtaking: None,
            throttled_until: 0,
            paused: paused.map(Into::into),
        }))
    };
    let error = gate(LimitLevel::Queue, 1, None);
    assert!(error.contains("has rate usage, but no rule gives it a rate"), "{error}");
    let error = gate(LimitLevel::Key, 0, Some("why"));
    assert!(
        error.contains("is paused, but only kinds and tenants can be paused"),
        "{error}"
    );
}

#[test]
fn inconsistent_slot_reservations_are_rejected() {
    let gathers = |tenant| {
        restore_error(|rows| {
            let second = rows.iter().find_map(|row| match row {
                Row::Session(row) => Some(row.clone()),
                _ => None,
            });
            let mut second = second.expect("a session");
            second.spec.session = SessionId(2);
            rows.push(Row::Session(second));
            for row in rows {
                if let Row::Session(row) = row {
                    row.gathers = Some(GatherRow { tenant, slots: 2 });
                }
            }
        })
    };
    let error = gathers(TenantId(1));
    assert!(
        error.contains("reserves slots at the same time as another session"),
        "{error}"
    );
    let error = gathers(TenantId(9));
    assert!(error.contains("a session that reserves slots of tenant 9"), "{error}");
}

/// A restored state reports the same next timer while a worker reserves its free slot for a job that needs four, and
/// another job is waiting.
#[test]
fn restore_preserves_next_due_time() {
    let mut bed = Harness::new();
    bed.open(1, 4);
    let mut wide = job(5);
    wide.options.slots = 4;
    let narrow = (1..=4).map(|id| enqueue(job(id)));
    bed.all(narrow.chain([enqueue(wide), enqueue(job(6))]).collect());
    bed.end(1, succeeded());
    bed.report(1, vec![], 5);
    assert!(bed.core.sessions()[0].row.gathers.is_some());
    let restored = Core::restore(bed.core.rows()).expect("they make a state");
    assert_eq!(restored.next_due(), bed.core.next_due());
}

#[test]
fn streamed_restore_drops_each_job_row_before_reading_next() {
    let mut bed = Harness::new();
    (1..=3).for_each(|id| bed.enqueue(job(id)));
    let mut rows = bed.core.rows();
    rows.sort_by_key(|row| matches!(row, Row::Job(_)));
    let mut previous = std::sync::Weak::new();
    let rows = rows.into_iter().inspect(|row| {
        assert_eq!(previous.strong_count(), 0, "the previous row is still in memory");
        if let Row::Job(row) = row {
            previous = std::sync::Arc::downgrade(row);
        }
    });
    assert_eq!(
        Core::restore_streamed(rows, std::sync::Arc::new(MemoryColdStore::default()))
            .expect("a state")
            .rows(),
        bed.core.rows()
    );
}
