//! Creates the two tenants that share the demo's cluster, and divides the files between them.

use std::time::Duration;

use anyhow::{Context, Result};
use muster_client::{Client, Limit, LimitLevel, LimitSelector, NewTenant, RateLimit};

use crate::corpus::Group;

/// The tenant that gets three quarters of the worker time while both tenants have a backlog.
pub const LIBRARY: &str = "library";
/// The tenant that gets one quarter of the worker time and has a rate limit.
pub const DOCS: &str = "docs";
/// The tenant that owns the periodic probe jobs (pulses), so that they do not affect the measured shares of the other
/// tenants.
pub const PULSES: &str = "default";

pub const LIBRARY_WEIGHT: u32 = 300;
pub const DOCS_WEIGHT: u32 = 100;
/// The burst size of the rate limit on the `docs` tenant, in job starts.
pub const BURST: u32 = 20;

/// The portion of the files that the `library` tenant indexes, in tenths. At weights of 3:1, it finishes while the
/// `docs` tenant still has half of its files left, so that the rate limit on `docs` becomes visible afterwards.
const LIBRARY_TENTHS: usize = 6;

/// Returns the share of worker time that the `library` tenant should get according to the tenants' weights, in percent.
pub fn library_percent() -> f64 {
    100.0 * f64::from(LIBRARY_WEIGHT) / f64::from(LIBRARY_WEIGHT + DOCS_WEIGHT)
}

pub async fn create(client: &Client, limit: u32) -> Result<()> {
    let library = NewTenant {
        weight: LIBRARY_WEIGHT,
        ..NewTenant::new(LIBRARY)
    };
    let docs = NewTenant {
        weight: DOCS_WEIGHT,
        ..NewTenant::new(DOCS)
    };
    for tenant in [library, docs] {
        let name = tenant.name.clone();
        client
            .create_tenant(tenant)
            .await
            .with_context(|| format!("creating tenant {name}"))?;
    }
    let rate = RateLimit {
        count: limit,
        period: Duration::from_secs(1),
        burst: BURST,
    };
    let rule = Limit::new(LimitSelector::new(LimitLevel::Tenant, "*").of_tenants(DOCS)).rate(rate);
    client
        .set_limit(&rule)
        .await
        .with_context(|| format!("limiting tenant {DOCS}"))?;
    Ok(())
}

/// Splits the groups of files between the `library` and `docs` tenants, giving each group to the tenant that is further
/// below its portion of the files.
pub fn split_groups(groups: Vec<Group>) -> (Vec<Group>, Vec<Group>) {
    let (mut library, mut docs) = (Vec::new(), Vec::new());
    let (mut of_library, mut of_docs) = (0, 0);
    for group in groups {
        let files = group.files.len();
        if of_library * (10 - LIBRARY_TENTHS) <= of_docs * LIBRARY_TENTHS {
            of_library += files;
            library.push(group);
        } else {
            of_docs += files;
            docs.push(group);
        }
    }
    (library, docs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_split_sixty_to_forty() {
        let groups = (0..100)
            .map(|number| Group {
                name: number.to_string(),
                files: vec!["x".into(); 10],
            })
            .collect();
        let (library, docs) = split_groups(groups);
        assert_eq!((library.len(), docs.len()), (60, 40));
    }
}
