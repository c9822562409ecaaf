//! Rollouts, which send a share of a queue's or kind's jobs to a new worker build.
//!
//! A job is marked as a canary job when it becomes available, and the mark is part of its lane's identity. A rollout's state decides which
//! worker classes serve each lane (`dispatch/builds.rs`), so promotion and rollback never rewrite jobs.

mod command;
mod fallback;
#[cfg(test)]
mod fallback_tests;
mod row;
#[cfg(test)]
mod step_tests;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeSet;

pub use command::{RolloutAction, RolloutCommand, RolloutSettings};
pub use fallback::Departure;
pub(crate) use row::Side;
pub use row::{BUILD_LABEL, BuildResults, RolloutKey, RolloutRow, RolloutState};

use crate::apply::out_of_range;
use crate::attempt::AttemptEnd;
use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::level::Feature;
use crate::protocol::command::WorkerClass;
use crate::protocol::hash::{Effect, digest};
use crate::protocol::ids::{Name, TenantId, Timestamp};
use crate::protocol::reply::{Refusal, Reply};
use crate::ranges::{self, PERCENT, ROLLOUT_ATTEMPTS, ROLLOUT_FALLBACK, ROLLOUT_TENANTS_MAX, ROLLOUTS_MAX};
use crate::stats::{ALL_TENANTS, MINUTE};
use crate::storage::rows::{Rows, Stored};
use crate::tenants::limit::LimitLevel;

/// The maximum number of rolled-back worker builds that the rollout of a queue or kind remembers and keeps excluding.
const REJECTED_MAX: usize = 16;

/// All rollouts, each of which gradually routes the jobs of a queue or kind to a new worker build.
#[derive(Debug, Default)]
pub(crate) struct Rollouts {
    pub(crate) rows: Rows<RolloutRow>,
    /// The rollouts whose jobs are waiting for departed workers before they fall back to another build, ordered by the
    /// end of their earliest wait.
    holds: BTreeSet<(Timestamp, RolloutKey)>,
}

impl Rollouts {
    pub(crate) fn is_empty(&self) -> bool {
        self.rows.len() == 0
    }

    /// Returns the rollouts that cover the jobs of this tenant, queue and kind: a tenant's own before those for all
    /// tenants, and a kind's before a queue's.
    pub(crate) fn covering(&self, tenant: TenantId, queue: &Name, kind: &Name) -> impl Iterator<Item = &RolloutRow> {
        let keys = [tenant, ALL_TENANTS].into_iter().flat_map(|tenant| {
            [
                (tenant, LimitLevel::Kind, kind.clone()),
                (tenant, LimitLevel::Queue, queue.clone()),
            ]
        });
        keys.filter_map(|key| self.rows.get(&key))
    }

    /// Returns the rollout that applies to the jobs of this tenant, queue and kind: the first active one that covers
    /// them, or else the most recently started one.
    pub(crate) fn find(&self, tenant: TenantId, queue: &Name, kind: &Name) -> Option<RolloutKey> {
        if self.is_empty() {
            return None;
        }
        let order = |row: &&RolloutRow| (row.state != RolloutState::Active).then_some(Reverse(row.id));
        self.covering(tenant, queue, kind).min_by_key(order).map(Stored::key)
    }

    pub(crate) fn first_hold(&self) -> Option<Timestamp> {
        self.holds.first().map(|(until, _)| *until)
    }

    pub(crate) fn restore(&mut self, row: RolloutRow) -> Result<(), String> {
        if row.hold_until != 0 {
            self.holds.insert((row.hold_until, row.key()));
        }
        self.rows.restore(row)
    }

    fn put(&mut self, row: RolloutRow) {
        self.remove(&row.key());
        if row.hold_until != 0 {
            self.holds.insert((row.hold_until, row.key()));
        }
        self.rows.insert(row);
    }

    fn remove(&mut self, key: &RolloutKey) {
        if let Some(row) = self.rows.remove(key) {
            self.holds.remove(&(row.hold_until, key.clone()));
        }
    }
}

