//! Formats rate and concurrency limits as text and JSON.

use std::fmt::Write as _;
use std::time::SystemTime;

use muster_client::{HeldOrder, Limit, LimitInfo, LimitLevel, LimitSelector, LimiterInfo, LimiterState, RateLimit};
use serde_json::{Value, json};

use crate::output::human;
use crate::output::json::{millis, rfc3339};

/// The maximum number of other limits with overlapping name patterns that `muster limit set` prints.
const RULES_SHOWN: usize = 5;
/// The maximum number of job ids to print when listing the jobs that hold or wait for a limit. The JSON output includes
/// all ids that the cluster returns.
const JOBS_SHOWN: usize = 5;

pub(crate) const RULES: [&str; 10] = [
    "LEVEL",
    "TENANTS",
    "NAMES",
    "RATE",
    "CONCURRENCY",
    "IN USE",
    "CLOSED",
    "RUNNING",
    "WAITING",
    "NOTE",
];

pub(crate) fn info_row(info: &LimitInfo) -> Vec<String> {
    let limit = &info.limit;
    vec![
        limit.selector.level.to_string(),
        limit.selector.tenants.clone(),
        limit.selector.names.clone(),
        limit.rate.map_or_else(|| "-".to_owned(), rate),
        concurrency(limit),
        human::count(info.names),
        human::count(info.closed),
        human::count(info.running),
        human::count(info.waiting),
        human::shorten(&limit.note, 40),
    ]
}

/// Like [`info_row`], for a shared limit.
pub(crate) fn shared_row(info: &LimitInfo) -> Vec<String> {
    let mut row = info_row(info);
    row[1].push_str(" (shared)");
    row
}

/// Marks the JSON object of a limit as that of a shared limit.
pub(crate) fn mark_shared(mut value: Value) -> Value {
    value["shared"] = true.into();
    value
}

fn concurrency(limit: &Limit) -> String {
    match (limit.concurrency, limit.rate) {
        (0, None) => "unlimited".to_owned(),
        (0, Some(_)) => "-".to_owned(),
        (most, _) => human::count(most.into()),
    }
}

/// Formats a rate limit, such as `100/s, burst 20`.
pub(crate) fn rate(limit: RateLimit) -> String {
    let burst = if limit.burst == 0 { limit.count } else { limit.burst };
    // Print `100/s` rather than `100/1s`, to match the command-line syntax.
    let period = human::duration(limit.period);
    let alone = period
        .strip_prefix('1')
        .filter(|unit| matches!(*unit, "s" | "m" | "h" | "d"));
    format!("{}/{}, burst {burst}", limit.count, alone.unwrap_or(&period))
}

/// Formats the scope of a limit (its level, name pattern and tenant pattern), such as `key stripe:* of acme`.
pub(crate) fn selector(selector: &LimitSelector) -> String {
    let mut text = selector.level.to_string();
    let own = matches!(selector.level, LimitLevel::Queue | LimitLevel::Kind | LimitLevel::Key);
    if own {
        let _ = write!(text, " {}", selector.names);
    }
    if selector.level != LimitLevel::Cluster && !selector.tenants.is_empty() {
        let of = if own { "of " } else { "" };
        let _ = write!(text, " {of}{}", selector.tenants);
    }
    text
}

/// Formats a limit on one line, such as `key stripe:* of acme: 100/s, burst 100, 5 at once`.
pub(crate) fn line(limit: &Limit) -> String {
    let mut parts = Vec::new();
    parts.extend(limit.rate.map(rate));
    if limit.concurrency > 0 {
        parts.push(format!("{} at once", limit.concurrency));
    }
    if parts.is_empty() {
        parts.push("unlimited".to_owned());
    }
    let note = if limit.note.is_empty() {
        String::new()
    } else {
        format!(" ({})", limit.note)
    };
    format!("{}: {}{note}", selector(&limit.selector), parts.join(", "))
}

/// Returns one line for each other rule that matches some of the same names as `limit`, stating which of the two
/// applies to those names. Of the rules that match a name, only the rule with the most specific tenant pattern applies,
/// and the most specific name pattern breaks ties.
pub(crate) fn overlaps<'a>(limit: &Limit, rules: impl Iterator<Item = &'a Limit>) -> Vec<String> {
    let own = &limit.selector;
    let rank = |selector: &LimitSelector| [&selector.tenants, &selector.names].map(|pattern| specificity(pattern));
    let (mut more_specific, mut less_specific) = (Vec::new(), Vec::new());
    for rule in rules.filter(|rule| rule.selector.level == own.level && rule.selector != *own) {
        let tenants = intersection(&own.tenants, &rule.selector.tenants);
        let Some((tenants, names)) = tenants.zip(intersection(&own.names, &rule.selector.names)) else {
            continue;
        };
        let both = selector(&LimitSelector {
            level: own.level,
            tenants: tenants.to_owned(),
            names: names.to_owned(),
        });
        if rank(&rule.selector) > rank(own) {
            more_specific.push(format!(
                "does not apply to {both}: rule {} is more specific",
                line(rule)
            ));
        } else {
            less_specific.push(format!(
                "applies to {both} in place of the less specific rule {}",
                line(rule)
            ));
        }
    }
    let mut lines = more_specific;
    lines.append(&mut less_specific);
    let more = lines.len().saturating_sub(RULES_SHOWN);
    if more > 0 {
        lines.truncate(RULES_SHOWN);
        lines.push(format!(
            "{} more rules match some of the same names; see muster limit list",
            human::count(more as u64)
        ));
    }
    lines
}

