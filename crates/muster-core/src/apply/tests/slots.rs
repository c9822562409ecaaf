//! Tests of jobs that take several slots.

use super::*;

fn wide(id: u128, slots: u32) -> JobSpec {
    let mut spec = job(id);
    spec.options.slots = slots;
    spec
}

/// Opens a session with `slots` slots, all of them free.
fn open(bed: &mut Harness, session: u128, slots: u32) {
    let mut hello = hello(session, bed.index);
    hello.class.slots = slots;
    assert_eq!(bed.one(Command::OpenSession(Box::new(hello))), Reply::Done);
    bed.report(session, vec![], u64::from(slots));
}

fn session_row(bed: &Harness, session: u128) -> SessionRow {
    let views = bed.core.sessions();
    let view = views
        .into_iter()
        .find(|view| view.row.spec.session == SessionId(session));
    view.expect("it is open").row
}

/// Lets the job succeed and frees its slots.
fn end(bed: &mut Harness, id: u128) {
    let row = bed.row(id);
    let lease = row.lease.expect("it runs");
    let credits = session_row(bed, lease.session.0).credit_total + u64::from(row.spec.options.slots);
    let result = AttemptReport {
        job: JobId(id),
        lease: lease.id,
        outcome: succeeded(),
    };
    bed.report(lease.session.0, vec![result], credits);
}

fn holder(bed: &Harness, id: u128) -> Option<u128> {
    bed.row(id).lease.map(|lease| lease.session.0)
}

#[test]
fn job_occupies_and_releases_its_slots() {
    let mut bed = Harness::new();
    open(&mut bed, 1, 4);
    bed.enqueue(wide(1, 3));
    bed.enqueue(wide(2, 1));
    bed.enqueue(wide(3, 1));
    assert_eq!([1, 2, 3].map(|id| holder(&bed, id)), [Some(1), Some(1), None]);
    assert_eq!(session_row(&bed, 1).granted_total, 4);
    end(&mut bed, 1);
    assert_eq!(holder(&bed, 3), Some(1));
}

#[test]
fn slots_are_range_checked() {
    let mut bed = Harness::new();
    for slots in [0, 257] {
        let Reply::Refused(Refusal::OutOfRange { field, value, allowed }) =
            bed.one(Command::Enqueue(Box::new(wide(1, slots))))
        else {
            panic!("accepted with {slots}")
        };
        assert_eq!(
            (&*field, &*value, &*allowed),
            ("slots", &*slots.to_string(), "1 to 256")
        );
    }
}

#[test]
fn job_wider_than_every_worker_is_unroutable() {
    let mut bed = Harness::new();
    open(&mut bed, 1, 4);
    bed.enqueue(wide(1, 5));
    assert_eq!(bed.core.unroutable(0, 9), (1, None));
    let groups = bed.core.unroutable_of(TenantId(1), 0, 100).0;
    assert_eq!(
        (groups[0].what.slots, groups[0].workers.labels, groups[0].workers.accept),
        (5, 1, 0)
    );
    let explained = bed.core.explain(TenantId(1), JobId(1)).expect("it lives");
    assert_eq!(explained.reasons, [WaitReason::NoWorker]);
    // The job blocks no other jobs, and starts on the first worker that has enough slots.
    bed.enqueue(wide(2, 1));
    assert_eq!(holder(&bed, 2), Some(1));
    open(&mut bed, 2, 8);
    assert_eq!(holder(&bed, 1), Some(2));
}

/// A stream of one-slot jobs keeps two workers with four slots each busy. When it is a four-slot job's turn, one worker
/// starts nothing until it has four free slots, while the other continues.
#[test]
fn wide_job_is_not_starved_by_narrow_jobs() {
    let mut bed = Harness::new();
    open(&mut bed, 1, 4);
    open(&mut bed, 2, 4);
    for id in 1..=8 {
        bed.enqueue(wide(id, 1));
    }
    bed.enqueue(wide(100, 4));
    for id in 200..230 {
        bed.now += 1;
        bed.enqueue(wide(id, 1));
    }
    end(&mut bed, 1);
    let gatherer = bed.core.sessions().into_iter().find(|view| view.row.gathers.is_some());
    let gatherer = gatherer.expect("one gathers").row.spec.session;
    let row = GatherRow {
        tenant: TenantId(1),
        slots: 4,
    };
    assert_eq!(session_row(&bed, gatherer.0).gathers, Some(row));
    let explained = bed.core.explain(TenantId(1), JobId(100)).expect("it lives");
    assert_eq!(explained.reasons, [WaitReason::NoSlot]);
    assert_eq!(explained.gatherer.map(|holder| holder.session), Some(gatherer));
    let (own, other): (Vec<u128>, Vec<u128>) = (2..=8).partition(|id| holder(&bed, *id) == Some(gatherer.0));
    for id in other {
        end(&mut bed, id);
        assert_eq!(bed.started().len(), 1, "the other worker goes on");
    }
    for id in &own {
        assert_eq!(holder(&bed, 100), None);
        end(&mut bed, *id);
    }
    assert_eq!(holder(&bed, 100), Some(gatherer.0));
    assert_eq!(session_row(&bed, gatherer.0).gathers, None);
}