impl RolloutSettings {
    fn apply_to(self, row: &mut RolloutRow) -> Result<(), Refusal> {
        row.percent = self.percent.unwrap_or(row.percent);
        row.fallback_after = self.fallback_after.unwrap_or(row.fallback_after);
        row.max_failure_percent = self.max_failure_percent.unwrap_or(row.max_failure_percent);
        row.min_attempts = self.min_attempts.unwrap_or(row.min_attempts);
        row.stable_fallback = self.stable_fallback.unwrap_or(row.stable_fallback);
        if let Some(tenants) = self.tenants {
            row.tenants = BTreeSet::from_iter(tenants).into_iter().collect();
        }
        ranges::check("percent", row.percent, &PERCENT)?;
        ranges::check("max_failure_percent", row.max_failure_percent, &(0..=99))?;
        ranges::check("min_attempts", row.min_attempts, &ROLLOUT_ATTEMPTS)?;
        if !ROLLOUT_FALLBACK.contains(&row.fallback_after) {
            return Err(out_of_range(
                "fallback_after",
                format!("{} ms", row.fallback_after),
                "1 ms to 31 days",
            ));
        }
        if row.tenants.len() > ROLLOUT_TENANTS_MAX {
            let allowed = format!("at most {ROLLOUT_TENANTS_MAX} tenants");
            return Err(out_of_range(
                "tenants",
                format!("a list of {}", row.tenants.len()),
                &allowed,
            ));
        }
        Ok(())
    }
}

impl Core {
    /// Returns the rollouts of one tenant. For [`ALL_TENANTS`], returns the rollouts that span all tenants.
    pub fn rollouts(&self, tenant: TenantId) -> impl Iterator<Item = &RolloutRow> {
        let start = |tenant| (tenant, LimitLevel::Cluster, Name::default());
        self.rollouts.rows.between(start(tenant), start(TenantId(tenant.0 + 1)))
    }

    /// Returns the number of connected workers that report `build` (empty for none) and serve the rollout's tenant and
    /// its queue or kind.
    pub fn workers_of_build(&self, key: &RolloutKey, build: &str) -> u64 {
        let classes = self.dispatch.classes().iter().map(|(_, class)| class);
        let matching =
            classes.filter(|class| class.what.build().map_or("", |own| own) == build && self.serves(&class.what, key));
        matching.map(crate::dispatch::Class::workers).sum()
    }

    /// Returns whether these workers serve the rollout's tenant and its queue or kind.
    pub(crate) fn serves(&self, class: &WorkerClass, (tenant, level, name): &RolloutKey) -> bool {
        self.tenant_name(*tenant).is_none_or(|tenant| class.accepts(tenant))
            && match level {
                LimitLevel::Kind => class.kinds.iter().any(|kind| kind.matches_kind(name)),
                _ => class.queues.is_empty() || class.queues.iter().any(|queue| crate::dispatch::fits(queue, name)),
            }
    }

    pub(crate) fn rollout_command(&mut self, command: RolloutCommand) -> Result<Reply, Refusal> {
        self.needs(Feature::Rollouts)?;
        let command_digest = digest(&command);
        let tenant = command
            .tenant
            .as_ref()
            .map_or(Ok(ALL_TENANTS), |name| self.owner(name))?;
        if !matches!(command.level, LimitLevel::Queue | LimitLevel::Kind) {
            return Err(out_of_range("level", command.level.as_str(), "queue or kind"));
        }
        let key = (tenant, command.level, command.name);
        let current = self.rollouts.rows.get(&key).cloned();
        match (command.action, current) {
            (RolloutAction::Set(settings), current) => {
                let row = self.with_settings(&key, current, settings)?;
                let is_failing = row.state == RolloutState::Active && row.exceeds_failure_threshold();
                if is_failing && self.has(Feature::SafeRollouts) {
                    self.audit_automatic_rollback(&row);
                    self.end_rollout(RolloutRow { automatic: true, ..row }, RolloutState::RolledBack);
                } else {
                    self.rollouts.put(row);
                }
            }
            (_, None) => {
                let what = format!("a rollout of the {}", key.1.as_str()).into();
                return Err(Refusal::NotFound { what, name: key.2 });
            }
            (RolloutAction::Promote, Some(row)) if row.state == RolloutState::RolledBack => {
                let allowed = "a build that was not rolled back; start the rollout again first";
                return Err(out_of_range("build", row.build, allowed));
            }
            (RolloutAction::Promote, Some(row)) => self.end_rollout(row, RolloutState::Promoted),
            (RolloutAction::RollBack, Some(row)) => self.end_rollout(row, RolloutState::RolledBack),
            (RolloutAction::Delete, Some(_)) => self.rollouts.remove(&key),
        }
        self.effects.note(Effect::RolloutSet, tenant.0, command_digest);
        self.reroute_lanes(&key);
        Ok(Reply::Done)
    }

