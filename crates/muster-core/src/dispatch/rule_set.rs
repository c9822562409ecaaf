//! The set of limit rules, with a lookup of the most specific rule for a level and name.

use std::collections::BTreeMap;

use crate::protocol::ids::Name;
use crate::tenants::limit::{LimitLevel, LimitRule, LimitSelector};

/// Returns whether `name` matches `pattern`, which is an exact name or a prefix followed by `*`.
pub(crate) fn fits(pattern: &str, name: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(start) => name.starts_with(start),
        None => pattern == name,
    }
}

/// Returns whether a limit rule's selector matches this level, tenant and name.
pub(crate) fn selector_matches(selector: &LimitSelector, level: LimitLevel, tenant: &str, name: &str) -> bool {
    selector.level == level && fits(&selector.tenants, tenant) && fits(&selector.names, name)
}

/// A map from patterns to values, searched by name with the most specific pattern first. A lookup takes one step per
/// distinct prefix length, regardless of the number of patterns.
#[derive(Debug)]
struct Patterns<T> {
    exact: BTreeMap<Name, T>,
    /// The values of wildcard patterns, keyed by the prefix before the `*`.
    prefixes: BTreeMap<Box<str>, T>,
    /// The number of wildcard patterns for each prefix length.
    lengths: BTreeMap<usize, u32>,
}

impl<T> Default for Patterns<T> {
    fn default() -> Self {
        Self {
            exact: BTreeMap::new(),
            prefixes: BTreeMap::new(),
            lengths: BTreeMap::new(),
        }
    }
}

impl<T> Patterns<T> {
    fn is_empty(&self) -> bool {
        self.exact.is_empty() && self.prefixes.is_empty()
    }

    fn get_mut(&mut self, pattern: &Name) -> Option<&mut T> {
        match pattern.strip_suffix('*') {
            Some(start) => self.prefixes.get_mut(start),
            None => self.exact.get_mut(pattern),
        }
    }

    fn get(&self, pattern: &Name) -> Option<&T> {
        match pattern.strip_suffix('*') {
            Some(start) => self.prefixes.get(start),
            None => self.exact.get(pattern),
        }
    }

    fn insert(&mut self, pattern: &Name, value: T) {
        let Some(start) = pattern.strip_suffix('*') else {
            self.exact.insert(pattern.clone(), value);
            return;
        };
        if self.prefixes.insert(start.into(), value).is_none() {
            *self.lengths.entry(start.len()).or_default() += 1;
        }
    }

    fn remove(&mut self, pattern: &Name) -> Option<T> {
        let Some(start) = pattern.strip_suffix('*') else {
            return self.exact.remove(pattern);
        };
        let removed = self.prefixes.remove(start)?;
        if let Some(count) = self.lengths.get_mut(&start.len()) {
            *count -= 1;
            if *count == 0 {
                self.lengths.remove(&start.len());
            }
        }
        Some(removed)
    }

    /// Returns the values whose patterns match `name`, most specific first.
    fn of<'p>(&'p self, name: &'p str) -> impl Iterator<Item = &'p T> {
        let prefixes = self.lengths.keys().rev().filter_map(|length| {
            // If the length is not at a character boundary of the name, no prefix of that length can match.
            self.prefixes.get(name.get(..*length)?)
        });
        self.exact.get(name).into_iter().chain(prefixes)
    }

    fn values(&self) -> impl Iterator<Item = &T> {
        self.exact.values().chain(self.prefixes.values())
    }
}

/// All limit rules.
#[derive(Debug, Default)]
pub(crate) struct RuleSet {
    /// The limit rules of each level (cluster, tenant, queue, kind and key), indexed by tenant pattern and then by name
    /// pattern.
    levels: [Patterns<Patterns<LimitRule>>; 10],
    len: usize,
    shared_len: usize,
}

/// Returns the index of a level's rules. The shared rules follow the others.
fn index(level: LimitLevel, shared: bool) -> usize {
    level as usize + LimitLevel::ALL.len() * usize::from(shared)
}

impl RuleSet {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn has_shared(&self) -> bool {
        self.shared_len > 0
    }

    /// Returns whether a rule limits the cluster or a whole tenant.
    pub(super) fn limits_tenants(&self) -> bool {
        let has_rules = |level| !self.levels[index(level, false)].is_empty();
        has_rules(LimitLevel::Cluster) || has_rules(LimitLevel::Tenant)
    }

    /// Returns the rule with exactly this selector.
    pub(crate) fn get(&self, selector: &LimitSelector) -> Option<&LimitRule> {
        self.levels[index(selector.level, selector.shared)]
            .get(&selector.tenants)?
            .get(&selector.names)
    }

    /// Inserts a rule, replacing any rule with the same selector.
    pub(crate) fn insert(&mut self, rule: LimitRule) {
        let selector = rule.selector.clone();
        let level = &mut self.levels[index(selector.level, selector.shared)];
        if level.get(&selector.tenants).is_none() {
            level.insert(&selector.tenants, Patterns::default());
        }
        let Some(names) = level.get_mut(&selector.tenants) else {
            return;
        };
        let is_new = names.get(&selector.names).is_none();
        self.len += usize::from(is_new);
        self.shared_len += usize::from(is_new && selector.shared);
        names.insert(&selector.names, rule);
    }

