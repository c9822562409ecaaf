//! Queries about kinds and unroutable jobs.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use crate::collections::refs::{LaneRef, Position, TenantRef};
use crate::core::Core;
use crate::dispatch::{Class, GateKey};
use crate::protocol::ids::{Name, TenantId};
use crate::protocol::query::{KindView, UnroutableKey, UnroutableView};
use crate::tenants::limit::LimitLevel;

impl Core {
    /// Returns up to `limit` of a tenant's job kinds in order of name, starting after `after`. A kind is listed if it
    /// is paused, or has default job options, live jobs or a known mean run time.
    pub fn kinds(&self, tenant: TenantId, after: &str, limit: usize) -> Vec<KindView> {
        let Some(state) = self.tenant_by_id(tenant) else {
            return Vec::new();
        };
        let from = (Excluded(after), Unbounded);
        let known = state
            .kinds
            .numbers()
            .range::<str, _>(from)
            .map(|(name, _)| name)
            .take(limit);
        let paused = state.paused_kinds.range::<str, _>(from).take(limit);
        let with_defaults = self.names_with_defaults(tenant, LimitLevel::Kind, after).take(limit);
        let names: BTreeSet<&Name> = known.chain(paused).chain(with_defaults).collect();
        let number = TenantRef::of(tenant);
        names
            .into_iter()
            .take(limit)
            .map(|name| self.kind(number, name))
            .collect()
    }

    /// Returns the state and settings of a tenant's job kind, whether or not it has had jobs, or `None` if the tenant
    /// does not exist.
    pub fn kind_named(&self, tenant: TenantId, name: &Name) -> Option<KindView> {
        self.tenant_by_id(tenant)?;
        Some(self.kind(TenantRef::of(tenant), name))
    }

    fn kind(&self, number: TenantRef, name: &Name) -> KindView {
        let tenant = &self.tenants[number];
        let key = GateKey::own(LimitLevel::Kind, number, name.clone());
        let gate = self
            .dispatch
            .gates()
            .number(&key)
            .map(|gate| &self.dispatch.gates()[gate]);
        let known = tenant.kinds.numbers().get(name).copied();
        let kind = known.map(|kind| &tenant.kinds[kind]);
        let classes = self.dispatch.classes().iter().map(|(_, class)| class);
        let run = classes.filter(|class| {
            class.accepts(&tenant.row.name) && class.what.kinds.iter().any(|kind| kind.matches_kind(name))
        });
        KindView {
            name: name.clone(),
            paused: (gate.and_then(|gate| gate.paused.clone()))
                .or_else(|| self.pattern_pause(LimitLevel::Kind, number, name)),
            available: kind.map_or(0, |kind| kind.available),
            running: kind.map_or(0, |kind| kind.running),
            mean_run: known.and_then(|kind| tenant.kinds.mean_run(kind)),
            sessions: run.map(Class::workers).sum(),
            defaults: self
                .defaults(tenant.row.id, LimitLevel::Kind, name)
                .cloned()
                .unwrap_or_default(),
        }
    }

    /// Finds a tenant's available jobs that no connected worker accepts, by scanning the lanes (groups of similar jobs)
    /// from the position `from`. Returns the jobs grouped by their requirements, and the position at which to continue
    /// if the scan is incomplete.
    ///
    /// Each lane costs one unit of `budget`, and each group costs one unit per worker class.
    pub fn unroutable_of(&self, tenant: TenantId, from: u32, budget: usize) -> (Vec<UnroutableView>, Option<u32>) {
        let mut groups: BTreeMap<UnroutableKey, UnroutableView> = BTreeMap::new();
        let mut left = budget;
        for (number, lane) in self.dispatch.lanes().iter_from(LaneRef::from_raw(from)) {
            if left == 0 {
                return (groups.into_values().collect(), Some(number.raw()));
            }
            left -= 1;
            let own = lane.tenant.id() == tenant && lane.classes.is_empty();
            let Some(oldest) = lane.oldest().filter(|_| own) else {
                continue;
            };
            let route = &self.dispatch.routes().get(lane.route).key;
            let what = UnroutableKey {
                queue: route.queue.clone(),
                kind: route.kind.clone(),
                schema_version: route.version,
                labels: route.labels.clone(),
                slots: route.slots,
            };
            let group = groups.entry(what.clone()).or_insert_with(|| {
                left = left.saturating_sub(self.dispatch.classes().len());
                UnroutableView {
                    what,
                    jobs: 0,
                    oldest_available_at: oldest,
                    workers: self.worker_match(number),
                    routing: self.routing_problem(number),
                    fetcher_seen_at: 0,
                }
            });
            group.fetcher_seen_at = group.fetcher_seen_at.max(lane.fetcher_seen_at);
            group.jobs += lane.available() as u64;
            group.oldest_available_at = group.oldest_available_at.min(oldest);
        }
        (groups.into_values().collect(), None)
    }
}
