//! Converts limits to protobuf.

use muster_core::{LimitLevel, LimitRule, LimitUse, RateLimit};
use muster_proto::v1;

use super::time::millis;

pub(crate) fn rate(rate: RateLimit) -> v1::RateLimit {
    v1::RateLimit {
        count: rate.count,
        period: Some(millis(rate.period)),
        burst: rate.burst,
    }
}

/// Converts the scope of a limit (cluster, tenant, queue, kind or limit key) to its protobuf enum value.
pub(crate) fn level(level: LimitLevel) -> i32 {
    match level {
        LimitLevel::Cluster => v1::LimitLevel::Cluster,
        LimitLevel::Tenant => v1::LimitLevel::Tenant,
        LimitLevel::Queue => v1::LimitLevel::Queue,
        LimitLevel::Kind => v1::LimitLevel::Kind,
        LimitLevel::Key => v1::LimitLevel::Key,
    }
    .into()
}

/// Converts a limit rule to protobuf. `summed` is the total usage across the names that the rule covers, if it should
/// be included.
pub(crate) fn limit(rule: &LimitRule, summed: Option<LimitUse>) -> v1::Limit {
    let selector = &rule.selector;
    v1::Limit {
        level: level(selector.level),
        tenants: selector.tenants.to_string(),
        names: selector.names.to_string(),
        rate: rule.rate.map(rate),
        concurrency: rule.concurrency,
        unlimited: rule.rate.is_none() && rule.concurrency == 0,
        note: rule.note.to_string(),
        shared: selector.shared,
        r#use: summed.map(|sum| v1::LimitUse {
            names: sum.names,
            running: sum.running,
            waiting: sum.waiting,
            closed: sum.closed,
        }),
    }
}
