//! Validates limit rules and the names that they apply to.

use muster_core::ranges::RATE_PERIOD;
use muster_core::{LimitLevel, LimitRule, LimitSelector, Name, RateLimit, is_name};
use muster_proto::v1;

use super::field;
use crate::bounds::{LIMIT_KEY_BYTES_MAX, NOTE_BYTES_MAX, RATE_PERIOD_DEFAULT};
use crate::errors::Reason;
use crate::errors::Violation;

/// The syntax of limit keys, for error messages.
const KEY_RULE: &str = "1 to 128 visible ASCII characters other than *";
/// The syntax of the name patterns in limit rules, for error messages.
const NAME_PATTERN_RULE: &str = "a name made of A-Z a-z 0-9 . _ -, or a prefix followed by *";
const KEY_PATTERN_RULE: &str = "a key made of visible ASCII characters, or a prefix followed by *";

/// Validates a limit rule. `tenant` is the tenant of the call.
pub(crate) fn limit(limit: Option<v1::Limit>, tenant: &Name) -> Result<LimitRule, Violation> {
    let Some(limit) = limit else {
        return Err(field::required(
            "limit",
            "a rule with a level, patterns, and a rate or concurrency",
        ));
    };
    rule(&limit, tenant).map_err(|violation| violation.within("limit"))
}

fn rule(limit: &v1::Limit, tenant: &Name) -> Result<LimitRule, Violation> {
    let selector = selector(limit.level, &limit.tenants, &limit.names, tenant, limit.shared)?;
    let rate = limit.rate.as_ref().map(|rate| rate_limit("rate", rate)).transpose()?;
    let limits = rate.is_some() || limit.concurrency > 0;
    if limit.unlimited && limits {
        return Err(Violation::new(
            Reason::FieldsExclusive,
            "unlimited",
            "set together with rate or concurrency",
            "only one of them",
        ));
    }
    if !limit.unlimited && !limits {
        return Err(field::required("rate", "a rate, a concurrency, or unlimited"));
    }
    let rule = LimitRule {
        selector,
        rate,
        concurrency: limit.concurrency,
        note: field::text("note", &limit.note, NOTE_BYTES_MAX)?,
    };
    rule.check()?;
    Ok(rule)
}

/// Validates which limiters a limit rule applies to: its level, such as queue or kind, and its tenant and name
/// patterns.
pub(crate) fn selector(
    number: i32,
    tenants: &str,
    names: &str,
    tenant: &Name,
    shared: bool,
) -> Result<LimitSelector, Violation> {
    let level = level("level", number)?;
    let whole = |path: &str, value: &str| match value {
        "" | "*" => Ok(Name::from("*")),
        other => Err(Violation::new(
            Reason::OutOfRange,
            path,
            field::shown(other),
            format!("an empty value or * for a limit at the {} level", level.as_str()),
        )),
    };
    let tenants = match (level, tenants) {
        (LimitLevel::Cluster, given) => whole("tenants", given)?,
        (_, "") if shared => "*".into(),
        (_, "") => tenant.clone(),
        (_, given) => tenant_pattern("tenants", given)?,
    };
    let names = match level {
        LimitLevel::Cluster | LimitLevel::Tenant => whole("names", names)?,
        LimitLevel::Queue | LimitLevel::Kind => pattern("names", names, NAME_PATTERN_RULE, is_name)?,
        LimitLevel::Key => pattern("names", names, KEY_PATTERN_RULE, is_key)?,
    };
    Ok(LimitSelector {
        level,
        tenants,
        names,
        shared,
    })
}

/// Validates a tenant's name, or a prefix followed by `*`.
pub(crate) fn tenant_pattern(path: &str, given: &str) -> Result<Name, Violation> {
    pattern(path, given, NAME_PATTERN_RULE, is_name)
}

/// Validates the level at which a limit applies: cluster, tenant, queue, kind or limit key.
pub(crate) fn level(path: &str, number: i32) -> Result<LimitLevel, Violation> {
    match v1::LimitLevel::try_from(number) {
        Ok(v1::LimitLevel::Cluster) => Ok(LimitLevel::Cluster),
        Ok(v1::LimitLevel::Tenant) => Ok(LimitLevel::Tenant),
        Ok(v1::LimitLevel::Queue) => Ok(LimitLevel::Queue),
        Ok(v1::LimitLevel::Kind) => Ok(LimitLevel::Kind),
        Ok(v1::LimitLevel::Key) => Ok(LimitLevel::Key),
        Ok(v1::LimitLevel::Unspecified) | Err(_) => Err(Violation::new(
            Reason::EnumInvalid,
            path,
            number.to_string(),
            "1 (cluster) to 5 (key)",
        )),
    }
}

