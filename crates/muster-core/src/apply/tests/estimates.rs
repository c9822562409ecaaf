//! Tests of start time estimates that are based on mean run times.

use super::enqueue;
use super::explain::{expected, explain, pause};
use crate::testing::*;
use crate::*;

fn of_kind(kind: &str, id: u128) -> JobSpec {
    JobSpec {
        kind: kind.into(),
        ..job(id)
    }
}

/// Opens a worker session for the kinds `mail`, `report` and `new`. No job of the kind `new` has ever run.
fn open_for_all(bed: &mut Harness, credit_total: u64) {
    let mut hello = hello(1, bed.index);
    let mail = hello.class.kinds[0].clone();
    hello.class.kinds.extend(["new", "report"].map(|kind| KindVersions {
        kind: kind.into(),
        ..mail.clone()
    }));
    bed.one(Command::OpenSession(Box::new(hello)));
    bed.report(1, vec![], credit_total);
}

/// The expected wait follows from the mean run times of the jobs ahead. By weight, the tenant gets two of the three
/// slots. A mail job takes one second and a report takes ten.
#[test]
fn backlog_wait_is_estimated_from_run_times() {
    let mut bed = Harness::new();
    for (tenant, weight) in [("default", 200), ("other", 100)] {
        let settings = TenantSettings {
            weight,
            ..TenantSettings::default()
        };
        bed.set_tenant(tenant, settings);
    }
    open_for_all(&mut bed, 3);
    bed.all(vec![enqueue(of_kind("mail", 1)), enqueue(of_kind("report", 2))]);
    bed.enqueue(of_kind("unknown", 3));
    bed.now += 1_000;
    bed.end(1, succeeded());
    bed.now += 9_000;
    bed.end(2, succeeded());
    // All slots are busy, and both tenants have waiting jobs.
    let others = (10..20).map(|id| {
        enqueue(JobSpec {
            tenant: "other".into(),
            ..job(id)
        })
    });
    bed.all(others.collect());
    bed.report(1, vec![], 5);
    bed.all((30..34).map(|id| enqueue(of_kind("report", id))).collect());
    bed.all((40..42).map(|id| enqueue(of_kind("mail", id))).collect());
    // This job is behind the others, so its unknown run time does not matter.
    bed.enqueue(of_kind("new", 50));
    let backlog = explain(&bed, 41).backlog.expect("workers accept it");
    // Four reports and one mail job are ahead, and the job itself takes one slot-second, which makes 42 s of work for
    // two slots.
    assert_eq!((backlog.before, backlog.wait), (5, Some(21_000)));
    assert_eq!(explain(&bed, 30).backlog.expect("workers accept it").before, 0);
    assert_eq!(explain(&bed, 3).backlog, None, "nobody accepts it");
    bed.one(Command::PauseKind {
        tenant: "default".into(),
        kind: "mail".into(),
        paused: true,
        note: "".into(),
    });
    assert_eq!(explain(&bed, 41).backlog.and_then(|backlog| backlog.wait), None);
}

/// The expected wait at a concurrency limit follows from mean run times. Two mail jobs can run concurrently, and each
/// takes four seconds.
#[test]
fn wait_at_full_limit_is_estimated() {
    let mut bed = Harness::new();
    bed.limit(LimitLevel::Kind, "mail", None, 2);
    bed.open(1, 10);
    let wait = |bed: &Harness, id| explain(bed, id).backlog.expect("workers accept it").wait;
    bed.all((1..=4).map(|id| enqueue(job(id))).collect());
    assert_eq!(wait(&bed, 3), None, "none has ended yet");
    bed.now += 4_000;
    bed.end(1, succeeded());
    bed.end(2, succeeded());
    bed.now += 1_000;
    bed.all((5..=7).map(|id| enqueue(job(id))).collect());
    assert_eq!([5, 6, 7].map(|id| wait(&bed, id)), [3_000, 5_000, 7_000].map(Some));
    let before = |id| explain(&bed, id).backlog.expect("workers accept it").before;
    assert_eq!([5, 6, 7].map(before), [0, 1, 2]);
    assert_eq!(explain(&bed, 3).backlog, None, "it runs");
    assert_eq!(bed.limiter(LimitLevel::Kind, "mail").ends_about, bed.now + 3_000);
    bed.limit(LimitLevel::Queue, "q", None, 1);
    assert_eq!(wait(&bed, 5), None, "two limits hold it up");
}

