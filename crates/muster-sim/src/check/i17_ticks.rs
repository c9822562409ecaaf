//! I17: the cluster fires or skips each scheduled time (tick) of a schedule exactly once, across leader changes.
//! Checked against the log.
//!
//! Test schedules tick at fixed intervals, so a missing tick appears as a longer interval.

use std::collections::{BTreeMap, HashMap};

use crate::check::Findings;
use crate::facts::{Facts, Fast, Line};
use crate::history::{Effect, Id};

/// The scheduled times of one schedule that the log has fired or skipped. Maps the first time of each range that was
/// handled together to its last time and its line in the test history.
type Decided = BTreeMap<u64, (u64, Line)>;

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    let mut schedules: BTreeMap<u64, Decided> = BTreeMap::new();
    let mut jobs: HashMap<Id, Line, Fast> = HashMap::default();
    let mut last_fired: BTreeMap<u64, u64> = BTreeMap::new();
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            let Effect::Ticked {
                schedule,
                first,
                last,
                asked,
                job,
            } = effect
            else {
                continue;
            };
            findings.count_checked(1);
            if *job != Id::default()
                && let Some(before) = jobs.insert(*job, entry.line)
            {
                findings.add_violation([before, entry.line], || {
                    format!("job {job} stands for two ticks, the second at index {index}")
                });
            }
            if *asked {
                continue;
            }
            if *job != Id::default() {
                last_fired.insert(*schedule, *last);
            }
            let decided = schedules.entry(*schedule).or_default();
            let before = decided.range(..=last).next_back().filter(|(_, (end, _))| end >= first);
            if let Some((_, (_, line))) = before {
                findings.add_violation([*line, entry.line], || {
                    format!("at index {index} schedule {schedule} ticked again for {first} to {last}")
                });
            }
            decided.insert(*first, (*last, entry.line));
        }
    }
    for (schedule, decided) in &mut schedules {
        // The ticks after the last job may have been waiting for the quota or for memory when the schedule or the run ended.
        if let Some(fired) = last_fired.get(schedule) {
            decided.retain(|first, _| first <= fired);
        }
        check_no_skipped_ticks(*schedule, decided, findings);
    }
}

/// Checks that the log has an outcome for every scheduled time of a schedule. One may be missing, because it can be
/// waiting for quota.
fn check_no_skipped_ticks(schedule: u64, decided: &Decided, findings: &mut Findings) {
    let ends = decided.values();
    let steps = ends.zip(decided.iter().skip(1));
    let steps: Vec<(u64, Line)> = steps
        .map(|((end, _), (next, (_, line)))| (next.saturating_sub(*end), *line))
        .collect();
    let Some(least) = steps.iter().map(|(step, _)| *step).filter(|step| *step > 0).min() else {
        return;
    };
    let missing: u64 = steps.iter().map(|(step, _)| (step / least).saturating_sub(1)).sum();
    findings.count_checked(1);
    let gap = steps.iter().find(|(step, _)| *step > least);
    if let Some((_, line)) = gap.filter(|_| missing > 1) {
        findings.add_violation([*line], || {
            format!("{missing} ticks of schedule {schedule} were passed over")
        });
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| history.push(applied(20, vec![ticked(NOW, A)])),
                &|history| history.push(applied(20, vec![ticked(NOW + 1_000, B)])),
                &|history| history.push(applied(20, vec![ticked(NOW + 9_000, id(9))])),
            ],
        );
    }
}