/// Validates the name of the queue, kind or limit key that a limit applies to. The name must be empty at the cluster
/// and tenant levels.
pub(crate) fn limiter_name(level: LimitLevel, path: &str, name: &str) -> Result<Name, Violation> {
    match level {
        LimitLevel::Cluster | LimitLevel::Tenant if name.is_empty() => Ok(Name::from("")),
        LimitLevel::Cluster | LimitLevel::Tenant => Err(Violation::new(
            Reason::OutOfRange,
            path,
            field::shown(name),
            format!("an empty value for a limit at the {} level", level.as_str()),
        )),
        LimitLevel::Queue | LimitLevel::Kind => field::name(path, name),
        LimitLevel::Key => limit_key(path, name),
    }
}

/// Validates a limit key.
pub(crate) fn limit_key(path: &str, key: &str) -> Result<Name, Violation> {
    if is_key(key) {
        return Ok(Name::from(key));
    }
    Err(Violation::new(Reason::NameInvalid, path, field::shown(key), KEY_RULE))
}

fn is_key(key: &str) -> bool {
    (1..=LIMIT_KEY_BYTES_MAX).contains(&key.len()) && key.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'*')
}

/// Validates a pattern in a limit rule: a name, or a prefix followed by `*`. A pattern that could never match a valid
/// name is rejected.
fn pattern(path: &str, given: &str, allowed: &str, is_name: fn(&str) -> bool) -> Result<Name, Violation> {
    let good = match given.strip_suffix('*') {
        Some(start) => start.is_empty() || is_name(start),
        None => is_name(given),
    };
    if good {
        return Ok(Name::from(given));
    }
    if given.is_empty() {
        return Err(field::required(path, allowed));
    }
    Err(Violation::new(Reason::NameInvalid, path, field::shown(given), allowed))
}