    /// Returns the rollout that results from applying `settings` to the `current` one, starting a new rollout if none
    /// is active.
    fn with_settings(
        &self,
        key: &RolloutKey,
        current: Option<RolloutRow>,
        settings: RolloutSettings,
    ) -> Result<RolloutRow, Refusal> {
        if settings.stable_fallback.is_some() {
            self.needs(Feature::SafeRollouts)?;
        }
        for name in settings.tenants.iter().flatten() {
            if key.0 != ALL_TENANTS {
                return Err(out_of_range(
                    "tenants",
                    name,
                    "no value, unless the rollout is for all tenants",
                ));
            }
            self.owner(name)?;
        }
        let is_safe = self.has(Feature::SafeRollouts);
        if let Some(promoted) = current
            .as_ref()
            .filter(|_| is_safe)
            .and_then(|row| self.already_promoted(row, &settings))
        {
            settings.apply_to(&mut promoted.clone())?;
            return Ok(promoted);
        }
        let mut row = match (current, settings.build.clone()) {
            (Some(row), build) if row.state == RolloutState::Active => match build {
                Some(other) if other != row.build => {
                    let allowed = format!(
                        "{:?}, whose rollout is active; promote it or roll it back first",
                        row.build
                    );
                    return Err(out_of_range("build", other, &allowed));
                }
                _ => row,
            },
            (previous, Some(build)) => self.new_rollout(key, build, previous)?,
            (Some(row), None) if is_safe && row.state == RolloutState::RolledBack => {
                let how = if row.automatic { " automatically" } else { "" };
                let value = format!("{}, which was rolled back{how}", row.build);
                let allowed = "a build whose rollout is active; start a new rollout first";
                return Err(out_of_range("build", value, allowed));
            }
            (_, None) => {
                return Err(out_of_range(
                    "build",
                    "missing",
                    "a build id, because no rollout is active",
                ));
            }
        };
        if settings.stable_fallback == Some(true) && !row.stable_fallback {
            row.add_departure(None, self.meta.now);
        }
        settings.apply_to(&mut row)?;
        if is_safe {
            row.expire_departures(self.meta.now);
        }
        Ok(row)
    }

    /// If `settings` are for the worker build that is already promoted, returns the promoted rollout so that no new one
    /// starts. A new rollout would exclude that build's workers from the stable jobs, which they are already running.
    fn already_promoted(&self, current: &RolloutRow, settings: &RolloutSettings) -> Option<RolloutRow> {
        let build = settings.build.as_ref();
        match current.state {
            // Settings without a build come from the later steps of a deployment pipeline that is being rerun.
            RolloutState::Promoted if build.is_none_or(|build| *build == current.build) => Some(current.clone()),
            RolloutState::RolledBack => {
                let stable =
                    build.filter(|build| current.stable.as_ref() == Some(build) && !current.excludes(build))?;
                Some(RolloutRow {
                    state: RolloutState::Promoted,
                    ended_at: self.meta.now,
                    stable: None,
                    ..self.next_rollout(&current.key(), stable.clone(), Some(current.clone()))
                })
            }
            RolloutState::Active | RolloutState::Promoted => None,
        }
    }

    fn new_rollout(&self, key: &RolloutKey, build: Name, previous: Option<RolloutRow>) -> Result<RolloutRow, Refusal> {
        if build.is_empty() || self.workers_of_build(key, &build) == 0 {
            let allowed = format!(
                "the build id of a connected worker that serves the {} {:?}",
                key.1.as_str(),
                key.2
            );
            return Err(out_of_range("build", build, &allowed));
        }
        if previous.is_none() && self.rollouts(key.0).count() >= ROLLOUTS_MAX {
            let allowed = format!("at most {ROLLOUTS_MAX} rollouts per tenant; delete one first");
            return Err(out_of_range(key.1.as_str(), &key.2, &allowed));
        }
        Ok(self.next_rollout(key, build, previous))
    }