    pub(crate) fn remove(&mut self, selector: &LimitSelector) -> Option<LimitRule> {
        let level = &mut self.levels[index(selector.level, selector.shared)];
        let names = level.get_mut(&selector.tenants)?;
        let removed = names.remove(&selector.names)?;
        if names.is_empty() {
            level.remove(&selector.tenants);
        }
        self.len -= 1;
        self.shared_len -= usize::from(selector.shared);
        Some(removed)
    }

    /// Returns the limit rules that match the tenant and the name of a queue, kind or limit key, most specific first.
    /// Only the first one applies.
    pub(crate) fn of<'b>(
        &'b self,
        level: LimitLevel,
        tenant: &'b str,
        name: &'b str,
    ) -> impl Iterator<Item = &'b LimitRule> {
        self.levels[level as usize]
            .of(tenant)
            .flat_map(move |names| names.of(name))
    }

    /// Returns the shared rules that apply to a tenant's queue, kind or limit key: for each matching tenant pattern, the
    /// one with the most specific name pattern.
    pub(crate) fn shared_of<'b>(
        &'b self,
        level: LimitLevel,
        tenant: &'b str,
        name: &'b str,
    ) -> impl Iterator<Item = &'b LimitRule> {
        let patterns = self.levels[index(level, true)].of(tenant);
        patterns.filter_map(move |names| names.of(name).next())
    }

    /// Like [`Self::shared_of`], but for all tenant patterns.
    pub(crate) fn all_shared_of<'b>(&'b self, level: LimitLevel, name: &'b str) -> impl Iterator<Item = &'b LimitRule> {
        let patterns = self.levels[index(level, true)].values();
        patterns.filter_map(move |names| names.of(name).next())
    }

    /// Returns the shared rules of exactly this tenant pattern that match a name, most specific first.
    pub(crate) fn shared_by<'b>(
        &'b self,
        level: LimitLevel,
        tenants: &Name,
        name: &'b str,
    ) -> impl Iterator<Item = &'b LimitRule> + use<'b> {
        let names = self.levels[index(level, true)].get(tenants);
        names.into_iter().flat_map(move |names| names.of(name))
    }

    /// Returns all rules, ordered by level and then with exact patterns before prefixes.
    pub(crate) fn rules(&self) -> impl Iterator<Item = &LimitRule> {
        self.levels.iter().flat_map(Patterns::values).flat_map(Patterns::values)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(tenants: &str, names: &str, concurrency: u32) -> LimitRule {
        LimitRule {
            selector: LimitSelector {
                level: LimitLevel::Key,
                tenants: tenants.into(),
                names: names.into(),
                shared: false,
            },
            rate: None,
            concurrency,
            note: "".into(),
        }
    }

    /// A reference implementation of the lookup of the most specific limit rule, which tries every rule. Returns that
    /// rule's concurrency.
    fn naive(rules: &[LimitRule], tenant: &str, name: &str) -> Option<u32> {
        let rank = |pattern: &str| (!pattern.ends_with('*'), pattern.len());
        let matching = rules
            .iter()
            .filter(|rule| selector_matches(&rule.selector, LimitLevel::Key, tenant, name));
        matching
            .max_by_key(|rule| (rank(&rule.selector.tenants), rank(&rule.selector.names)))
            .map(|rule| rule.concurrency)
    }

    #[test]
    fn most_specific_rule_applies() {
        let patterns = ["*", "a*", "ab*", "ab", "abc", "b*", "é*", "éa"];
        let mut rules = Vec::new();
        for (i, tenants) in patterns.iter().enumerate() {
            for (j, names) in patterns.iter().enumerate() {
                // Omit some combinations, so that less specific rules apply too.
                if (i * 7 + j * 3) % 4 != 0 {
                    rules.push(rule(tenants, names, (i * 100 + j + 1) as u32));
                }
            }
        }
        let mut rule_set = RuleSet::default();
        for rule in &rules {
            rule_set.insert(rule.clone());
            rule_set.insert(rule.clone());
        }
        assert_eq!((rule_set.len(), rule_set.rules().count()), (rules.len(), rules.len()));
        let names = ["a", "ab", "abc", "abcd", "b", "ba", "x", "é", "éa", "éab"];
        let check = |rule_set: &RuleSet, rules: &[LimitRule]| {
            for tenant in names {
                for name in names {
                    let found = rule_set.of(LimitLevel::Key, tenant, name).next();
                    assert_eq!(
                        found.map(|rule| rule.concurrency),
                        naive(rules, tenant, name),
                        "{tenant} {name}"
                    );
                    let all = rule_set.of(LimitLevel::Key, tenant, name).count();
                    let matching = rules
                        .iter()
                        .filter(|rule| selector_matches(&rule.selector, LimitLevel::Key, tenant, name));
                    assert_eq!(all, matching.count());
                }
            }
        };
        check(&rule_set, &rules);
        while let Some(rule) = rules.pop() {
            assert_eq!(rule_set.remove(&rule.selector), Some(rule.clone()));
            assert_eq!(rule_set.remove(&rule.selector), None);
            check(&rule_set, &rules);
        }
        assert_eq!(rule_set.len(), 0);
        assert!(rule_set.levels.iter().all(Patterns::is_empty));
    }
}
