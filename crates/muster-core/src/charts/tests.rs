use super::{CHART_RETENTION, COUNTED_TENANTS_MAX, MINUTE, MINUTE_RETENTION, RETAINED_TENANTS_MAX, TEN_MINUTES};
use crate::testing::*;
use crate::*;

/// A start time that is aligned to a ten-minute boundary.
const START: u64 = 1_000 * TEN_MINUTES;

fn bed() -> Harness {
    let mut bed = Harness::new();
    bed.now = START;
    bed
}

fn all(bed: &Harness, since: u64) -> Chart {
    bed.core.chart_of(None, bed.now, since)
}

fn sum(chart: &Chart, of: impl Fn(&ChartCounts) -> u64) -> u64 {
    chart.points.iter().map(|point| of(&point.counts)).sum()
}

#[test]
fn each_event_is_counted_in_its_minute() {
    let mut bed = bed();
    (1..=4).for_each(|id| bed.enqueue(job(id)));
    bed.now += MINUTE + 500;
    bed.open(1, 4);
    bed.end(1, succeeded());
    bed.end(2, failed(true, 5));
    bed.end(3, failed(false, 0));
    bed.one(Command::Cancel {
        tenant: "default".into(),
        job: JobId(2),
    });
    let chart = all(&bed, MINUTE);
    assert_eq!((chart.step, chart.points.len()), (MINUTE, 2));
    let (first, second) = (chart.points[0], chart.points[1]);
    assert_eq!((first.from, second.from), (START, START + MINUTE));
    let enqueued = ChartCounts {
        enqueued: 4,
        ..ChartCounts::default()
    };
    assert_eq!(first.counts, enqueued);
    let since = ChartCounts {
        started: 4,
        succeeded: 1,
        failed: 2,
        dead: 1,
        cancelled: 1,
        waited: 4 * (MINUTE + 500),
        longest_wait: MINUTE + 500,
        ..ChartCounts::default()
    };
    assert_eq!(second.counts, since);
}

#[test]
fn tenant_chart_contains_only_its_own_counts() {
    let mut bed = bed();
    bed.set_tenant("acme", TenantSettings::default());
    bed.enqueue(job(1));
    let own = bed.core.tenant_id("acme");
    for (id, minutes) in [(2, 0), (3, 1)] {
        bed.now += minutes * MINUTE;
        bed.enqueue(JobSpec {
            tenant: "acme".into(),
            ..job(id)
        });
    }
    let enqueued = |tenant| sum(&bed.core.chart_of(tenant, bed.now, MINUTE), |counts| counts.enqueued);
    assert_eq!([own, bed.core.tenant_id("default"), None].map(enqueued), [2, 1, 3]);
}

/// Per-minute chart counts are merged after an hour and expire after a day. Before each entry, the harness restores a
/// copy of the state, which must produce the same rows and hash.
#[test]
fn minutes_are_merged_and_expire_after_one_day() {
    let mut bed = bed();
    let rows = |bed: &Harness| bed.core.charts.rows.len();
    for id in 0..90 {
        bed.enqueue(job(id));
        bed.now += MINUTE;
    }
    bed.one(Command::Tick);
    assert_eq!(rows(&bed), 3 + 60);
    let day = all(&bed, CHART_RETENTION);
    assert_eq!((day.step, sum(&day, |counts| counts.enqueued)), (TEN_MINUTES, 90));
    let busy: Vec<u64> = day
        .points
        .iter()
        .map(|point| point.counts.enqueued)
        .filter(|jobs| *jobs > 0)
        .collect();
    assert_eq!(busy, [10; 9]);
    assert_eq!(sum(&all(&bed, MINUTE_RETENTION), |counts| counts.enqueued), 60);
    // After a long idle period, all expired intervals are dropped at once.
    bed.now = START + CHART_RETENTION + TEN_MINUTES;
    bed.one(Command::Tick);
    assert_eq!(
        (rows(&bed), sum(&all(&bed, CHART_RETENTION), |counts| counts.enqueued)),
        (8, 80)
    );
    bed.now += CHART_RETENTION;
    bed.one(Command::Tick);
    assert_eq!((rows(&bed), bed.core.charts.stored().count()), (0, 0));
}

#[test]
fn interval_keeps_most_active_tenants_and_flags_omissions() {
    let mut bed = bed();
    let name = |number: usize| Name::from(format!("t{number}").as_str());
    let tenants = (0..=RETAINED_TENANTS_MAX).map(|number| Command::SetTenant {
        name: name(number),
        settings: TenantSettings::default(),
        create_only: false,
    });
    let mut commands: Vec<Command> = tenants.collect();
    // One tenant more than the maximum is active. Each enqueues one job, and the highest-numbered tenant enqueues two.
    let owners = (1..=RETAINED_TENANTS_MAX).chain([RETAINED_TENANTS_MAX, 0]);
    commands.extend(owners.enumerate().map(|(id, owner)| {
        Command::Enqueue(Box::new(JobSpec {
            tenant: name(owner),
            ..job(id as u128)
        }))
    }));
    bed.all(commands);
    let of = |bed: &Harness, number| {
        let chart = bed.core.chart_of(bed.core.tenant_id(&name(number)), bed.now, 0);
        (chart.points[0].counts.enqueued, chart.points[0].at_least)
    };
    assert_eq!((of(&bed, 0), of(&bed, RETAINED_TENANTS_MAX)), ((1, false), (2, false)));
    bed.now += MINUTE;
    bed.one(Command::Tick);
    let ended = |number| {
        let chart = bed.core.chart_of(bed.core.tenant_id(&name(number)), bed.now, MINUTE);
        let point = chart.points[chart.points.len() - 2];
        (point.counts.enqueued, point.at_least)
    };
    assert_eq!(
        (ended(RETAINED_TENANTS_MAX), ended(RETAINED_TENANTS_MAX - 1)),
        ((2, true), (0, true))
    );
    assert_eq!(
        sum(&all(&bed, MINUTE), |counts| counts.enqueued),
        RETAINED_TENANTS_MAX as u64 + 2
    );
    const { assert!(RETAINED_TENANTS_MAX < COUNTED_TENANTS_MAX) };
}

#[test]
fn release_0_1_counts_nothing() {
    let mut bed = Harness::at_level(LEVEL_MIN);
    bed.enqueue(job(1));
    assert_eq!(bed.core.charts.stored().count(), 0);
    bed.one(Command::SetLevel { level: SECOND_RELEASE });
    bed.enqueue(job(2));
    assert_eq!(sum(&all(&bed, 0), |counts| counts.enqueued), 1);
}
