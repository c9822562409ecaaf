//! Pauses and default job options for all tenants that match a pattern. They require a cluster of release 0.5 or later.

use std::time::SystemTime;

use muster_proto::v1;
use muster_proto::v1::tenant_pattern_service_client::TenantPatternServiceClient;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::Result;
use crate::jobs::views::time;
use crate::limits::{LimitLevel, LimitSelector};
use crate::queues::defaults::{JobOption, names};
use crate::queues::extended_defaults::ExtendedDefaults;

/// The settings of one queue or kind in all tenants that match a pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PatternSettings {
    /// The queue or kind, and the tenant pattern.
    pub target: LimitSelector,
    /// Time of the pause. `None` if the pattern has no pause.
    pub paused_at: Option<SystemTime>,
    /// The caller who requested the pause.
    pub paused_by: String,
    /// The reason for the pause.
    pub note: String,
    /// The default job options.
    pub defaults: ExtendedDefaults,
}

fn target_to_proto(target: &LimitSelector) -> v1::PatternTarget {
    v1::PatternTarget {
        level: target.level.to_proto(),
        name: target.names.clone(),
        tenants: target.tenants.clone(),
    }
}

impl Client {
    /// Pauses a queue or kind in all current and future tenants that match a pattern, and returns how many match now.
    /// `target` has the exact name of the queue or kind, and a tenant pattern that ends with `*`.
    pub async fn pause_by_pattern(&self, target: &LimitSelector, note: &str) -> Result<u64> {
        let message = v1::PauseByPatternRequest {
            target: Some(target_to_proto(target)),
            note: note.to_owned(),
        };
        let response = self.change(rpc!(TenantPatternServiceClient::pause_by_pattern), message);
        Ok(response.await?.tenant_count)
    }

    /// Ends the pause of exactly this pattern, and returns how many tenants match it. Their own pauses remain.
    pub async fn resume_by_pattern(&self, target: &LimitSelector) -> Result<u64> {
        let message = v1::ResumeByPatternRequest {
            target: Some(target_to_proto(target)),
        };
        let response = self.change(rpc!(TenantPatternServiceClient::resume_by_pattern), message);
        Ok(response.await?.tenant_count)
    }

    /// Like [`Self::change_defaults`], but for all current and future tenants that match a pattern. A tenant's own
    /// defaults take precedence.
    pub async fn change_defaults_by_pattern(
        &self,
        target: &LimitSelector,
        set: &ExtendedDefaults,
        clear: &[JobOption],
    ) -> Result<ExtendedDefaults> {
        let message = v1::SetDefaultsByPatternRequest {
            target: Some(target_to_proto(target)),
            set: Some(set.to_proto()?),
            clear: names(clear),
        };
        let response = self.change(rpc!(TenantPatternServiceClient::set_defaults_by_pattern), message);
        Ok(ExtendedDefaults::from_proto(response.await?.defaults))
    }

    /// Lists the settings of all patterns. A caller that may not read all tenants receives only the settings that apply to the
    /// client's tenant.
    pub async fn pattern_settings(&self) -> Result<Vec<PatternSettings>> {
        let request = v1::ListPatternSettingsRequest {};
        let response = self.query(rpc!(TenantPatternServiceClient::list_pattern_settings), request);
        let convert = |settings: v1::PatternSettings| {
            let target = settings.target.unwrap_or_default();
            PatternSettings {
                target: LimitSelector::new(LimitLevel::from_proto(target.level()), target.name)
                    .of_tenants(target.tenants),
                paused_at: time(settings.paused_at),
                paused_by: settings.paused_by,
                note: settings.note,
                defaults: ExtendedDefaults::from_proto(settings.defaults),
            }
        };
        Ok(response.await?.settings.into_iter().map(convert).collect())
    }
}