/// Returns a key that orders patterns by specificity: an exact name is more specific than a prefix, and a longer prefix
/// is more specific than a shorter one.
fn specificity(pattern: &str) -> (bool, usize) {
    (!pattern.ends_with('*'), pattern.len())
}

/// Returns the intersection of two name patterns, each an exact name or a prefix followed by `*`. It is always the
/// narrower of the two, or `None` if they do not overlap.
fn intersection<'p>(one: &'p str, other: &'p str) -> Option<&'p str> {
    let (narrow, wide) = if specificity(one) > specificity(other) {
        (one, other)
    } else {
        (other, one)
    };
    let matches = match wide.strip_suffix('*') {
        Some(start) => narrow.starts_with(start),
        None => narrow == wide,
    };
    matches.then_some(narrow)
}

/// Formats the output of `muster limit explain`: the limits that apply to `what`, whether its next job can start, and
/// its running and waiting jobs.
pub(crate) fn page(what: &str, limiter: &LimiterInfo, now: SystemTime) -> String {
    let mut page = String::new();
    let mut fact = |name: &str, value: String| {
        let _ = writeln!(page, "{}", crate::output::table::fact(name, value));
    };
    fact("limit of", what.to_owned());
    match limiter.rules.split_first() {
        None => fact("rule", "none: not limited".to_owned()),
        Some((applies, others)) => {
            fact("rule", line(applies));
            for other in others {
                fact("less specific", line(other));
            }
        }
    }
    let opens = human::relative(limiter.opens_at, now);
    let state = match limiter.state {
        LimiterState::Open => "open: the next job can start".to_owned(),
        LimiterState::Full if limiter.opens_at.is_some() => {
            format!("full: the next job starts when a running job finishes, probably {opens}")
        }
        LimiterState::Full => "full: the next job starts when a running job finishes".to_owned(),
        LimiterState::Shut => format!("shut: enough tokens for the next job will be available {opens}"),
        LimiterState::Throttled => {
            format!("throttled by a worker: reopens {opens}, or immediately with muster limit open")
        }
        LimiterState::Paused => "paused (muster queue resume, muster kind resume)".to_owned(),
        other => other.as_str().to_owned(),
    };
    fact("state", state);
    if let Some(tokens) = limiter.tokens {
        fact("tokens left", human::count(tokens.into()));
    }
    fact("running", number(limiter.running, &limiter.holders));
    fact("available", human::count(limiter.waiting));
    if !limiter.waiters.is_empty() {
        fact("waiting here", list(&limiter.waiters));
    }
    if !limiter.too_costly.is_empty() {
        let jobs = list(&limiter.too_costly);
        fact(
            "too costly",
            format!("{jobs}: their cost exceeds the burst, so they cannot start until the rule changes"),
        );
    }
    page.truncate(page.trim_end().len());
    page
}

fn number(count: u64, jobs: &[String]) -> String {
    if jobs.is_empty() {
        return human::count(count);
    }
    format!("{}: {}", human::count(count), list(jobs))
}

pub(crate) fn list(jobs: &[String]) -> String {
    let mut text = jobs.iter().take(JOBS_SHOWN).cloned().collect::<Vec<_>>().join(", ");
    if jobs.len() > JOBS_SHOWN {
        text.push_str(", …");
    }
    text
}

pub(crate) fn selector_json(selector: &LimitSelector) -> Value {
    json!({ "level": selector.level.as_str(), "tenants": selector.tenants, "names": selector.names })
}

pub(crate) fn json(limit: &Limit) -> Value {
    let rate = limit
        .rate
        .map(|rate| json!({ "count": rate.count, "period_ms": millis(rate.period), "burst": rate.burst }));
    json!({
        "level": limit.selector.level.as_str(),
        "tenants": limit.selector.tenants,
        "names": limit.selector.names,
        "rate": rate,
        "concurrency": limit.concurrency,
        "unlimited": limit.rate.is_none() && limit.concurrency == 0,
        "note": limit.note,
    })
}

pub(crate) fn info_json(info: &LimitInfo) -> Value {
    let mut value = json(&info.limit);
    if let Some(fields) = value.as_object_mut() {
        let sums = json!({
            "names": info.names,
            "closed": info.closed,
            "running": info.running,
            "waiting": info.waiting,
        });
        fields.insert("use".to_owned(), sums);
    }
    value
}