#[test]
fn gathering_stops_when_job_is_paused_or_cancelled() {
    let mut bed = Harness::new();
    open(&mut bed, 1, 4);
    for id in 1..=4 {
        bed.enqueue(wide(id, 1));
    }
    bed.enqueue(wide(100, 4));
    bed.now += 1;
    bed.enqueue(wide(5, 1));
    end(&mut bed, 1);
    assert!(session_row(&bed, 1).gathers.is_some());
    // A pause takes effect in the same entry.
    let pause = |paused| Command::PauseKind {
        tenant: "default".into(),
        kind: "mail".into(),
        paused,
        note: "".into(),
    };
    bed.one(pause(true));
    assert_eq!(session_row(&bed, 1).gathers, None);
    bed.one(pause(false));
    assert!(session_row(&bed, 1).gathers.is_some());
    bed.one(Command::Cancel {
        tenant: "default".into(),
        job: JobId(100),
    });
    assert_eq!(session_row(&bed, 1).gathers, None);
    assert_eq!(holder(&bed, 5), Some(1));
}

/// The worker declared four slots but offers only three of them again as jobs finish. A job that needs four waits
/// without blocking other jobs.
#[test]
fn worker_that_withholds_credits_does_not_gather() {
    let mut bed = Harness::new();
    open(&mut bed, 1, 4);
    for id in 1..=4 {
        bed.enqueue(wide(id, 1));
    }
    bed.enqueue(wide(100, 4));
    // The first job's slot is not returned.
    assert_eq!(bed.end(1, succeeded()), ReportReply::Accepted(JobState::Succeeded));
    end(&mut bed, 2);
    assert_eq!(session_row(&bed, 1).gathers, None);
    bed.enqueue(wide(5, 1));
    assert_eq!((holder(&bed, 5), holder(&bed, 100)), (Some(1), None));
}

/// A worker that is lost or draining stops reserving slots for a multi-slot job, and another worker takes over.
#[test]
fn another_worker_takes_over_gathering() {
    let mut bed = Harness::new();
    open(&mut bed, 1, 2);
    open(&mut bed, 2, 2);
    for id in 1..=4 {
        bed.enqueue(wide(id, 1));
    }
    bed.enqueue(wide(100, 2));
    end(&mut bed, 1);
    let first = if session_row(&bed, 1).gathers.is_some() { 1 } else { 2 };
    let second = 3 - first;
    bed.one(Command::QuietSession {
        session: SessionId(first),
    });
    assert_eq!(session_row(&bed, first).gathers, None);
    let of_second: Vec<u128> = (1..=4)
        .filter(|id| bed.state(*id).is_some() && holder(&bed, *id) == Some(second))
        .collect();
    end(&mut bed, of_second[0]);
    assert!(session_row(&bed, second).gathers.is_some());
    bed.one(Command::LoseSession {
        session: SessionId(second),
    });
    open(&mut bed, 3, 2);
    // A narrow job from the lost session starts first.
    assert_eq!(session_row(&bed, 3).granted_total, 1);
    assert!(session_row(&bed, 3).gathers.is_some());
}

fn gathers(bed: &Harness) -> [bool; 2] {
    [1, 2].map(|id| session_row(bed, id).gathers.is_some())
}

/// Sets up two workers with four slots each, one of which is free. The first worker is reserving slots for a job that
/// needs four. Also returns the jobs that each worker started, the first of which has finished.
fn one_of_two_gathers() -> (Harness, [Vec<u128>; 2]) {
    let mut bed = Harness::new();
    open(&mut bed, 1, 4);
    open(&mut bed, 2, 4);
    for id in 1..=8 {
        bed.enqueue(wide(id, 1));
    }
    bed.enqueue(wide(100, 4));
    let (first, second): (Vec<u128>, Vec<u128>) = (1..=8).partition(|id| holder(&bed, *id) == Some(1));
    end(&mut bed, first[0]);
    end(&mut bed, second[0]);
    assert_eq!(gathers(&bed), [true, false]);
    (bed, [first, second])
}

