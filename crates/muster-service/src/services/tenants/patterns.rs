//! `TenantPatternService`, and the selection of tenants by pattern for other calls.

use muster_core::{
    Feature, LimitLevel, Name, PatternChange, PatternCommand, PatternRow, Refusal, Reply, Right, TenantId,
    no_matching_tenant,
};
use muster_proto::v1;

use crate::api::{Api, unexpected};
use crate::bounds::NOTE_BYTES_MAX;
use crate::caller::Caller;
use crate::caller::audit_context::AuditContext;
use crate::convert::{self, TimeOfDay, options};
use crate::errors::{Error, Reason, Violation};
use crate::validate;

impl Api {
    /// Returns the tenants that match a pattern, ignoring those in which the caller has no role. Fails if there are
    /// none, or if a change would need `right` in one where the caller lacks it. Errors name the pattern as `field`. The
    /// caller decides how fresh this node's state must be.
    pub(crate) async fn select_tenants(
        &self,
        caller: &Caller,
        field: &'static str,
        pattern: &str,
        right: Right,
    ) -> Result<Vec<TenantId>, Error> {
        let pattern = validate::tenant_pattern(field, pattern)?;
        self.require_feature(Feature::TenantPatterns, field, caller.deadline)
            .await?;
        let mut tenants = self.raft().read(|core| core.tenants_matching(&pattern));
        tenants.retain(|tenant| match right {
            Right::Read => caller.access.may(right, *tenant),
            _ => caller.access.has_role(*tenant),
        });
        if let Some(tenant) = tenants.iter().find(|tenant| !caller.access.may(right, **tenant)) {
            caller.access.check(right, &self.tenant_name(*tenant).into())?;
        }
        if tenants.is_empty() {
            return Err(no_matching_tenant(&pattern).into());
        }
        Ok(tenants)
    }

    pub(crate) async fn pause_by_pattern(
        &self,
        caller: Caller,
        request: v1::PauseByPatternRequest,
    ) -> Result<v1::PauseByPatternResponse, Error> {
        let note = validate::text("note", &request.note, NOTE_BYTES_MAX)?;
        let command = command(&caller, request.target, PatternChange::Pause(note))?;
        let (_, tenant_count) = self.change_pattern(&caller, command).await?;
        Ok(v1::PauseByPatternResponse { tenant_count })
    }

    pub(crate) async fn resume_by_pattern(
        &self,
        caller: Caller,
        request: v1::ResumeByPatternRequest,
    ) -> Result<v1::ResumeByPatternResponse, Error> {
        let command = command(&caller, request.target, PatternChange::Resume)?;
        self.require_feature(Feature::TenantPatterns, "tenants", caller.deadline)
            .await?;
        self.linearize(caller.deadline).await?;
        let target = (command.level, &command.name, &command.tenants);
        let is_its_pause = |row: &PatternRow| (row.level, &row.name, &row.tenants) == target && row.pause.is_some();
        // A retry finds no pause, but must succeed like the original request.
        let is_paused = self
            .raft()
            .read(|core| core.pattern_settings(None).any(is_its_pause) || core.has_applied_request(caller.request));
        if !is_paused {
            let what = format!(
                "a pause of {} {:?} for the tenant pattern",
                command.level.as_str(),
                command.name
            );
            let (what, name) = (what.into(), command.tenants);
            return Err(Refusal::NotFound { what, name }.into());
        }
        let (_, tenant_count) = self.change_pattern(&caller, command).await?;
        Ok(v1::ResumeByPatternResponse { tenant_count })
    }

    pub(crate) async fn set_defaults_by_pattern(
        &self,
        caller: Caller,
        request: v1::SetDefaultsByPatternRequest,
    ) -> Result<v1::SetDefaultsByPatternResponse, Error> {
        let set = validate::defaults(request.set.unwrap_or_default()).map_err(|violation| violation.within("set"))?;
        let change = PatternChange::Defaults {
            clear: validate::option_names("clear", &request.clear)?,
            set: Box::new(set),
        };
        let command = command(&caller, request.target, change)?;
        let (defaults, tenant_count) = self.change_pattern(&caller, command).await?;
        Ok(v1::SetDefaultsByPatternResponse { defaults, tenant_count })
    }

    /// Returns the pattern's defaults after the change, and the number of matching tenants.
    async fn change_pattern(
        &self,
        caller: &Caller,
        command: PatternCommand,
    ) -> Result<(Option<v1::JobDefaults>, u64), Error> {
        let pattern = command.tenants.clone();
        match self
            .propose_once(caller.request, command.into(), caller.deadline)
            .await?
        {
            Reply::DefaultsSet(defaults) => {
                let tenants = self.raft().read(|core| core.tenants_matching(&pattern));
                Ok((options::defaults(&defaults), tenants.len() as u64))
            }
            other => Err(unexpected(&other)),
        }
    }

    pub(crate) async fn list_pattern_settings(
        &self,
        caller: Caller,
        _: v1::ListPatternSettingsRequest,
    ) -> Result<v1::ListPatternSettingsResponse, Error> {
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_or_all(&caller, caller.access.check_all(Right::Read).is_ok())?;
        let rows: Vec<PatternRow> = self
            .raft()
            .read(|core| core.pattern_settings(tenant).cloned().collect());
        let time = self.time_of_day();
        Ok(v1::ListPatternSettingsResponse {
            settings: rows.iter().map(|row| settings_to_proto(row, time)).collect(),
        })
    }
}

/// Validates the target of a change, and checks that the caller may change it in all tenants.
fn command(caller: &Caller, target: Option<v1::PatternTarget>, change: PatternChange) -> Result<PatternCommand, Error> {
    caller.access.check_all(Right::Operate)?;
    AuditContext::set_target(None, None);
    let target = target.ok_or_else(|| validate::required("target", "a level, a name and a tenant pattern"))?;
    let level = match target.level() {
        v1::LimitLevel::Queue => LimitLevel::Queue,
        v1::LimitLevel::Kind => LimitLevel::Kind,
        _ => {
            let (given, allowed) = (target.level.to_string(), "3 (queue) or 4 (kind)");
            return Err(Violation::new(Reason::EnumInvalid, "target.level", given, allowed).into());
        }
    };
    let tenants: Name = validate::tenant_pattern("target.tenants", &target.tenants)?;
    if !tenants.ends_with('*') {
        let allowed = "a prefix followed by *; for one tenant, make the change in that tenant";
        return Err(Violation::new(Reason::OutOfRange, "target.tenants", validate::shown(&tenants), allowed).into());
    }
    Ok(PatternCommand {
        level,
        name: validate::name("target.name", &target.name)?,
        tenants,
        change,
    })
}

fn settings_to_proto(row: &PatternRow, time: TimeOfDay) -> v1::PatternSettings {
    let pause = row.pause.as_ref();
    v1::PatternSettings {
        target: Some(v1::PatternTarget {
            level: convert::level(row.level),
            name: row.name.to_string(),
            tenants: row.tenants.to_string(),
        }),
        paused_at: pause.and_then(|pause| time.of(pause.at)),
        paused_by: pause.map_or_default(|pause| pause.by.to_string()),
        note: pause.map_or_default(|pause| pause.note.to_string()),
        defaults: options::defaults(&row.defaults),
    }
}
