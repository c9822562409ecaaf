//! `muster queue set` and `muster kind set`: change the default job options of a queue or kind.

use muster_client::{LimitLevel, LimitSelector};
use serde_json::json;

use crate::commands::{Run, names};
use crate::failure::Failure;
use crate::input::defaults::{self, DefaultsArgs};

pub(super) async fn set(
    run: &Run,
    level: LimitLevel,
    name: &str,
    args: DefaultsArgs,
    tenants: Option<&str>,
) -> Result<(), Failure> {
    let (set, clear) = args.split();
    let changed = match tenants {
        None => run.client.change_defaults(level, name, &set, &clear).await,
        Some(tenants) => {
            let target = LimitSelector::new(level, name).of_tenants(tenants);
            run.client.change_defaults_by_pattern(&target, &set, &clear).await
        }
    };
    let all = changed.map_err(|error| Failure::idempotent(format!("set the defaults of {level} {name:?}"), error))?;
    let mut value = json!({ "name": name, "defaults": defaults::full_json(&all) });
    if let Some(tenants) = tenants {
        value["tenants"] = tenants.into();
        let what = format!("{level} {name} in all tenants that match {tenants}");
        run.output.text(value, &defaults::summary(&what, &all));
    } else {
        run.output
            .text(value, &defaults::summary(&format!("{level} {name}"), &all));
        names::warn_if_unused(run, level, name).await;
    }
    Ok(())
}