pub(crate) fn limiter_json(level: LimitLevel, name: &str, limiter: &LimiterInfo) -> Value {
    json!({
        "level": level.as_str(),
        "name": name,
        "rules": limiter.rules.iter().map(json).collect::<Vec<_>>(),
        "tokens": limiter.tokens,
        "running": limiter.running,
        "waiting": limiter.waiting,
        "state": limiter.state.as_str(),
        "opens_at": limiter.opens_at.and_then(rfc3339),
        "holders": limiter.holders,
        "waiters": limiter.waiters,
        "too_costly": limiter.too_costly,
    })
}

pub(crate) const HELD: [&str; 4] = ["ORDERING KEY", "HELD BY", "WAITING", "NEXT"];

pub(crate) fn held_row(order: &HeldOrder) -> Vec<String> {
    vec![
        order.ordering_key.clone(),
        order.held_by.clone(),
        human::count(order.waiting),
        order.next.clone().unwrap_or_else(|| "-".to_owned()),
    ]
}

pub(crate) fn held_json(order: &HeldOrder) -> Value {
    json!({
        "ordering_key": order.ordering_key,
        "held_by": order.held_by,
        "waiting": order.waiting,
        "next": order.next,
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn rule() -> Limit {
        Limit {
            note: "contract".into(),
            ..Limit::new(LimitSelector::new(LimitLevel::Key, "stripe:*").of_tenants("acme"))
                .rate(RateLimit::per_second(100))
                .concurrency(5)
        }
    }

    #[test]
    fn formats_rule_on_one_line() {
        assert_eq!(
            line(&rule()),
            "key stripe:* of acme: 100/s, burst 100, 5 at once (contract)"
        );
        let whole = Limit::new(LimitSelector::new(LimitLevel::Cluster, "*").of_tenants("*"));
        assert_eq!(line(&whole), "cluster: unlimited");
        let tenants = Limit::new(LimitSelector::new(LimitLevel::Tenant, "*").of_tenants("a*")).concurrency(2);
        assert_eq!(line(&tenants), "tenant a*: 2 at once");
    }

    #[test]
    fn new_rule_reports_overlapping_rules() {
        let rule = |tenants: &str, names: &str, jobs| {
            Limit::new(LimitSelector::new(LimitLevel::Key, names).of_tenants(tenants)).concurrency(jobs)
        };
        let existing = [
            rule("default", "*", 1),
            rule("*", "*", 2),
            rule("*", "stripe:acct_7", 3),
            rule("acme*", "s3:*", 4),
            rule("*", "stripe:*", 5),
        ];
        assert_eq!(
            overlaps(&rule("*", "stripe:*", 9), existing.iter()),
            [
                "does not apply to key stripe:* of default: rule key * of default: 1 at once is more specific",
                "does not apply to key stripe:acct_7 of *: rule key stripe:acct_7 of *: 3 at once is more specific",
                "applies to key stripe:* of * in place of the less specific rule key * of *: 2 at once",
            ]
        );
        assert_eq!(
            overlaps(&rule("acme", "s3:eu", 9), existing.iter()),
            [
                "applies to key s3:eu of acme in place of the less specific rule key * of *: 2 at once",
                "applies to key s3:eu of acme in place of the less specific rule key s3:* of acme*: 4 at once",
            ]
        );
        let mut other = rule("*", "*", 1);
        other.selector.level = LimitLevel::Kind;
        assert!(overlaps(&other, existing.iter()).is_empty());
        let many: Vec<_> = (0..7).map(|number| rule("*", &format!("a{number}"), 1)).collect();
        let lines = overlaps(&rule("*", "a*", 9), many.iter());
        assert_eq!((lines.len(), &lines[5][..6]), (6, "2 more"));
    }

    #[test]
    fn formats_limiter_page() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(100);
        let limiter = LimiterInfo {
            rules: vec![rule()],
            tokens: Some(0),
            running: 1_200,
            waiting: 3,
            state: LimiterState::Throttled,
            opens_at: Some(now + Duration::from_secs(30)),
            holders: vec!["a".into()],
            waiters: (0..7).map(|number| number.to_string()).collect(),
            too_costly: Vec::new(),
        };
        let expected = "\
limit of      key stripe:acct_7
rule          key stripe:* of acme: 100/s, burst 100, 5 at once (contract)
state         throttled by a worker: reopens in 30s, or immediately with muster limit open
tokens left   0
running       1,200: a
available     3
waiting here  0, 1, 2, 3, 4, …";
        assert_eq!(page("key stripe:acct_7", &limiter, now), expected);
        let info = LimitInfo {
            limit: rule(),
            names: 3,
            running: 2,
            waiting: 1,
            closed: 0,
        };
        assert_eq!(RULES.len(), info_row(&info).len());
        assert_eq!(info_json(&info)["use"]["names"], 3);
    }
}