/// The expected wait at a concurrency limit of one is based on the running job. A report takes an hour and a mail job
/// takes a second.
#[test]
fn full_limit_estimate_uses_running_job_not_waiting_jobs() {
    let mut bed = Harness::new();
    open_for_all(&mut bed, 100);
    for (id, kind, millis) in [(1, "report", 3_600_000), (2, "mail", 1_000)] {
        bed.enqueue(of_kind(kind, id));
        bed.now += millis;
        bed.end(id, succeeded());
    }
    for level in [LimitLevel::Queue, LimitLevel::Tenant, LimitLevel::Cluster] {
        bed.limit(level, "*", None, 1);
        let (report, mail) = (level as u128 * 10 + 10, level as u128 * 10 + 11);
        bed.enqueue(of_kind("report", report));
        bed.enqueue(of_kind("mail", mail));
        let after = mail + 1;
        bed.enqueue(of_kind("new", after));
        assert_eq!(bed.state(report), Some(JobState::Running), "{level:?}");
        let limiter = bed.limiter(level, "q");
        assert_eq!(limiter.ends_about, bed.now + 3_600_000, "{level:?}");
        assert_eq!(limiter.waiters, [mail, after].map(JobId), "{level:?}");
        let wait = explain(&bed, mail).backlog.expect("workers accept it").wait;
        assert_eq!(wait, Some(3_600_000), "{level:?}");
        bed.now += 3_600_000;
        bed.end(report, succeeded());
        bed.now += 1_000;
        bed.end(mail, succeeded());
        bed.one(Command::Cancel {
            tenant: "default".into(),
            job: JobId(after),
        });
        bed.end(after, AttemptOutcome::Cancelled);
        bed.one(Command::DeleteLimit(rule(level, "default", "*", None, 1).selector));
    }
}

#[test]
fn full_limit_estimate_uses_only_its_own_jobs() {
    let mut bed = Harness::new();
    bed.open(1, 100);
    let with_key = |id, key| with_keys(job(id), &[key]);
    bed.enqueue(with_key(1, "slow"));
    bed.now += 4_000;
    bed.end(1, succeeded());
    bed.limit(LimitLevel::Key, "*", None, 1);
    bed.enqueue(with_key(2, "fast"));
    bed.now += 3_000;
    bed.enqueue(with_key(3, "slow"));
    let ends = |name| bed.limiter(LimitLevel::Key, name).ends_about - bed.now;
    assert_eq!((ends("fast"), ends("slow")), (1_000, 4_000));
}

/// Jobs in a paused queue, or in a queue with a separate share, do not count as ahead of a job. The worker has one
/// slot, which is in use.
#[test]
fn backlog_counts_only_competing_jobs() {
    let mut bed = Harness::new();
    let of_queue = |queue: &str, id| {
        let mut spec = job(id);
        spec.queue = queue.into();
        spec
    };
    bed.open(1, 2);
    bed.enqueue(job(1));
    bed.now += 1_000;
    bed.end(1, succeeded());
    bed.one(pause("q", true));
    bed.enqueue(of_queue("q", 2));
    bed.all((3..=5).map(|id| enqueue(of_queue("imports", id))).collect());
    bed.enqueue(of_queue("mail", 6));
    bed.report(1, vec![], 2);
    let backlog = |bed: &Harness| {
        let backlog = explain(bed, 6).backlog.expect("workers accept it");
        (backlog.before, backlog.wait)
    };
    assert_eq!(bed.state(3), Some(JobState::Running));
    assert_eq!(backlog(&bed), (2, Some(3_000)), "not the one whose queue is paused");
    bed.one(Command::SetQueueWeight {
        tenant: "default".into(),
        queue: "mail".into(),
        weight: 300,
    });
    assert_eq!(
        backlog(&bed),
        (0, Some(1_333)),
        "three quarters of the time are its own"
    );
}

#[test]
fn estimate_scales_with_slots_per_job() {
    let mut bed = Harness::new();
    bed.open(1, 2);
    let wide = |id| {
        let mut spec = job(id);
        spec.options.slots = 2;
        spec
    };
    bed.enqueue(wide(1));
    bed.now += 1_000;
    bed.end(1, succeeded());
    bed.report(1, vec![], 4);
    bed.enqueue(wide(2));
    bed.enqueue(wide(3));
    let backlog = explain(&bed, 3).backlog.expect("workers accept it");
    assert_eq!(backlog.wait, Some(1_000));
}

/// Imports and mail jobs share a limit key. Once the mail queue has a weight, its next job no longer waits for all the
/// imports.
#[test]
fn no_expected_start_if_it_depends_on_shares() {
    let mut bed = Harness::new();
    bed.limit(LimitLevel::Key, "api", Some((1, 1_000, 1)), 0);
    bed.open(1, 100);
    let of_queue = |queue: &str, id| {
        let mut spec = with_keys(job(id), &["api"]);
        spec.queue = queue.into();
        spec
    };
    bed.all((1..=20).map(|id| enqueue(of_queue("imports", id))).collect());
    bed.enqueue(of_queue("mail", 30));
    assert_eq!(expected(&bed, 30), Some(20_000), "in turn");
    bed.one(Command::SetQueueWeight {
        tenant: "default".into(),
        queue: "mail".into(),
        weight: 300,
    });
    assert_eq!(expected(&bed, 30), None);
}

#[test]
fn exhausted_limiter_reports_next_token_time() {
    let mut bed = Harness::new();
    bed.limit(LimitLevel::Kind, "mail", Some((2, 1_000, 1)), 0);
    bed.open(1, 10);
    assert_eq!(bed.limiter(LimitLevel::Kind, "mail").shut_until, 0);
    bed.enqueue(job(1));
    let limiter = bed.limiter(LimitLevel::Kind, "mail");
    assert_eq!((limiter.tokens, limiter.shut_until), (Some(0), bed.now + 500));
}