/// The worker with the most free slots reserves them for a multi-slot job. Both workers initially have the same number,
/// and the choice is made again when more slots become free.
#[test]
fn worker_with_most_free_slots_gathers() {
    let (mut bed, [_, second]) = one_of_two_gathers();
    let restored = Core::restore(bed.core.rows()).expect("all rows are there");
    assert_eq!(restored.next_due(), bed.core.next_due(), "it has nothing to do either");
    end(&mut bed, second[1]);
    assert_eq!(gathers(&bed), [false, true]);
    bed.limit(LimitLevel::Kind, "mail", None, 1);
    assert_eq!(gathers(&bed), [false, false], "the job cannot start");
}

/// The worker that is reserving slots for a multi-slot job finishes its jobs without offering their slots again, so
/// another worker takes over.
#[test]
fn worker_that_cannot_free_enough_slots_stops_gathering() {
    let (mut bed, [first, _]) = one_of_two_gathers();
    for id in &first[1..] {
        bed.end(*id, succeeded());
    }
    assert_eq!(gathers(&bed), [false, true]);
}

/// When another worker takes over the reservation of slots for a multi-slot job, the slot that the first worker had
/// reserved goes to the tenant whose turn it is now.
#[test]
fn moved_gathering_keeps_its_turn() {
    let mut bed = Harness::new();
    for tenant in ["narrow", "wide"] {
        bed.set_tenant(tenant, TenantSettings::default());
    }
    open(&mut bed, 1, 4);
    open(&mut bed, 2, 4);
    for id in 1..=8 {
        bed.enqueue(wide(id, 1));
    }
    bed.enqueue(of("wide", wide(100, 4)));
    let (first, second): (Vec<u128>, Vec<u128>) = (1..=8).partition(|id| holder(&bed, *id) == Some(1));
    end(&mut bed, first[0]);
    bed.enqueue(of("narrow", wide(200, 1)));
    let result = |id: &u128| AttemptReport {
        job: JobId(*id),
        lease: bed.row(*id).lease.expect("it runs").id,
        outcome: succeeded(),
    };
    let results = second[..2].iter().map(result).collect();
    bed.report(2, results, 6);
    assert_eq!(holder(&bed, 200), Some(1));
    assert!(session_row(&bed, 2).gathers.is_some());
}

#[test]
fn gathering_is_specific_to_tenant_and_slot_count() {
    let mut bed = Harness::new();
    bed.set_tenant("other", TenantSettings::default());
    open(&mut bed, 1, 4);
    for id in 1..=4 {
        bed.enqueue(wide(id, 1));
    }
    bed.enqueue(wide(100, 4));
    bed.enqueue(wide(101, 2));
    end(&mut bed, 1);
    bed.enqueue(of("other", wide(102, 4)));
    let mut later = wide(103, 4);
    later.available_at = bed.now + 1;
    bed.enqueue(later);
    let explained = [(1, 100), (1, 101), (3, 102), (1, 103)].map(|(tenant, id)| {
        let explained = bed.core.explain(TenantId(tenant), JobId(id)).expect("it lives");
        let tenants = explained.share.expect("a worker accepts it").tenants;
        (explained.gatherer.is_some(), tenants)
    });
    assert_eq!(explained, [(true, 2), (false, 2), (false, 2), (false, 2)]);
}

/// Three workers, each in its own zone, are reserving slots for multi-slot jobs, two of them for the same tenant. A
/// fourth worker starts a job that is charged one millisecond, and each waiting tenant is credited with that time only
/// once.
#[test]
fn gathering_tenant_is_credited_once() {
    let mut bed = Harness::new();
    for tenant in ["a", "b"] {
        bed.set_tenant(tenant, TenantSettings::default());
    }
    let zone = |zone: u128| vec![("zone".into(), zone.to_string().as_str().into())];
    let zoned = |at: u128, mut spec: JobSpec| {
        spec.options.required_labels = zone(at);
        spec
    };
    for at in 1..=3 {
        let mut hello = hello(at, bed.index);
        (hello.class.slots, hello.class.labels) = (2, zone(at));
        bed.one(Command::OpenSession(Box::new(hello)));
        bed.report(at, vec![], 2);
        bed.enqueue(zoned(at, job(10 + at)));
        bed.enqueue(zoned(at, job(20 + at)));
    }
    for (at, tenant) in [(1, "a"), (2, "b"), (3, "a")] {
        bed.enqueue(of(tenant, zoned(at, wide(30 + at, 2))));
        end(&mut bed, 10 + at);
    }
    open(&mut bed, 4, 1);
    bed.enqueue(job(1));
    let rows = bed.core.rows();
    let owed = rows.iter().filter_map(|row| match row {
        Row::Tenant(row) if ["a", "b"].contains(&&*row.name) => Some(row.shares[0].owed),
        _ => None,
    });
    assert_eq!(owed.collect::<Vec<_>>(), [100, 100]);
}

