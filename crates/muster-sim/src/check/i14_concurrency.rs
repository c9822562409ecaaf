//! I14: concurrency limits are never exceeded. Checked at every job start in the log and, for limit rules that never
//! changed, against the attempts that workers recorded and whose reports were accepted.

use std::collections::HashMap;

use crate::check::Findings;
use crate::check::rules::{ExternalLimiter, Limiter, Rules, StableRules, limiters};
use crate::facts::{Facts, Fast, Line};
use crate::history::{Effect, Id, JobState, Micros};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    check_externally(facts, findings);
    check_against_log(facts, findings);
}

fn check_externally(facts: &Facts, findings: &mut Findings) {
    if facts.rules.is_empty() {
        return;
    }
    let mut settled = StableRules::new(facts);
    let asks = facts.requests_by_job();
    // At equal times, ends sort before starts.
    let mut edges: Vec<(ExternalLimiter, Micros, bool, Line)> = Vec::new();
    for attempt in facts.attempts.iter().filter(|attempt| attempt.accepted.is_some()) {
        let (Some(ask), Some(started), Some((ended, _))) = (asks[attempt.job as usize], attempt.started, attempt.ended)
        else {
            continue;
        };
        if ended.at <= started.at {
            // An attempt of zero duration cannot overlap another attempt.
            continue;
        }
        for (limiter, _) in settled.limiters(ask) {
            let rule = settled.of(limiter).filter(|(rule, _)| rule.concurrency > 0);
            if rule.is_some_and(|(_, since)| since.before(facts, attempt, ask)) {
                edges.push((limiter, started.at, true, started.line));
                edges.push((limiter, ended.at, false, ended.line));
            }
        }
    }
    edges.sort_unstable();
    let mut running: Option<(ExternalLimiter, u32)> = None;
    for (limiter, at, begins, line) in edges {
        findings.count_checked(1);
        let before = running
            .filter(|(other, _)| *other == limiter)
            .map_or(0, |(_, count)| count);
        let count = if begins { before + 1 } else { before.saturating_sub(1) };
        running = Some((limiter, count));
        let max_running = settled.of(limiter).map_or(u32::MAX, |(rule, _)| rule.concurrency);
        if begins && count > max_running {
            findings.add_violation([line], || {
                format!(
                    "{count} jobs of {} {:?} of {:?} ran at {at} µs, allowed are {max_running}",
                    limiter.level.as_str(),
                    facts.name(limiter.name),
                    facts.name(limiter.tenant)
                )
            });
        }
    }
}

/// The limiters of a live job, and whether the job is running.
type Live = (Vec<(Limiter, u32)>, bool);

fn check_against_log(facts: &Facts, findings: &mut Findings) {
    let mut rules = Rules::default();
    let mut running: HashMap<Limiter, u32, Fast> = HashMap::default();
    let mut jobs: HashMap<Id, Live, Fast> = HashMap::default();
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            rules.follow(effect);
            match effect {
                Effect::Accepted(job) => {
                    jobs.insert(job.job, (limiters(job), false));
                }
                Effect::Entered { job, state } | Effect::Ended { job, state, .. } => {
                    let Some((own, runs)) = jobs.get_mut(job) else {
                        continue;
                    };
                    let was = std::mem::replace(runs, *state == JobState::Running);
                    if was == *runs {
                        continue;
                    }
                    for (limiter, _) in &*own {
                        // Avoid cloning the limiter if it is already in the map.
                        let count = match running.get_mut(limiter) {
                            Some(count) => count,
                            None => running.entry(limiter.clone()).or_default(),
                        };
                        if was {
                            *count = count.saturating_sub(1);
                            continue;
                        }
                        *count += 1;
                        let max_running = rules.of(limiter).map_or(0, |rule| rule.concurrency);
                        findings.count_checked(u64::from(max_running > 0));
                        if max_running > 0 && *count > max_running {
                            let count = *count;
                            findings.add_violation([entry.line], || {
                                format!(
                                    "at index {index} job {job} is number {count} of {limiter:?}, allowed are {max_running}"
                                )
                            });
                        }
                    }
                    if state.is_terminal() {
                        jobs.remove(job);
                    }
                }
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    #[test]
    fn zero_duration_attempt_overlaps_nothing() {
        accept(super::check, &|history| {
            limit(history, LimitLevel::Key, "solo", None, 1);
            for (number, at) in [(9, 101_000), (10, 103_000)] {
                let mut args = args(id(number), None);
                args.claims.limit_keys = vec![("solo".into(), 1)];
                history.extend(enqueue(9, number as u32, args, Some((id(number), false))));
                let length = if number == 9 { 0 } else { 1_000 };
                replace_attempt(
                    history,
                    [at, at + length, at + 2_000],
                    id(number),
                    (number as u64) << 24,
                    How::Succeeded,
                );
            }
        });
    }

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| limit(history, LimitLevel::Tenant, "*", None, 1),
                &|history| {
                    limit(history, LimitLevel::Queue, "m*", None, 2);
                    history.extend(enqueue(9, 1, args(id(9), None), Some((id(9), false))));
                    replace_attempt(history, [11_000, 19_000, 20_000], id(9), 5 << 24, How::Succeeded);
                },
                &|history| {
                    // A general rule allows both jobs to run, but a more specific rule does not.
                    let effects = vec![
                        limited(LimitLevel::Key, "*", None, 5),
                        limited(LimitLevel::Key, "k", None, 1),
                        with_key(id(9), "k", 1),
                        with_key(id(10), "k", 1),
                    ];
                    history.push(applied(20, effects));
                    let running = [id(9), id(10)].map(|job| entered(job, JobState::Running));
                    history.push(applied(21, running.to_vec()));
                },
                &|history| {
                    // Two tenants run one job each under a shared limit of one.
                    let Effect::Limit(mut rule) = limited(LimitLevel::Kind, "*", None, 1) else {
                        return;
                    };
                    (rule.selector.tenants, rule.selector.shared) = ("*".into(), true);
                    let other = accepted_as(id(10), |job| job.tenant = "other".into());
                    history.push(applied(20, vec![Effect::Limit(rule), accepted(id(9), 0), other]));
                    let running = [id(9), id(10)].map(|job| entered(job, JobState::Running));
                    history.push(applied(21, running.to_vec()));
                },
                &|history| {
                    // A deleted rule must not override the remaining rule.
                    let wide = limited(LimitLevel::Kind, "*", None, 1);
                    let narrow = limited(LimitLevel::Kind, "send", None, 0);
                    let Effect::Limit(rule) = &narrow else { return };
                    let gone = Effect::LimitGone(rule.selector.clone());
                    let effects = vec![wide, narrow.clone(), gone, accepted(id(9), 0), accepted(id(10), 0)];
                    history.push(applied(20, effects));
                    let running = [id(9), id(10)].map(|job| entered(job, JobState::Running));
                    history.push(applied(21, running.to_vec()));
                },
            ],
        );
    }
}