/// Validates the rate limit in the field `path`.
pub(crate) fn rate_limit(path: &str, limit: &v1::RateLimit) -> Result<RateLimit, Violation> {
    let (least, most) = RATE_PERIOD.into_inner();
    let period = field::span("period", limit.period.as_ref(), least, most, RATE_PERIOD_DEFAULT);
    let rate = period.and_then(|period| {
        let rate = RateLimit {
            count: limit.count,
            period,
            burst: field::or_default_if_zero(limit.burst, limit.count),
        };
        rate.check()?;
        Ok(rate)
    });
    rate.map_err(|violation| violation.within(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule_of(change: impl FnOnce(&mut v1::Limit)) -> Result<LimitRule, (String, Reason)> {
        let mut given = v1::Limit {
            level: v1::LimitLevel::Key.into(),
            names: "stripe:*".into(),
            concurrency: 5,
            ..Default::default()
        };
        change(&mut given);
        limit(Some(given), &"acme".into()).map_err(|violation| (violation.field, violation.reason))
    }

    fn assert_rejected(change: impl FnOnce(&mut v1::Limit), field: &str, reason: Reason) {
        assert_eq!(rule_of(change).expect_err("wrong"), (field.to_owned(), reason));
    }

    #[test]
    fn omitted_fields_get_defaults() {
        let rule = rule_of(|limit| {
            limit.rate = Some(v1::RateLimit {
                count: 50,
                ..Default::default()
            });
        })
        .expect("valid");
        assert_eq!(&*rule.selector.tenants, "acme");
        let rate = RateLimit {
            count: 50,
            period: 1_000,
            burst: 50,
        };
        assert_eq!(rule.rate, Some(rate));
        let whole = rule_of(|limit| {
            limit.level = v1::LimitLevel::Cluster.into();
            limit.names.clear();
        });
        let selector = whole.expect("valid").selector;
        assert_eq!((&*selector.tenants, &*selector.names), ("*", "*"));
        let exempt = rule_of(|limit| {
            limit.concurrency = 0;
            limit.unlimited = true;
        });
        assert_eq!(exempt.expect("valid").concurrency, 0);
    }

    #[test]
    fn invalid_rules_are_rejected() {
        assert_rejected(|limit| limit.level = 0, "limit.level", Reason::EnumInvalid);
        assert_rejected(|limit| limit.level = 6, "limit.level", Reason::EnumInvalid);
        assert_rejected(|limit| limit.names.clear(), "limit.names", Reason::FieldRequired);
        assert_rejected(|limit| limit.names = "a*b".into(), "limit.names", Reason::NameInvalid);
        assert_rejected(|limit| limit.names = "a b".into(), "limit.names", Reason::NameInvalid);
        assert_rejected(
            |limit| limit.names = "x".repeat(129),
            "limit.names",
            Reason::NameInvalid,
        );
        // A queue name cannot contain a colon, so the rule would never apply.
        assert_rejected(
            |limit| {
                limit.level = v1::LimitLevel::Queue.into();
                limit.names = "mail:*".into();
            },
            "limit.names",
            Reason::NameInvalid,
        );
        assert_rejected(
            |limit| limit.level = v1::LimitLevel::Tenant.into(),
            "limit.names",
            Reason::OutOfRange,
        );
        assert_rejected(
            |limit| {
                limit.level = v1::LimitLevel::Cluster.into();
                limit.names.clear();
                limit.tenants = "acme".into();
            },
            "limit.tenants",
            Reason::OutOfRange,
        );
        assert_rejected(
            |limit| limit.tenants = "*x".into(),
            "limit.tenants",
            Reason::NameInvalid,
        );
        assert_rejected(|limit| limit.concurrency = 0, "limit.rate", Reason::FieldRequired);
        assert_rejected(
            |limit| limit.concurrency = u32::MAX,
            "limit.concurrency",
            Reason::OutOfRange,
        );
        assert_rejected(
            |limit| limit.concurrency = 1_000_001,
            "limit.concurrency",
            Reason::OutOfRange,
        );
        let most = rule_of(|limit| limit.concurrency = 1_000_000);
        assert_eq!(most.expect("valid").concurrency, 1_000_000);
        assert_rejected(
            |limit| limit.unlimited = true,
            "limit.unlimited",
            Reason::FieldsExclusive,
        );
        assert_rejected(|limit| limit.note = "x".repeat(1_025), "limit.note", Reason::TooLong);
        let rate = |count, seconds, burst| {
            Some(v1::RateLimit {
                count,
                period: Some(prost_types::Duration { seconds, nanos: 0 }),
                burst,
            })
        };
        assert_rejected(
            |limit| limit.rate = rate(0, 1, 1),
            "limit.rate.count",
            Reason::OutOfRange,
        );
        assert_rejected(
            |limit| limit.rate = rate(1_000_000_001, 1, 1),
            "limit.rate.count",
            Reason::OutOfRange,
        );
        assert_rejected(
            |limit| limit.rate = rate(1, 0, 1),
            "limit.rate.period",
            Reason::OutOfRange,
        );
        assert_rejected(
            |limit| limit.rate = rate(1, -5, 1),
            "limit.rate.period",
            Reason::OutOfRange,
        );
        assert_rejected(
            |limit| limit.rate = rate(1, 32 * 86_400, 1),
            "limit.rate.period",
            Reason::OutOfRange,
        );
        assert_rejected(
            |limit| limit.rate = rate(1, 1, 1_000_000_001),
            "limit.rate.burst",
            Reason::OutOfRange,
        );
        assert!(limit(None, &"acme".into()).is_err());
    }

    #[test]
    fn limiter_names_are_validated_per_level() {
        let check = |level, name: &str, good: bool| {
            assert_eq!(limiter_name(level, "name", name).is_ok(), good, "{level:?} {name:?}");
        };
        check(LimitLevel::Cluster, "", true);
        check(LimitLevel::Tenant, "acme", false);
        check(LimitLevel::Queue, "mail", true);
        check(LimitLevel::Queue, "", false);
        check(LimitLevel::Key, "stripe:acct_7", true);
        check(LimitLevel::Key, "https://x/y?z=1", true);
        check(LimitLevel::Key, "stripe:*", false);
        check(LimitLevel::Key, "größe", false);
    }
}
