//! Pauses, resumes and lists the queues and kinds of all tenants that match a pattern.

use std::time::SystemTime;

use muster_client::{Code, LimitLevel, LimitSelector, PatternSettings};
use serde_json::{Value, json};

use crate::commands::{Run, across};
use crate::failure::Failure;
use crate::input::global::Format;
use crate::input::{defaults, tenant_pattern};
use crate::output::{human, json};

const HEADINGS: [&str; 6] = ["LEVEL", "NAME", "TENANTS", "PAUSED", "NOTE", "DEFAULTS"];

pub(super) async fn pause(run: &Run, level: LimitLevel, name: &str, tenants: &str, note: &str) -> Result<(), Failure> {
    let target = LimitSelector::new(level, name).of_tenants(tenants);
    let paused = run.client.pause_by_pattern(&target, note).await;
    let count = paused.map_err(|error| Failure::idempotent(format!("pause {level} {name:?}"), error))?;
    run.output.text(
        json!({ "name": name, "paused": true, "note": note, "tenants": tenants, "tenant_count": count }),
        &format!(
            "{level} {name} paused{}, and in new tenants that match {tenants}",
            across::in_tenants(count)
        ),
    );
    Ok(())
}

pub(super) async fn resume(run: &Run, level: LimitLevel, name: &str, tenants: &str) -> Result<(), Failure> {
    let target = LimitSelector::new(level, name).of_tenants(tenants);
    let count = run.client.resume_by_pattern(&target).await.map_err(|error| {
        let is_absent = error.code() == Some(Code::NotFound);
        let failure = Failure::new(format!("resume {level} {name:?}"), error);
        if is_absent {
            return failure.with_hint("`muster tenant patterns` lists the pauses by pattern");
        }
        failure
    })?;
    run.output.text(
        json!({ "name": name, "paused": false, "tenants": tenants, "tenant_count": count }),
        &format!(
            "{level} {name} resumed{}; their own pauses remain",
            across::in_tenants(count)
        ),
    );
    Ok(())
}

/// Returns the settings by pattern that apply to a queue or kind in the command's tenant. Errors are ignored, because
/// release 0.4 does not have the call.
async fn applying_to(run: &Run, level: LimitLevel, name: &str) -> Vec<PatternSettings> {
    let mut all = run.client.pattern_settings().await.unwrap_or_default();
    all.retain(|settings| settings.target.level == level && settings.target.names == name);
    if !all.is_empty() {
        let tenant = run.client.chosen_tenant().await.unwrap_or_default();
        all.retain(|settings| tenant_pattern::matches(&settings.target.tenants, &tenant));
    }
    all
}

/// Reports that a tenant has lifted its own pause of a queue or kind, and whether a pattern still pauses it.
pub(super) async fn report_resumed(run: &Run, level: LimitLevel, name: &str) {
    let settings = applying_to(run, level, name).await;
    let pause = settings.iter().find(|settings| settings.paused_at.is_some());
    let text = match pause.map(|pause| &pause.target.tenants) {
        None => format!("{level} {name} resumed"),
        Some(tenants) => format!(
            "{level} {name} is still paused in all tenants that match {tenants}; to end that pause, add --tenants '{tenants}'"
        ),
    };
    run.output
        .text(json!({ "name": name, "paused": pause.is_some() }), &text);
}

/// Prints the defaults by pattern that apply to a queue or kind in addition to the tenant's own.
pub(super) async fn remark_defaults(run: &Run, level: LimitLevel, name: &str) {
    if run.output.format == Format::Json {
        return;
    }
    for settings in applying_to(run, level, name).await {
        let (tenants, text) = (&settings.target.tenants, defaults::full_text(&settings.defaults));
        if !text.is_empty() {
            run.output
                .remark(&format!("defaults of all tenants that match {tenants}: {text}"));
        }
    }
}

pub(super) async fn list(run: &Run) -> Result<(), Failure> {
    let all = run.client.pattern_settings().await;
    let all = all.map_err(|error| Failure::new("list the settings by tenant pattern", error))?;
    let value = |settings: &PatternSettings| {
        json!({
            "level": settings.target.level.as_str(),
            "name": settings.target.names,
            "tenants": settings.target.tenants,
            "paused": settings.paused_at.is_some(),
            "paused_at": settings.paused_at.and_then(json::rfc3339),
            "paused_by": Some(&settings.paused_by).filter(|by| !by.is_empty()),
            "note": settings.note,
            "defaults": defaults::full_json(&settings.defaults),
        })
    };
    let row = |settings: &PatternSettings| {
        let target = &settings.target;
        let paused = |at| {
            format!(
                "{} by {}",
                human::relative(Some(at), SystemTime::now()),
                settings.paused_by
            )
        };
        vec![
            target.level.to_string(),
            target.names.clone(),
            target.tenants.clone(),
            settings.paused_at.map_or_else(|| "-".to_owned(), paused),
            human::shorten(&settings.note, 40),
            defaults::full_text(&settings.defaults),
        ]
    };
    run.output.rows(
        all.iter().map(value).collect::<Value>(),
        &HEADINGS,
        all.iter().map(row).collect(),
    );
    Ok(())
}