    /// Returns an active rollout of `build` with default settings that replaces `previous`, and inherits its record of
    /// promoted and rolled-back builds.
    fn next_rollout(&self, key: &RolloutKey, build: Name, previous: Option<RolloutRow>) -> RolloutRow {
        let rollback_index = previous.as_ref().map_or(0, |previous| previous.rollback_index);
        let (mut rejected, mut stable) = (Vec::new(), None);
        if let Some(previous) = previous {
            stable = previous.last_promoted().cloned();
            rejected = previous.rejected;
            rejected.extend((previous.state == RolloutState::RolledBack).then_some(previous.build));
            rejected.retain(|other| *other != build);
            rejected.drain(..rejected.len().saturating_sub(REJECTED_MAX));
        }
        RolloutRow {
            tenant: key.0,
            level: key.1,
            name: key.2.clone(),
            id: self.entry.index,
            results: vec![BuildResults {
                build: build.clone(),
                ..BuildResults::default()
            }],
            build,
            state: RolloutState::Active,
            percent: 0,
            tenants: Vec::new(),
            fallback_after: MINUTE,
            max_failure_percent: 0,
            min_attempts: 20,
            started_at: self.meta.now,
            ended_at: 0,
            automatic: false,
            hold_until: 0,
            awaited: Vec::new(),
            stable,
            rejected,
            stable_fallback: false,
            retries_on_stable: self.has(Feature::SafeRollouts),
            departures: Vec::new(),
            rollback_index,
        }
    }

    fn end_rollout(&mut self, mut row: RolloutRow, state: RolloutState) {
        if row.state != state {
            if state == RolloutState::RolledBack && self.has(Feature::SafeRollouts) {
                row.rollback_index = self.entry.index;
            }
            self.rollouts.put(RolloutRow {
                state,
                ended_at: self.meta.now,
                ..row
            });
        }
    }

    /// Counts the outcome of a job's attempt in the results of its worker's build, if an active rollout covers the job.
    /// Rolls back a new build that fails too often.
    pub(crate) fn count_for_rollout(&mut self, number: JobRef, end: AttemptEnd) {
        let job = &self.jobs[number];
        let (Some(key), Some(run)) = (&self.dispatch.lanes()[job.lane].rollout, &job.run) else {
            return;
        };
        let is_active = self
            .rollouts
            .rows
            .get(key)
            .is_some_and(|row| row.state == RolloutState::Active);
        if !is_active || !(end.is_failure() || end == AttemptEnd::Succeeded) {
            return;
        }
        let (key, now) = (RolloutKey::clone(key), self.meta.now);
        let build = self.sessions[run.session]
            .row
            .spec
            .class
            .build()
            .cloned()
            .unwrap_or_default();
        let failing = self.rollouts.rows.change(&key, |row| {
            row.automatic = row.count(&build, end, now.saturating_sub(job.started_at));
            row.automatic.then(|| row.clone())
        });
        if let Some(row) = failing.flatten() {
            self.audit_automatic_rollback(&row);
            self.end_rollout(row, RolloutState::RolledBack);
            self.effects.note(Effect::RolloutSet, key.0.0, digest(&key));
            self.reroute_lanes(&key);
        }
    }

    /// Records which side of an active rollout is storing a step of a running job.
    pub(crate) fn record_rollout_side(&mut self, number: JobRef) {
        let job = &self.jobs[number];
        let rollout = self.rollout_of(&self.dispatch.lanes()[job.lane]);
        let rollout =
            rollout.filter(|row| row.state == RolloutState::Active && self.has(Feature::StepsKeepRolloutSide));
        let (Some(rollout), Some(run)) = (rollout, &job.run) else {
            return;
        };
        let canary_of = match rollout.side_of_class(&self.sessions[run.session].row.spec.class) {
            Side::New => rollout.id,
            Side::Stable => 0,
        };
        if job.function().map_or(0, |function| function.canary_of) != canary_of {
            self.change_function(number, |function| function.canary_of = canary_of);
        }
    }

    /// Removes the rollouts of a purged tenant, and its name from the others, which would otherwise apply to a new tenant of that name.
    pub(crate) fn forget_rollouts_of(&mut self, tenant: TenantId, name: &Name) {
        for key in self.rollouts(tenant).map(Stored::key).collect::<Vec<_>>() {
            self.rollouts.remove(&key);
        }
        let naming = self.rollouts(ALL_TENANTS).filter(|row| row.tenants.contains(name));
        for key in naming.map(Stored::key).collect::<Vec<_>>() {
            self.rollouts
                .rows
                .change(&key, |row| row.tenants.retain(|other| other != name));
        }
    }
}
