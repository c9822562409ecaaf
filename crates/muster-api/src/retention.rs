//! How long ended jobs are kept.

use muster_core::ranges::{KEEP_RULES_MAX, KEPT};
use muster_core::{HistoryCommand, Keep, SetHistory};
use muster_proto::v1;

use crate::api::{Api, Caller};
use crate::convert::{self, TimeOfDay};
use crate::errors::{Error, Violation};
use crate::validate;

impl Api {
    pub(crate) async fn get_history(
        &self,
        caller: Caller,
        _: v1::GetHistoryRequest,
    ) -> Result<v1::GetHistoryResponse, Error> {
        self.linearize(caller.deadline).await?;
        Ok(v1::GetHistoryResponse {
            history: Some(self.history_settings()),
        })
    }

    pub(crate) async fn set_history(
        &self,
        caller: Caller,
        request: v1::SetHistoryRequest,
    ) -> Result<v1::SetHistoryResponse, Error> {
        let deadline = caller.deadline;
        let set = SetHistory {
            retention: request.retention.as_ref().map(|rules| keeps("", rules)).transpose()?,
            disk_percent: request.disk_percent,
            bytes_max: request.bytes_max,
        };
        set.check().map_err(Violation::from)?;
        self.await_second_release(caller.deadline).await;
        self.done(HistoryCommand::Set(set).into(), caller).await?;
        // It is set, whatever becomes of the look at it.
        let seen = self.linearize(deadline).await;
        seen.map_err(|error| Error::Unknown(format!("reading it back: {error}")))?;
        Ok(v1::SetHistoryResponse {
            history: Some(self.history_settings()),
        })
    }

    fn history_settings(&self) -> v1::History {
        let (row, offset) = self.raft().read(|core| (core.history().clone(), core.clock_offset()));
        v1::History {
            retention: retention(&row.retention),
            disk_percent: row.disk_percent,
            bytes_max: row.bytes_max,
            stopped_at: TimeOfDay(offset).of(row.stopped_at),
            bytes: self.history().history_bytes(),
        }
    }
}

/// Rules of retention, which are still to be checked. `path`: of the message that has them.
pub(crate) fn keeps(path: &str, retention: &v1::Retention) -> Result<Vec<Keep>, Violation> {
    validate::count(&format!("{path}retention.rules"), retention.rules.len(), KEEP_RULES_MAX)?;
    let rules = retention.rules.iter().enumerate();
    let keeps = rules.map(|(position, rule)| {
        keep(rule).map_err(|violation| violation.within(&format!("{path}retention.rules[{position}]")))
    });
    keeps.collect()
}

fn keep(rule: &v1::RetentionRule) -> Result<Keep, Violation> {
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
        time: validate::span("time", rule.time.as_ref(), *KEPT.start(), *KEPT.end(), 0)?,
    })
}

/// The same, as it is shown; absent if there are none.
pub(crate) fn retention(keeps: &[Keep]) -> Option<v1::Retention> {
    let rule = |keep: &Keep| v1::RetentionRule {
        queue: keep.queue.to_string(),
        kind: keep.kind.to_string(),
        state: keep.state.map_or(0, convert::state),
        time: (keep.time != 0).then(|| convert::millis(keep.time)),
    };
    (!keeps.is_empty()).then(|| v1::Retention {
        rules: keeps.iter().map(rule).collect(),
    })
}

#[cfg(test)]
mod tests {
    use muster_core::JobState;

    use super::*;
    use crate::reason::Reason;

    fn rule(kind: &str, state: v1::JobState, seconds: i64) -> v1::RetentionRule {
        v1::RetentionRule {
            queue: "outbox".to_owned(),
            kind: kind.to_owned(),
            state: state.into(),
            time: (seconds != 0).then_some(prost_types::Duration { seconds, nanos: 0 }),
        }
    }

    #[test]
    fn rules_come_back_as_they_were_given() {
        let given = v1::Retention {
            rules: vec![
                rule("", v1::JobState::Unspecified, 60),
                rule("mail", v1::JobState::Dead, 0),
            ],
        };
        let keeps = keeps("", &given).expect("valid");
        assert_eq!(keeps[1].state, Some(JobState::Dead));
        assert_eq!(retention(&keeps), Some(given));
        assert_eq!(retention(&[]), None);
    }

    #[test]
    fn each_mistake_is_named() {
        let dead = v1::JobState::Dead;
        for (rules, field, reason) in [
            (
                vec![rule("a b", dead, 60)],
                "retention.rules[0].kind",
                Reason::NameInvalid,
            ),
            (
                vec![rule("", dead, 3_651 * 86_400)],
                "retention.rules[0].time",
                Reason::OutOfRange,
            ),
            (vec![rule("", dead, 60); 65], "retention.rules", Reason::TooMany),
        ] {
            let refused = keeps("", &v1::Retention { rules }).expect_err(field);
            assert_eq!((refused.field.as_str(), refused.reason), (field, reason));
        }
    }
}
