//! Applies changes to limit rules and to keys that workers reported as throttled.

use super::out_of_range;
use crate::core::Core;
use crate::dispatch::GateKey;
use crate::level::Feature;
use crate::protocol::hash::{Effect, digest};
use crate::protocol::ids::Name;
use crate::protocol::reply::{Refusal, Reply};
use crate::tenants::limit::{LIMIT_RULES_MAX, LimitLevel, LimitRule, LimitSelector};

impl Core {
    pub(super) fn set_limit(&mut self, rule: LimitRule) -> Result<Reply, Refusal> {
        if rule.selector.shared {
            self.needs(Feature::SharedLimits)?;
        }
        rule.check()?;
        let tenants = &rule.selector.tenants;
        if !tenants.ends_with('*') {
            self.tenant_number(tenants)?;
        }
        if self.dispatch.rule_set().get(&rule.selector).is_none() && self.dispatch.rule_set().len() >= LIMIT_RULES_MAX {
            return Err(out_of_range(
                "limits",
                self.dispatch.rule_set().len() + 1,
                &format!("at most {LIMIT_RULES_MAX} rules in the cluster"),
            ));
        }
        self.effects
            .note(Effect::LimitSet, digest(&rule.selector), digest(&rule));
        self.dirty.limits.mark(rule.selector.clone(), true);
        self.add_rule(rule);
        Ok(Reply::Done)
    }

    pub(crate) fn delete_limit(&mut self, selector: LimitSelector) -> Reply {
        if self.remove_rule(&selector) {
            self.effects.note(Effect::LimitDeleted, digest(&selector), 0);
            self.dirty.limits.mark(selector, false);
        }
        Reply::Done
    }

    pub(super) fn open_key(&mut self, tenant: Name, name: Name, shared: bool) -> Result<Reply, Refusal> {
        let tenant = self.tenant_number(&tenant)?;
        let rules = self.dispatch.rule_set().all_shared_of(LimitLevel::Key, &name);
        let limiter = |rule: &LimitRule| GateKey::shared(LimitLevel::Key, rule.selector.tenants.clone(), name.clone());
        let mut keys: Vec<GateKey> = rules.filter(|_| shared).map(limiter).collect();
        keys.push(GateKey::own(LimitLevel::Key, tenant, name));
        for key in &keys {
            self.open_key_gate(key);
        }
        Ok(Reply::Done)
    }
}
