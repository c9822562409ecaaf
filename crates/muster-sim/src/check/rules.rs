//! Reconstructs the rate and concurrency limit rules of a test run, and finds the limiters that apply to a job.

use std::collections::HashMap;

use crate::facts::{Attempt, End, Facts, Fast, JobRequest, NameNo, Stamp};
use crate::history::{AcceptedJob, Effect, LimitLevel, LimitRule, LimitSelector, Name};

/// Returns how specifically a pattern matches a name, or `None` if it does not match. Higher is more specific.
fn rank(pattern: &str, name: &str) -> Option<usize> {
    match pattern.split_once('*') {
        Some((start, _)) => name.starts_with(start).then_some(start.len()),
        None => (pattern == name).then_some(usize::MAX),
    }
}

/// The tenant of a shared limiter. The workloads share limits only between all tenants.
const SHARED: &str = "";

fn rank_of(selector: &LimitSelector, level: LimitLevel, tenant: &str, name: &str) -> Option<(usize, usize)> {
    let is_shared = level != LimitLevel::Cluster && tenant == SHARED;
    if (selector.level, selector.shared) != (level, is_shared) {
        return None;
    }
    rank(&selector.tenants, tenant).zip(rank(&selector.names, name))
}

/// Identifies the limiter of the cluster or of one tenant, queue, kind or limit key, for the checks that read the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Limiter {
    pub(super) level: LimitLevel,
    pub(super) tenant: Name,
    pub(super) name: Name,
}

/// Returns the limiters that apply to a job, each with the number of tokens that a start costs.
pub(super) fn limiters(job: &AcceptedJob) -> Vec<(Limiter, u32)> {
    let none: Name = SHARED.into();
    let at = |level, tenant: &Name, name: &Name| Limiter {
        level,
        tenant: tenant.clone(),
        name: name.clone(),
    };
    let cost = job.claims.cost;
    let mut all = vec![
        (at(LimitLevel::Cluster, &none, &none), cost),
        (at(LimitLevel::Tenant, &job.tenant, &none), cost),
        (at(LimitLevel::Queue, &job.tenant, &job.queue), cost),
        (at(LimitLevel::Kind, &job.tenant, &job.kind), cost),
    ];
    let keys = job.claims.limit_keys.iter();
    all.extend(keys.map(|(key, cost)| (at(LimitLevel::Key, &job.tenant, key), *cost)));
    for own in 2..all.len() {
        all.push((at(all[own].0.level, &none, &all[own].0.name), all[own].1));
    }
    all
}

/// The active limit rules, reconstructed from the log.
#[derive(Default)]
pub(super) struct Rules(Vec<LimitRule>);

impl Rules {
    /// Updates the limit rules from one effect of a log entry. Returns `true` if the effect sets or deletes a rule.
    pub(super) fn follow(&mut self, effect: &Effect) -> bool {
        let selector = match effect {
            Effect::Limit(rule) => &rule.selector,
            Effect::LimitGone(selector) => selector,
            _ => return false,
        };
        self.0.retain(|rule| rule.selector != *selector);
        if let Effect::Limit(rule) = effect {
            self.0.push(rule.clone());
        }
        true
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the most specific rule that matches the limiter.
    pub(super) fn of(&self, limiter: &Limiter) -> Option<&LimitRule> {
        let rank = |rule: &&LimitRule| rank_of(&rule.selector, limiter.level, &limiter.tenant, &limiter.name);
        self.0.iter().filter(|rule| rank(rule).is_some()).max_by_key(rank)
    }
}

/// Identifies the limiter of the cluster or of one tenant, queue, kind or limit key by interned names, for the checks
/// that read only the records of clients and workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct ExternalLimiter {
    pub(super) level: LimitLevel,
    pub(super) tenant: NameNo,
    pub(super) name: NameNo,
}

/// The point in a test run from which a limit rule is known to be active.
#[derive(Clone, Copy, Debug)]
pub(super) struct ActiveSince {
    /// When the call that set the limit rule was acknowledged.
    at: Stamp,
    /// The log index of the call that set the limit rule, if its response contained one.
    index: Option<u64>,
}

