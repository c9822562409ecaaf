//! Reads and sets the retention of finished jobs.

use muster_core::{HistoryCommand, SetHistory};
use muster_proto::v1;

use crate::api::Api;
use crate::caller::Caller;
use crate::convert::TimeOfDay;
use crate::convert::retention;
use crate::errors::{Error, Violation};
use crate::validate::retention::retention_rules;

impl Api {
    pub(crate) async fn get_history(
        &self,
        caller: Caller,
        _: v1::GetHistoryRequest,
    ) -> Result<v1::GetHistoryResponse, Error> {
        self.linearize(caller.deadline).await?;
        let mut history = self.history_settings();
        if caller.access.check_all(muster_core::Right::ReadCluster).is_err() {
            // The size is a total over all tenants.
            history.bytes = 0;
        }
        Ok(v1::GetHistoryResponse { history: Some(history) })
    }

    pub(crate) async fn set_history(
        &self,
        caller: Caller,
        request: v1::SetHistoryRequest,
    ) -> Result<v1::SetHistoryResponse, Error> {
        let deadline = caller.deadline;
        let set = SetHistory {
            retention: request
                .retention
                .as_ref()
                .map(|rules| retention_rules("", rules))
                .transpose()?,
            disk_percent: request.disk_percent,
            bytes_max: request.bytes_max,
        };
        set.check().map_err(Violation::from)?;
        self.propose_admin(HistoryCommand::Set(set).into(), caller).await?;
        // The change has been applied, so a failure to read it back must not be reported as "not done".
        let seen = self.linearize(deadline).await;
        seen.map_err(|error| Error::Unknown(format!("reading the stored value: {error}")))?;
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

#[cfg(test)]
mod tests {
    use muster_core::JobState;

    use super::*;
    use crate::errors::Reason;

    fn rule(kind: &str, state: v1::JobState, seconds: i64) -> v1::RetentionRule {
        v1::RetentionRule {
            queue: "outbox".to_owned(),
            kind: kind.to_owned(),
            state: state.into(),
            time: (seconds != 0).then_some(prost_types::Duration { seconds, nanos: 0 }),
        }
    }

    #[test]
    fn retention_rules_round_trip() {
        let given = v1::Retention {
            rules: vec![
                rule("", v1::JobState::Unspecified, 60),
                rule("mail", v1::JobState::Dead, 0),
            ],
        };
        let keeps = retention_rules("", &given).expect("valid");
        assert_eq!(keeps[1].state, Some(JobState::Dead));
        assert_eq!(retention(&keeps), Some(given));
        assert_eq!(retention(&[]), None);
    }

    #[test]
    fn invalid_rules_name_the_field() {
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
            let refused = retention_rules("", &v1::Retention { rules }).expect_err(field);
            assert_eq!((refused.field.as_str(), refused.reason), (field, reason));
        }
    }
}
