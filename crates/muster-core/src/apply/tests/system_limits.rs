//! Tests that the system tenant's jobs, which deliver alert webhooks, are independent of the limits for other tenants.

use super::of;
use crate::testing::*;
use crate::*;

use LimitLevel::{Cluster, Kind, Queue, Tenant};

const HOURLY: Option<(u32, Millis, u32)> = Some((1, 3_600_000, 1));

/// Sets a limit rule, and opens session 1 for the tenant `default` and session 2 for the system tenant.
fn with_limit(level: u32, limit: LimitRule) -> Harness {
    let mut bed = Harness::at_level(level);
    assert_eq!(bed.one(Command::SetLimit(Box::new(limit))), Reply::Done);
    for (session, tenant) in [(1, DEFAULT_TENANT), (2, SYSTEM_TENANT)] {
        let mut spec = hello(session, bed.index);
        spec.class.tenants = vec![tenant.into()];
        assert_eq!(bed.one(Command::OpenSession(Box::new(spec))), Reply::Done);
        bed.report(session, vec![], 10);
    }
    bed
}

/// Returns a concurrency limit and a rate limit for each level. Each covers all tenants and admits one job.
fn general_limits() -> impl Iterator<Item = LimitRule> {
    [Cluster, Tenant, Queue, Kind]
        .into_iter()
        .flat_map(|level| [rule(level, "*", "*", None, 1), rule(level, "*", "*", HOURLY, 0)])
}

fn starts(bed: &mut Harness, tenant: &str, id: u128) -> bool {
    bed.enqueue(of(tenant, job(id)));
    bed.started() == [id]
}

#[test]
fn system_jobs_neither_consume_nor_wait_for_general_limits() {
    for limit in general_limits() {
        let mut bed = with_limit(LEVEL_MAX, limit.clone());
        assert!(starts(&mut bed, SYSTEM_TENANT, 1), "{limit:?}");
        assert!(starts(&mut bed, DEFAULT_TENANT, 2), "{limit:?}");
        assert!(!starts(&mut bed, DEFAULT_TENANT, 3), "{limit:?}");
        assert!(starts(&mut bed, SYSTEM_TENANT, 4), "{limit:?}");
    }
}

#[test]
fn upgrade_releases_system_jobs_from_general_limits() {
    for limit in general_limits() {
        let mut bed = with_limit(THIRD_RELEASE, limit.clone());
        assert!(starts(&mut bed, SYSTEM_TENANT, 1), "{limit:?}");
        assert!(!starts(&mut bed, SYSTEM_TENANT, 2), "{limit:?}");
        assert_eq!(bed.one(Command::SetLevel { level: LEVEL_MAX }), Reply::Done);
        assert_eq!(bed.started(), [2], "{limit:?}");
    }
}

#[test]
fn limit_that_names_the_system_tenant_applies() {
    let mut bed = with_limit(LEVEL_MAX, rule(Kind, SYSTEM_TENANT, "*", None, 1));
    assert!(starts(&mut bed, SYSTEM_TENANT, 1));
    assert!(!starts(&mut bed, SYSTEM_TENANT, 2));
}
