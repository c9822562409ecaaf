use super::*;
use crate::testing::*;
use crate::*;

/// Returns the in-memory statistics of the tenant `default`, per queue and kind.
fn recent(bed: &Harness) -> Vec<Series> {
    let rows = bed.core.recent_stats(StatsScope::Tenant(TenantId(1))).after(0);
    rows.flat_map(|row| row.series).collect()
}

#[test]
fn every_event_of_a_job_is_counted_once() {
    let mut bed = Harness::new();
    let mut spec = job(1);
    spec.options.slots = 2;
    bed.enqueue(spec.clone());
    bed.one(Command::Enqueue(Box::new(spec)));
    bed.now += 40;
    bed.open(1, 99);
    bed.now += 300;
    bed.end(1, failed(true, 0));
    bed.tick();
    bed.now += 7;
    bed.end(1, AttemptOutcome::Preempted);
    bed.now += 500;
    bed.end(1, succeeded());

    let [
        Series {
            queue, kind, counts, ..
        },
    ] = &recent(&bed)[..]
    else {
        panic!("expected one series")
    };
    assert_eq!((&**queue, &**kind), ("q", "mail"));
    assert_eq!(
        (
            counts.enqueued,
            counts.started,
            counts.succeeded,
            counts.failed,
            counts.repeated
        ),
        (1, 3, 1, 1, 1)
    );
    assert_eq!(
        (counts.slot_ms, counts.failed_slot_ms, counts.repeated_slot_ms),
        (1_614, 600, 14)
    );
    assert_eq!((counts.wait.max(), counts.run.count(), counts.run.sum()), (40, 2, 800));
    assert_eq!(
        (counts.payload_bytes, counts.stored_byte_seconds),
        (5, 9 * 365 * 86_400)
    );
    assert_eq!(&*counts.last_failure.as_ref().unwrap().class, "oops");
}

#[test]
fn closed_minute_stays_in_memory_until_following_checkpoint() {
    let mut bed = Harness::new();
    bed.enqueue(job(1));
    bed.now += MINUTE;
    bed.enqueue(job(2));
    let minutes = bed.core.take_changes().minutes;
    assert_eq!((minutes.len(), recent(&bed).len()), (1, 2));
    let unwritten = bed.core.recent_stats(StatsScope::Summary).after(minutes[0].number);
    assert_eq!(
        unwritten.map(|row| row.from).collect::<Vec<_>>(),
        [minutes[0].from + MINUTE]
    );
    assert!(bed.core.take_changes().minutes.is_empty());
    assert_eq!(recent(&bed).len(), 1);
}

/// Enqueues one job for each of 300 kinds, which exceeds the limit on a tenant's named series.
fn exceed_series_limit(bed: &mut Harness) {
    let jobs = (1..=300).map(|id| JobSpec {
        kind: format!("kind-{id}").into(),
        ..job(id)
    });
    bed.one(Command::EnqueueMany {
        jobs: jobs.collect(),
        all_or_nothing: false,
    });
}

/// Returns the counts of the kind `mail` as alert rules read them, or `None` if the kind has no named series.
fn mail_counts(bed: &Harness) -> Option<Counts> {
    let minute = StatsRow::combine(TenantId(1), Resolution::Minute, 0, &recent(bed));
    let series = minute.series.into_iter().find(|series| &*series.kind == "mail");
    series.map(|series| series.counts)
}

#[test]
fn dead_job_is_counted_under_its_kind_beyond_the_series_limit() {
    for (level, expected) in [(THIRD_RELEASE, None), (LEVEL_MAX, Some(1))] {
        let mut bed = Harness::at_level(level);
        exceed_series_limit(&mut bed);
        bed.open(1, 99);
        bed.enqueue(job(999));
        assert_eq!(mail_counts(&bed), None);
        bed.end(999, failed(false, 0));
        assert_eq!(mail_counts(&bed).map(|counts| counts.dead), expected);
    }
}

#[test]
fn notifications_are_counted_separately_after_the_upgrade() {
    for (level, expected) in [(THIRD_RELEASE, 0), (LEVEL_MAX, 1)] {
        let mut bed = Harness::at_level(level);
        bed.open(1, 99);
        bed.enqueue(job(1));
        bed.enqueue(JobSpec {
            origin: Origin::Alert,
            ..job(2)
        });
        bed.end(1, failed(false, 0));
        bed.end(2, failed(false, 0));
        let counts = mail_counts(&bed).unwrap();
        assert_eq!((counts.failed, counts.dead), (2, 2));
        assert_eq!(
            (counts.notifications.failed, counts.notifications.dead),
            (expected, expected)
        );
    }
}

#[test]
fn kind_of_a_failure_rate_rule_is_counted_separately_beyond_the_series_limit() {
    for (level, expected) in [(THIRD_RELEASE, None), (LEVEL_MAX, Some(1))] {
        let mut bed = Harness::at_level(level);
        exceed_series_limit(&mut bed);
        bed.open(1, 99);
        bed.enqueue(job(999));
        let condition = AlertCondition::FailureRate {
            percent: 10,
            min_attempts: 5,
        };
        let rule = AlertRule {
            kind: "mail".into(),
            ..alert_rule(condition)
        };
        assert_eq!(bed.alert(AlertAction::Set(rule)), Reply::Done);
        bed.end(999, succeeded());
        assert_eq!(mail_counts(&bed).map(|counts| counts.succeeded), expected);
    }
}

#[test]
fn kinds_beyond_the_limit_share_one_series_and_keep_the_total_exact() {
    let mut bed = Harness::new();
    exceed_series_limit(&mut bed);
    let series = recent(&bed);
    assert_eq!(series.len(), TENANT_SERIES_MAX + 1);
    assert_eq!(series.iter().map(|series| series.counts.enqueued).sum::<u64>(), 300);

    let failing = Series {
        kind: "rare".into(),
        counts: Counts {
            failed: 1,
            ..Counts::default()
        },
        ..series[0].clone()
    };
    let combined = StatsRow::combine(TenantId(1), Resolution::Hour, 0, series.iter().chain([&failing]));
    assert_eq!(combined.series.len(), TENANT_SERIES_MAX + 1);
    assert_eq!(
        combined.series.iter().map(|series| series.counts.enqueued).sum::<u64>(),
        300
    );
    assert!(combined.series.contains(&failing), "a failing series keeps its name");
}

#[test]
fn free_slots_are_sampled_once_per_minute() {
    let mut bed = Harness::new();
    bed.open(1, 16);
    bed.enqueue(job(1));
    bed.now += MINUTE;
    bed.all(vec![]);
    bed.all(vec![]);
    let rows = bed.core.recent_stats(StatsScope::EveryTenant).after(0);
    let idle = rows
        .flat_map(|row| row.series)
        .map(|series| (series.tenant, series.counts.idle_slot_ms));
    assert_eq!(
        idle.filter(|(_, idle)| *idle > 0).collect::<Vec<_>>(),
        [(TenantId(2), 15 * MINUTE)]
    );
}

#[test]
fn nothing_is_counted_before_the_upgrade() {
    let counted = before_and_after(|bed| {
        bed.enqueue(job(1));
        bed.core.rows().iter().any(|row| matches!(row, Row::Stats(_)))
    });
    assert_eq!(counted, (false, true));
}

#[test]
fn run_time_alone_counts_as_activity() {
    let suspended = Counts {
        slot_ms: 5,
        ..Counts::default()
    };
    assert_eq!((Counts::default().activity(), suspended.activity()), (0, 1));
}
