//! Manages the rules that create jobs from events.

use muster_core::{EventCommand, EventRule, EventRuleRow};
use muster_proto::v1;

use crate::api::Api;
use crate::bounds::{PAGE_SIZE_DEFAULT, PAGE_SIZE_MAX};
use crate::caller::Caller;
use crate::convert::options;
use crate::convert::{self, TimeOfDay};
use crate::errors::{Error, Violation};
use crate::validate::filter::optional_name;
use crate::validate::{self, Context};

impl Api {
    pub(crate) async fn set_event_rule(
        &self,
        caller: Caller,
        request: v1::SetEventRuleRequest,
    ) -> Result<v1::SetEventRuleResponse, Error> {
        let owner = self.tenant(&caller.tenant, caller.deadline).await?;
        let rule = validate_rule(
            request.rule.unwrap_or_default(),
            &mut self.validation_context(&owner, &caller.access),
        );
        let rule = rule.map_err(|violation| violation.within("rule"))?;
        self.propose_admin(EventCommand::SetRule(rule).into(), caller).await?;
        Ok(v1::SetEventRuleResponse {})
    }

    pub(crate) async fn delete_event_rule(
        &self,
        caller: Caller,
        request: v1::DeleteEventRuleRequest,
    ) -> Result<v1::DeleteEventRuleResponse, Error> {
        let (tenant, name) = (caller.tenant.clone(), validate::name("name", &request.name)?);
        self.propose_admin(EventCommand::DeleteRule { tenant, name }.into(), caller)
            .await?;
        Ok(v1::DeleteEventRuleResponse {})
    }

    pub(crate) async fn list_event_rules(
        &self,
        caller: Caller,
        request: v1::ListEventRulesRequest,
    ) -> Result<v1::ListEventRulesResponse, Error> {
        let size = validate::number("page_size", request.page_size, 1, PAGE_SIZE_MAX, PAGE_SIZE_DEFAULT)? as usize;
        let after = optional_name("after", &request.after)?.unwrap_or_default();
        self.linearize(caller.deadline).await?;
        let (tenant, time) = (self.tenant_of_read(&caller.tenant)?, self.time_of_day());
        let rows: Vec<_> = self
            .raft()
            .read(|core| core.event_rules(tenant, after).take(size + 1).cloned().collect());
        Ok(v1::ListEventRulesResponse {
            rules: rows.iter().take(size).map(|row| rule_to_proto(row, time)).collect(),
            more: rows.len() > size,
        })
    }
}

fn validate_rule(rule: v1::EventRule, context: &mut Context) -> Result<EventRule, Violation> {
    let rule = EventRule {
        name: validate::name("name", &rule.name)?,
        event: validate::name("event", &rule.event)?,
        filter: validate::labels("filter", rule.filter)?,
        job: validate::template(rule.job.unwrap_or_default(), context).map_err(|violation| violation.within("job"))?,
    };
    validate::absent(
        &[("job.payload", !rule.job.payload.data.is_empty())],
        "no value, because the job inherits it from the event",
    )?;
    Ok(rule)
}

fn rule_to_proto(row: &EventRuleRow, time: TimeOfDay) -> v1::EventRule {
    v1::EventRule {
        name: row.rule.name.to_string(),
        event: row.rule.event.to_string(),
        filter: convert::pairs(&row.rule.filter),
        job: Some(options::spec(&row.rule.job, false)),
        matched: row.matched,
        matched_at: time.of(row.matched_at),
    }
}