/// With equal weights and run times, a tenant whose jobs use four slots starts a quarter as many jobs.
#[test]
fn shares_count_slots() {
    let mut bed = Harness::new();
    for tenant in ["wide", "narrow"] {
        bed.set_tenant(tenant, TenantSettings::default());
    }
    open(&mut bed, 1, 4);
    for id in 0..40 {
        bed.enqueue(of("wide", wide(1_000 + id, 4)));
        for other in 0..4 {
            bed.enqueue(of("narrow", wide(2_000 + 4 * id + other, 1)));
        }
    }
    let mut slots = [0_u64; 2];
    for _ in 0..40 {
        bed.now += 100;
        let running: Vec<u128> = (1_000..3_000)
            .filter(|id| bed.state(*id) == Some(JobState::Running))
            .collect();
        for id in running {
            slots[usize::from(id >= 2_000)] += u64::from(bed.row(id).spec.options.slots);
            end(&mut bed, id);
        }
    }
    let [wide, narrow] = slots;
    assert!(
        wide.abs_diff(narrow) <= 16,
        "{wide} slots of wide jobs, {narrow} of narrow ones"
    );
}

/// Builds the report that a running job of session 1 has succeeded.
fn success(bed: &Harness, id: u128, credit_total: u64) -> Command {
    let result = AttemptReport {
        job: JobId(id),
        lease: bed.row(id).lease.expect("it runs").id,
        outcome: succeeded(),
    };
    Command::Report {
        session: SessionId(1),
        results: vec![result],
        credit_total,
    }
}

/// Sets up three jobs that run in session 1 and a waiting job that needs `slots` slots.
fn with_wide_job(slots: u32, keys: &[&str]) -> Harness {
    let mut bed = Harness::new();
    bed.open(1, 3);
    bed.all((1..=3).map(|id| enqueue(job(id))).collect());
    bed.enqueue(with_keys(wide(4, slots), keys));
    bed
}

#[test]
fn job_with_gathered_slots_still_obeys_cluster_limit() {
    let mut bed = with_wide_job(2, &[]);
    bed.one(success(&bed, 1, 4));
    let full = Command::SetLimit(Box::new(rule(LimitLevel::Cluster, "*", "*", None, 1)));
    bed.all(vec![success(&bed, 2, 5), full]);
    assert_eq!(bed.started(), [] as [u128; 0]);
    bed.end(3, succeeded());
    assert_eq!(bed.started(), [4]);
}

/// The first new job fills the limit key of the multi-slot job for which session 1 is reserving slots, so the second
/// new job gets the reserved slots.
#[test]
fn gathered_slots_are_released_when_limit_blocks_job() {
    let mut bed = with_wide_job(3, &["k"]);
    bed.limit(LimitLevel::Key, "k", None, 1);
    for id in [1, 2] {
        bed.one(success(&bed, id, 3 + id as u64));
    }
    bed.open(2, 2);
    bed.all(vec![enqueue(with_keys(job(5), &["k"])), enqueue(job(6))]);
    assert_eq!([5, 6].map(|id| holder(&bed, id)), [Some(2), Some(1)]);
}

/// Session 1 starts reserving slots for a multi-slot job, and then session 4 connects with enough free slots. The
/// labelled and the unlabelled workers must still take turns.
#[test]
fn gathering_class_keeps_its_turn() {
    let mut bed = with_wide_job(3, &[]);
    bed.open(2, 1);
    let label = || vec![("gpu".into(), "a".into())];
    let mut other = hello(3, bed.index);
    other.class.labels = label();
    bed.one(Command::OpenSession(Box::new(other)));
    bed.report(3, vec![], 2);
    bed.all(vec![success(&bed, 1, 4), enqueue(job(5)), enqueue(job(6))]);
    assert_eq!([5, 6].map(|id| holder(&bed, id)), [Some(2), Some(3)]);
    let mut labelled = job(7);
    labelled.options.required_labels = label();
    let open = Command::OpenSession(Box::new(hello(4, bed.index)));
    let credits = Command::Report {
        session: SessionId(4),
        results: vec![],
        credit_total: 3,
    };
    bed.all(vec![open, credits, enqueue(labelled)]);
    assert_eq!(bed.started(), [4, 7]);
}
