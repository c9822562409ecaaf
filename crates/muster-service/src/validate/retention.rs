//! Validates retention rules.

use muster_core::Keep;
use muster_core::ranges::{RETENTION, RETENTION_RULES_MAX};
use muster_proto::v1;

use crate::errors::Violation;
use crate::validate;

/// Converts the rules for how long finished jobs are retained. The caller must still check the rules as a whole. `path`
/// is the field prefix of the enclosing message.
pub(crate) fn retention_rules(path: &str, retention: &v1::Retention) -> Result<Vec<Keep>, Violation> {
    validate::count(
        &format!("{path}retention.rules"),
        retention.rules.len(),
        RETENTION_RULES_MAX,
    )?;
    let rules = retention.rules.iter().enumerate();
    let converted = rules.map(|(position, rule)| {
        retention_rule(rule).map_err(|violation| violation.within(&format!("{path}retention.rules[{position}]")))
    });
    converted.collect()
}

fn retention_rule(rule: &v1::RetentionRule) -> Result<Keep, Violation> {
    let state = match rule.state {
        0 => None,
        state => validate::states(&[state])
            .map_err(|violation| Violation {
                field: "state".to_owned(),
                ..violation
            })?
            .pop(),
    };
    let name = |field, given: &str| match given {
        "" => Ok("".into()),
        given => validate::name(field, given),
    };
    Ok(Keep {
        queue: name("queue", &rule.queue)?,
        kind: name("kind", &rule.kind)?,
        state,
        time: validate::span("time", rule.time.as_ref(), *RETENTION.start(), *RETENTION.end(), 0)?,
    })
}
