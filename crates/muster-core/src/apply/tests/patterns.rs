//! Tests of the commands that span tenants: settings and redrives by tenant pattern, and provisioning.

use crate::testing::*;
use crate::*;

fn with_tenants() -> Harness {
    let mut bed = Harness::new();
    for tenant in ["c-1", "c-2", "other"] {
        bed.set_tenant(tenant, TenantSettings::default());
    }
    bed.open(1, 100);
    bed
}

fn change(bed: &mut Harness, tenants: &str, change: PatternChange) -> Reply {
    let command = PatternCommand {
        level: LimitLevel::Kind,
        name: "mail".into(),
        tenants: tenants.into(),
        change,
    };
    bed.one(command.into())
}

fn pause(bed: &mut Harness, tenants: &str) -> Reply {
    change(bed, tenants, PatternChange::Pause("incident".into()))
}

fn pause_own(bed: &mut Harness, tenant: &str, paused: bool) {
    let (tenant, kind, note) = (tenant.into(), "mail".into(), "".into());
    bed.one(Command::PauseKind {
        tenant,
        kind,
        paused,
        note,
    });
}

fn enqueue(bed: &mut Harness, id: u128, tenant: &str) {
    bed.enqueue(JobSpec {
        tenant: tenant.into(),
        ..job(id)
    });
}

fn is_rejected(reply: &Reply) -> bool {
    matches!(reply, Reply::Refused(Refusal::OutOfRange { .. }))
}

#[test]
fn pause_covers_future_tenants_and_is_independent_of_their_own_pauses() {
    let mut bed = with_tenants();
    pause_own(&mut bed, "c-1", true);
    pause(&mut bed, "c-*");
    pause_own(&mut bed, "c-2", false);
    bed.set_tenant("c-3", TenantSettings::default());
    for (id, tenant) in [(1, "c-1"), (2, "c-2"), (3, "c-3"), (4, "other")] {
        enqueue(&mut bed, id, tenant);
        assert_eq!(bed.started().is_empty(), tenant != "other");
    }
    change(&mut bed, "c-*", PatternChange::Resume);
    assert_eq!(bed.started(), [2, 3]);
    assert_eq!(bed.core.pattern_settings(None).count(), 0);
}

#[test]
fn kind_stays_paused_while_another_pattern_matches() {
    let mut bed = with_tenants();
    enqueue(&mut bed, 1, "c-1");
    pause(&mut bed, "*");
    pause(&mut bed, "c-*");
    enqueue(&mut bed, 2, "c-1");
    enqueue(&mut bed, 3, "other");
    change(&mut bed, "*", PatternChange::Resume);
    assert_eq!(bed.started(), [3]);
}

#[test]
fn pattern_must_match_a_tenant() {
    let mut bed = with_tenants();
    for pattern in ["", "c-1", "x-*", "_system*"] {
        assert!(is_rejected(&pause(&mut bed, pattern)), "{pattern}");
    }
}

#[test]
fn own_defaults_precede_those_of_longer_and_shorter_patterns() {
    let mut bed = with_tenants();
    let timeout = |millis| JobDefaults {
        attempt_timeout: Some(millis),
        ..JobDefaults::default()
    };
    let clear = OptionSet::NONE;
    for (pattern, millis) in [("c-*", 2_000), ("*", 1_000)] {
        let set = Box::new(timeout(millis));
        change(&mut bed, pattern, PatternChange::Defaults { clear, set });
    }
    let (tenant, level, name, set) = ("c-1".into(), LimitLevel::Kind, "mail".into(), timeout(3_000));
    bed.one(
        SetDefaults {
            tenant,
            level,
            name,
            clear,
            set,
        }
        .into(),
    );
    for (id, tenant, millis) in [(1, "c-1", 3_000), (2, "c-2", 2_000), (3, "other", 1_000)] {
        enqueue(&mut bed, id, tenant);
        assert_eq!(bed.row(id).spec.options.attempt_timeout, millis);
    }
}

#[test]
fn tenants_take_turns_in_a_redrive_and_a_purged_one_leaves_it() {
    let mut bed = with_tenants();
    let tenants = bed.core.tenants_matching("c-*");
    let redrive = Redrive {
        id: 7,
        tenant: "c-*".into(),
        jobs: JobFilter::default(),
        payload: None,
        rate: None,
        limit: 0,
        replay: false,
        include_older: false,
        keep_steps: false,
        tenants: Some(tenants.clone()),
        skip_superseded: false,
    };
    bed.one(DeadCommand::Redrive(Box::new(redrive)).into());
    let row = |bed: &Harness| bed.core.redrives().next().unwrap().clone();
    let advance = |bed: &mut Harness, (tenant, from), to| {
        let step = RedriveStep {
            id: 7,
            from,
            to,
            tried: 0,
            left: 0,
            waits: "".into(),
            skipped: Vec::new(),
            warnings: Vec::new(),
            tenant: Some(tenant),
        };
        bed.one(DeadCommand::Advance(Box::new(step)).into())
    };
    let (first, next) = (
        row(&bed).position(),
        Seen {
            ended_index: 1,
            sequence: 1,
        },
    );
    assert_eq!(advance(&mut bed, first, Some(next)), Reply::Done);
    assert_eq!(row(&bed).position().0, tenants[1]);
    assert!(is_rejected(&advance(&mut bed, first, None)), "a repeated step is stale");
    bed.suspend("c-2");
    bed.purge("c-2");
    assert_eq!((row(&bed).remaining, row(&bed).ended_at), (vec![(tenants[0], next)], 0));
    advance(&mut bed, (tenants[0], next), None);
    assert_ne!(row(&bed).ended_at, 0);
}

#[test]
fn provisioned_tenant_copies_its_template_and_is_never_overwritten() {
    let mut bed = Harness::new();
    let settings = TenantSettings {
        weight: 7,
        ..TenantSettings::default()
    };
    let Reply::Tenant(template) = bed.set_tenant("plan", settings.clone()) else {
        panic!("rejected")
    };
    let provision = |bed: &mut Harness, name: &str| {
        bed.one(
            TenancyCommand::Provision {
                name: name.into(),
                template,
            }
            .into(),
        )
    };
    let Reply::Tenant(created) = provision(&mut bed, "c-1") else {
        panic!("rejected")
    };
    assert_eq!(bed.core.tenant(created).unwrap().settings, settings);
    assert_eq!(
        provision(&mut bed, "c-1"),
        Reply::Refused(Refusal::TenantExists("c-1".into()))
    );
    bed.suspend("plan");
    bed.purge("plan");
    assert!(is_rejected(&provision(&mut bed, "c-2")));
}