impl ActiveSince {
    fn both(one: Option<Self>, (at, index): (Stamp, Option<u64>)) -> Self {
        let Some(one) = one else { return Self { at, index } };
        Self {
            at: one.at.max(at),
            index: one.index.zip(index).map(|(one, other)| one.max(other)),
        }
    }

    /// Returns whether the limit rule was active before the attempt's lease was granted.
    ///
    /// The attempt's start time cannot decide this, because a worker may receive a lease long after it was granted. The
    /// fencing token contains the log index of the grant. If the rule's index is unknown, the job must have been
    /// submitted after the rule was acknowledged.
    pub(super) fn before(self, facts: &Facts, attempt: &Attempt, ask: &JobRequest) -> bool {
        match self.index {
            Some(index) => attempt.fence >> 24 > index,
            None => facts.call(ask.call).invoked.at > self.at.at,
        }
    }
}

/// Finds the limit rules that, according to the clients' calls, were active and unchanged from some point until the end
/// of a test run.
pub(super) struct StableRules<'f> {
    facts: &'f Facts,
    none: NameNo,
    known: HashMap<ExternalLimiter, Option<(&'f LimitRule, ActiveSince)>, Fast>,
}

impl<'f> StableRules<'f> {
    pub(super) fn new(facts: &'f Facts) -> Self {
        Self {
            facts,
            none: facts.name_numbers.find(SHARED).unwrap_or(NameNo::MAX),
            known: HashMap::default(),
        }
    }

    /// Returns the limiters that apply to a job, each with the number of tokens that a start costs.
    pub(super) fn limiters(&self, ask: &JobRequest) -> Vec<(ExternalLimiter, u32)> {
        let at = |level, tenant, name| ExternalLimiter { level, tenant, name };
        let none = self.none;
        let mut all = vec![
            (at(LimitLevel::Cluster, none, none), ask.cost),
            (at(LimitLevel::Tenant, ask.tenant, none), ask.cost),
            (at(LimitLevel::Queue, ask.tenant, ask.queue), ask.cost),
            (at(LimitLevel::Kind, ask.tenant, ask.kind), ask.cost),
        ];
        let (first, count) = ask.limit_keys;
        let keys = &self.facts.limit_keys[first as usize..(first + count) as usize];
        all.extend(
            keys.iter()
                .map(|(key, cost)| (at(LimitLevel::Key, ask.tenant, *key), *cost)),
        );
        for own in 2..all.len() {
            all.push((at(all[own].0.level, none, all[own].0.name), all[own].1));
        }
        all
    }

    /// Returns the rule that applied to the limiter from some point until the end of the run. Returns `None` if any
    /// matching rule was changed or deleted, or was never acknowledged.
    pub(super) fn of(&mut self, limiter: ExternalLimiter) -> Option<(&'f LimitRule, ActiveSince)> {
        if let Some(known) = self.known.get(&limiter) {
            return *known;
        }
        let found = self.find(limiter);
        self.known.insert(limiter, found);
        found
    }

    fn find(&self, limiter: ExternalLimiter) -> Option<(&'f LimitRule, ActiveSince)> {
        let facts = self.facts;
        let (tenant, name) = (facts.name(limiter.tenant), facts.name(limiter.name));
        let mut best: Option<((usize, usize), &'f LimitRule)> = None;
        let mut since: Option<ActiveSince> = None;
        for change in &facts.rules {
            let call = facts.call(change.call);
            let Some(rank) = rank_of(&change.selector, limiter.level, tenant, name) else {
                continue;
            };
            if call.end == End::Fail {
                continue;
            }
            let rule = change.rule.as_ref()?;
            let mut others = facts.rules.iter().filter(|other| other.selector == change.selector);
            if others.any(|other| other.rule != change.rule && facts.call(other.call).end != End::Fail) {
                return None;
            }
            let set = facts
                .rules
                .iter()
                .filter(|other| other.selector == change.selector)
                .map(|other| facts.call(other.call))
                .filter(|call| call.end == End::Ok)
                .filter_map(|call| Some((call.completed?, call.index)))
                .min()?;
            since = Some(ActiveSince::both(since, set));
            if best.is_none_or(|(known, _)| rank > known) {
                best = Some((rank, rule));
            }
        }
        best.map(|(_, rule)| rule).zip(since)
    }
}
