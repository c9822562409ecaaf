//! Pauses and default job options that apply to all tenants that match a pattern, including future ones.
//!
//! They are stored separately from each tenant's own settings, so neither overwrites the other.

use serde::{Deserialize, Serialize};

use crate::apply::out_of_range;
use crate::collections::refs::TenantRef;
use crate::core::{Core, SYSTEM_TENANT};
use crate::defaults::{JobDefaults, OptionSet};
use crate::dispatch::fits;
use crate::level::Feature;
use crate::protocol::command::Command;
use crate::protocol::hash::{Effect, digest};
use crate::protocol::ids::{Name, TenantId, Timestamp};
use crate::protocol::reply::{Refusal, Reply};
use crate::tenants::limit::LimitLevel;

/// The maximum number of combinations of a tenant pattern and a queue or kind that have settings.
const PATTERNS_MAX: usize = 1_000;

/// The settings of one queue or kind in all tenants that match a pattern.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PatternRow {
    /// Whether `name` is a queue ([`LimitLevel::Queue`]) or a job kind ([`LimitLevel::Kind`]).
    pub level: LimitLevel,
    /// The name of the queue or kind.
    pub name: Name,
    /// A prefix of tenant names, followed by `*`.
    pub tenants: Name,
    /// The pause, if the queue or kind is paused.
    pub pause: Option<PatternPause>,
    /// The default job options. A tenant's own defaults and those of longer patterns take precedence.
    pub defaults: JobDefaults,
}

/// The details of a pause by pattern.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PatternPause {
    /// The operator's reason.
    pub note: Name,
    /// The caller who requested the pause, as named in the audit log.
    pub by: Name,
    /// The replicated time of the pause.
    pub at: Timestamp,
}

/// Changes the settings of a queue or kind for a tenant pattern. Proposed by the API on behalf of an operator. Adding a
/// setting is rejected if no tenant matches the pattern.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PatternCommand {
    /// Whether `name` is a queue ([`LimitLevel::Queue`]) or a job kind ([`LimitLevel::Kind`]).
    pub level: LimitLevel,
    /// The name of the queue or kind.
    pub name: Name,
    /// A prefix of tenant names, followed by `*`.
    pub tenants: Name,
    /// The change to apply.
    pub change: PatternChange,
}

/// A change to the settings of a tenant pattern.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PatternChange {
    /// Pauses the queue or kind, with this reason.
    Pause(Name),
    /// Ends the pause of exactly this pattern, if there is one.
    Resume,
    /// Changes the default job options, like [`crate::SetDefaults`].
    Defaults {
        /// The defaults to remove.
        clear: OptionSet,
        /// The defaults to set.
        set: Box<JobDefaults>,
    },
}

impl From<PatternCommand> for Command {
    fn from(command: PatternCommand) -> Self {
        Self::Pattern(Box::new(command))
    }
}

impl Core {
    /// Returns whether a tenant matches a pattern. The system tenant and purged tenants match none.
    pub(crate) fn is_in_pattern(&self, tenant: TenantRef, pattern: &str) -> bool {
        let row = &self.tenants[tenant].row;
        fits(pattern, &row.name) && row.purged_at == 0 && &*row.name != SYSTEM_TENANT
    }

    /// Returns the tenants that match a pattern, in the order of their ids.
    pub fn tenants_matching(&self, pattern: &str) -> Vec<TenantId> {
        let matching = self
            .tenants
            .iter()
            .filter(|(tenant, _)| self.is_in_pattern(*tenant, pattern));
        matching.map(|(_, tenant)| tenant.row.id).collect()
    }

    /// Returns the settings of all tenant patterns, or of the patterns that a tenant matches.
    pub fn pattern_settings(&self, tenant: Option<TenantId>) -> impl Iterator<Item = &PatternRow> {
        let matches =
            move |row: &&PatternRow| tenant.is_none_or(|id| self.is_in_pattern(TenantRef::of(id), &row.tenants));
        self.patterns.iter().filter(matches)
    }

    /// Returns the settings by pattern that apply to a tenant's queue or kind, shortest pattern first.
    pub(crate) fn patterns_of<'a>(
        &'a self,
        level: LimitLevel,
        tenant: TenantRef,
        name: &'a Name,
    ) -> impl Iterator<Item = &'a PatternRow> {
        // The `*` sorts before every character of a name.
        let rows = self.patterns.after(Some((level, name.clone(), Name::default())));
        rows.take_while(move |row| row.level == level && row.name == *name)
            .filter(move |row| self.is_in_pattern(tenant, &row.tenants))
    }

    /// Returns the reason why a tenant's queue or kind is paused by a pattern, if it is.
    pub(crate) fn pattern_pause(&self, level: LimitLevel, tenant: TenantRef, name: &Name) -> Option<Name> {
        if self.patterns.len() == 0 {
            return None;
        }
        self.patterns_of(level, tenant, name).find_map(|row| {
            let note = &row.pause.as_ref()?.note;
            let separator = if note.is_empty() { "" } else { ": " };
            Some(format!("paused in all tenants that match {}{separator}{note}", row.tenants).into())
        })
    }

    #[cold]
    pub(crate) fn pattern_command(&mut self, command: &PatternCommand) -> Result<Reply, Refusal> {
        self.needs(Feature::TenantPatterns)?;
        let (level, name, tenants) = (command.level, &command.name, &command.tenants);
        if !matches!(level, LimitLevel::Queue | LimitLevel::Kind) {
            return Err(out_of_range("level", level.as_str(), "queue or kind"));
        }
        if !tenants.ends_with('*') {
            return Err(out_of_range("tenants", tenants, "a prefix followed by *"));
        }
        let key = (level, name.clone(), tenants.clone());
        let empty = PatternRow {
            level,
            name: name.clone(),
            tenants: tenants.clone(),
            pause: None,
            defaults: JobDefaults::default(),
        };
        let mut row = self.patterns.get(&key).unwrap_or(&empty).clone();
        match &command.change {
            PatternChange::Pause(note) => {
                let (note, by, at) = (
                    note.clone(),
                    self.entry.caller.clone().unwrap_or_default(),
                    self.meta.now,
                );
                row.pause = Some(PatternPause { note, by, at });
            }
            PatternChange::Resume => row.pause = None,
            PatternChange::Defaults { clear, set } => {
                set.check()?;
                row.defaults = row.defaults.changed(*clear, set);
            }
        }
        let matching = self.tenants_matching(tenants);
        if !self.patterns.contains(&key) {
            if matching.is_empty() {
                return Err(no_matching_tenant(tenants));
            }
            if row != empty && self.patterns.len() >= PATTERNS_MAX {
                let allowed = format!("at most {PATTERNS_MAX} queues and kinds with settings by pattern");
                return Err(out_of_range("name", name, &allowed));
            }
        }
        self.effects.note(Effect::PatternSet, digest(&key), digest(&row));
        let defaults = Box::new(row.defaults.clone());
        if row == empty {
            self.patterns.remove(&key);
        } else {
            self.patterns.insert(row);
        }
        if !matches!(command.change, PatternChange::Defaults { .. }) {
            for tenant in &matching {
                self.refresh_pattern_pause(level, TenantRef::of(*tenant), name);
            }
        }
        self.entry.affected = matching;
        Ok(Reply::DefaultsSet(defaults))
    }
}

/// Returns the error for a tenant pattern that matches no tenant.
pub fn no_matching_tenant(pattern: &Name) -> Refusal {
    out_of_range("tenants", pattern, "a pattern that matches at least one tenant")
}
