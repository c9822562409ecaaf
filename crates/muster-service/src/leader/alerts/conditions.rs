//! Decides for which subjects (queues, kinds or schedules) an alert rule's condition holds, and describes each problem.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use muster_core::{
    AlertCondition, AlertGrouping, AlertRow, AlertRule, Cause, Counts, JobState, LaneLoad, Millis, Name, Resolution,
    ScheduleView, StatsRow, TickOutcome, Timestamp, instant_text,
};

use super::patterns::Affected;

/// The available and blocked jobs of one queue and kind, for evaluating alert rules.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Waiting {
    available: u64,
    /// The longest wait of a job that is not paused.
    longest: Option<Millis>,
    /// The longest wait of a job that is not paused and that no worker accepts, except workers that are draining.
    longest_unserved: Option<Millis>,
    /// The number of ordering keys in which the first job behind a dead job has this queue and kind.
    pub(super) blocked_keys: u64,
}

impl Waiting {
    pub(super) fn of(lane: &LaneLoad, now: Timestamp) -> Self {
        let longest = lane
            .oldest
            .filter(|_| !lane.paused)
            .map(|since| now.saturating_sub(since));
        Self {
            available: lane.available,
            longest,
            longest_unserved: longest.filter(|_| !lane.served || lane.draining),
            blocked_keys: 0,
        }
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.available += other.available;
        self.blocked_keys += other.blocked_keys;
        self.longest = self.longest.max(other.longest);
        self.longest_unserved = self.longest_unserved.max(other.longest_unserved);
    }
}

/// The statistics, waiting jobs and schedules against which one tenant's alert rules are evaluated.
#[derive(Default)]
pub(super) struct Observations {
    /// The current wall-clock time.
    pub(super) now: Timestamp,
    pub(super) minutes: Vec<StatsRow>,
    /// The available and blocked jobs, by queue and kind.
    pub(super) waiting: BTreeMap<(Name, Name), Waiting>,
    /// The schedules whose latest run failed, or that recently missed a scheduled time.
    pub(super) schedules: Vec<ScheduleView>,
    /// The queues and kinds that alert rules ignore entirely, so that a failing notification cannot cause another one.
    pub(super) ignored: BTreeSet<(Name, Name)>,
    /// For rules with a tenant pattern, the tenants that contribute to each alert, by rule and subject.
    pub(super) affected: BTreeMap<(Name, Name), Affected>,
}

fn readable(time: Millis) -> String {
    muster_text::duration::show(Duration::from_secs(time / 1_000))
}

/// Describes the jobs that an alert covers, as a suffix such as " of kind mail in queue default" for a phrase such as
/// "3 jobs".
fn scope(rule: &AlertRule, subject: &str) -> String {
    let name = |grouping, selected: &str| {
        if rule.grouping == grouping {
            subject.to_owned()
        } else {
            selected.to_owned()
        }
    };
    let part = |prefix: &str, name: String| {
        if name.is_empty() {
            name
        } else {
            format!(" {prefix} {name}")
        }
    };
    part("of kind", name(AlertGrouping::Kind, &rule.kind)) + &part("in queue", name(AlertGrouping::Queue, &rule.queue))
}

/// Describes a schedule's failed run or missed scheduled time for an alert, if it has one. Missed times count only
/// since the wall-clock time `from`.
pub(super) fn schedule_problem(schedule: &ScheduleView, from: Timestamp) -> Option<String> {
    let name = &schedule.row.name;
    let mut recent = schedule
        .ticks
        .records
        .iter()
        .rev()
        .take_while(|record| record.at >= from);
    let missed = recent.find_map(|record| match &record.outcome {
        TickOutcome::Missed => Some(format!(
            "Schedule {name} missed its tick at {}.",
            instant_text(record.last)
        )),
        TickOutcome::Refused(reason) => Some(format!(
            "The job of schedule {name} for {} was rejected: {reason}.",
            instant_text(record.last)
        )),
        // A single skipped tick is the normal effect of the overlap policy on a run that is slightly late.
        TickOutcome::Overlapped if record.cause == Cause::Tick && record.count > 1 => Some(format!(
            "Schedule {name} skipped {} ticks in a row, most recently at {}, because an earlier job had not finished.",
            record.count,
            instant_text(record.last)
        )),
        _ => None,
    });
    let failed = schedule
        .ticks
        .last_run
        .as_ref()
        .filter(|run| matches!(run.state, JobState::Dead | JobState::Expired));
    let failed = failed.map(|run| {
        format!(
            "The latest run of schedule {name}, job {}, {}.",
            run.job,
            if run.state == JobState::Dead {
                "is dead"
            } else {
                "has expired"
            }
        )
    });
    failed.or(missed).filter(|_| schedule.row.paused.is_none())
}

impl Observations {
    /// Returns the alert subject under which a rule counts the jobs of this queue and kind: the queue, the kind, or an
    /// empty name for the total. Returns `None` if the rule ignores these jobs.
    fn subject(&self, rule: &AlertRule, queue: &Name, kind: &Name) -> Option<Name> {
        let is_selected = rule.selects(queue, kind);
        (is_selected && !self.ignored.contains(&(queue.clone(), kind.clone()))).then(|| match rule.grouping {
            AlertGrouping::Kind => kind.clone(),
            AlertGrouping::Queue => queue.clone(),
            AlertGrouping::Total => Name::default(),
        })
    }

    /// Returns the queues, kinds or schedules for which the alert rule's condition holds, each with a description of
    /// the problem.
    pub(super) fn problems(&self, row: &AlertRow) -> BTreeMap<Name, String> {
        let mut problems = self.summaries(row);
        for (subject, summary) in &mut problems {
            summary.extend((self.affected.get(&(row.rule.name.clone(), subject.clone()))).map(Affected::sentence));
        }
        problems
    }

    fn summaries(&self, row: &AlertRow) -> BTreeMap<Name, String> {
        let rule = &row.rule;
        let from = self.now.saturating_sub(rule.window);
        if rule.condition == AlertCondition::Schedule {
            let selected = self.schedules.iter().filter(|schedule| {
                let job = &schedule.row.spec.job;
                (rule.schedule.is_empty() || rule.schedule == schedule.row.name)
                    && self.subject(rule, &job.queue, &job.kind).is_some()
            });
            return selected
                .filter_map(|schedule| Some((schedule.row.name.clone(), schedule_problem(schedule, from)?)))
                .collect();
        }
        let mut subjects: BTreeMap<Name, (Counts, Waiting)> = BTreeMap::new();
        let minutes = self
            .minutes
            .iter()
            .filter(|minute| minute.from >= Resolution::Minute.floor(from));
        for series in minutes.flat_map(|minute| &minute.series) {
            if let Some(subject) = self.subject(rule, &series.queue, &series.kind) {
                subjects.entry(subject).or_default().0.add(&series.counts);
            }
        }
        for ((queue, kind), waiting) in &self.waiting {
            if let Some(subject) = self.subject(rule, queue, kind) {
                subjects.entry(subject).or_default().1.add(waiting);
            }
        }
        let problems = subjects.into_iter().filter_map(|(subject, (counts, waiting))| {
            let is_firing = row.is_firing(&subject);
            let summary = problem(rule, &scope(rule, &subject), &counts, &waiting, is_firing)?;
            Some((subject, summary))
        });
        problems.collect()
    }

    /// Returns the first future wall-clock time at which the rule's condition could change although no job does: a
    /// wait exceeds the threshold, or an observation leaves the window.
    pub(super) fn next_change(&self, rule: &AlertRule) -> Option<Timestamp> {
        let is_future = |at: &Timestamp| *at > self.now;
        let exceeds = |most: Millis, wait_of: fn(&Waiting) -> Option<Millis>| {
            let selected = self
                .waiting
                .iter()
                .filter(|((queue, kind), _)| rule.selects(queue, kind));
            let waits = selected.filter_map(|(_, waiting)| wait_of(waiting));
            waits
                .map(|wait| (self.now + most + 1).saturating_sub(wait))
                .filter(is_future)
                .min()
        };
        match rule.condition {
            AlertCondition::FailureRate { .. } | AlertCondition::DeadJobs(_) | AlertCondition::ExpiredJobs(_) => {
                let is_active = |minute: &&StatsRow| minute.series.iter().any(|series| series.counts.activity() > 0);
                let minutes = self.minutes.iter().filter(is_active);
                minutes
                    .map(|minute| minute.from + Resolution::Minute.step() + rule.window)
                    .filter(is_future)
                    .min()
            }
            AlertCondition::Latency(most) => exceeds(most, |waiting| waiting.longest),
            AlertCondition::NoWorkers(most) => exceeds(most, |waiting| waiting.longest_unserved),
            AlertCondition::Schedule => {
                let records = self.schedules.iter().flat_map(|schedule| &schedule.ticks.records);
                records
                    .map(|record| record.at + rule.window + 1)
                    .filter(is_future)
                    .min()
            }
            AlertCondition::Backlog(_) | AlertCondition::BlockedKeys(_) => None,
        }
    }
}

fn problem(rule: &AlertRule, scope: &str, counts: &Counts, waiting: &Waiting, is_firing: bool) -> Option<String> {
    let window = readable(rule.window);
    let cause = counts
        .last_failure
        .as_ref()
        .map(|failure| format!(" The latest error is {:?} in job {}.", failure.class, failure.job));
    let cause = cause.unwrap_or_default();
    let notifications = counts.notifications;
    let failed = counts.failed - notifications.failed;
    let attempts = failed + (counts.succeeded - notifications.succeeded);
    let (dead, expired) = (counts.dead - notifications.dead, counts.expired - notifications.expired);
    match rule.condition {
        AlertCondition::FailureRate { percent, min_attempts } => {
            // Backoff reduces the number of attempts, which must not resolve an alert while they still fail.
            let is_enough = is_firing || attempts >= min_attempts.into();
            (is_enough && failed * 100 > attempts * u64::from(percent))
                .then(|| format!("{failed} of {attempts} attempts{scope} failed in the last {window}.{cause}"))
        }
        AlertCondition::DeadJobs(least) => (dead >= least).then(|| {
            let jobs = if dead == 1 { "job" } else { "jobs" };
            format!("{dead} {jobs}{scope} became dead in the last {window}.{cause}")
        }),
        AlertCondition::ExpiredJobs(least) => (expired >= least).then(|| {
            let jobs = if expired == 1 { "job" } else { "jobs" };
            format!("{expired} {jobs}{scope} expired in the last {window}.")
        }),
        AlertCondition::BlockedKeys(least) => (waiting.blocked_keys >= least).then(|| {
            let keys = if waiting.blocked_keys == 1 { "key" } else { "keys" };
            format!(
                "Jobs{scope} are waiting behind a dead job in {} ordering {keys}.",
                waiting.blocked_keys
            )
        }),
        AlertCondition::Latency(most) => waiting.longest.filter(|wait| *wait > most).map(|wait| {
            format!(
                "The oldest available job{scope} has waited for {}; the threshold is {}.",
                readable(wait),
                readable(most)
            )
        }),
        AlertCondition::Backlog(most) => (waiting.available > most).then(|| {
            format!(
                "The number of available jobs{scope} is {}; the threshold is {most}.",
                waiting.available
            )
        }),
        AlertCondition::NoWorkers(most) => waiting.longest_unserved.filter(|wait| *wait > most).map(|wait| {
            format!(
                "No connected worker accepts jobs{scope}. The oldest has waited for {}.",
                readable(wait)
            )
        }),
        AlertCondition::Schedule => None,
    }
}

#[cfg(test)]
pub(super) mod tests {
    use muster_core::{FiringAlert, NotificationCounts, Series, TenantId};

    use super::*;

    const NOW: Timestamp = 6_000_000;

    pub(in crate::leader::alerts) fn row(condition: AlertCondition, grouping: AlertGrouping) -> AlertRow {
        let none = Name::default;
        let rule = AlertRule {
            name: "rule".into(),
            condition,
            window: 120_000,
            queue: none(),
            kind: none(),
            schedule: none(),
            grouping,
            notify: Vec::new(),
            min_duration: 0,
            tenants: "".into(),
        };
        AlertRow {
            tenant: TenantId(1),
            rule,
            revision: 1,
            firing: Vec::new(),
            silenced_until: 0,
            silence_note: none(),
        }
    }

    fn minute(age: Millis, kind: &str, failed: u64, succeeded: u64) -> StatsRow {
        let counts = Counts {
            failed,
            succeeded,
            ..Counts::default()
        };
        let series = vec![Series {
            tenant: TenantId(1),
            queue: "q".into(),
            kind: kind.into(),
            counts,
        }];
        StatsRow {
            tenant: TenantId(1),
            from: NOW - age,
            minute: 0,
            series,
        }
    }

    #[test]
    fn failure_rate_fires_per_kind_in_window_and_ignores_notifications() {
        let minutes = vec![
            minute(0, "mail", 6, 4),
            minute(0, "sms", 2, 0),
            minute(180_000, "old", 9, 0),
            minute(0, "page", 9, 0),
            minute(0, "ok", 0, 90),
        ];
        let seen = Observations {
            now: NOW,
            minutes,
            ignored: [("q".into(), "page".into())].into(),
            ..Observations::default()
        };
        let mut rule = row(
            AlertCondition::FailureRate {
                percent: 50,
                min_attempts: 5,
            },
            AlertGrouping::Kind,
        );
        assert_eq!(
            seen.problems(&rule),
            [(
                "mail".into(),
                "6 of 10 attempts of kind mail failed in the last 2m.".to_owned()
            )]
            .into()
        );

        rule.firing.push(FiringAlert {
            subject: "sms".into(),
            since: 0,
            summary: "".into(),
            fired_under: None,
        });
        assert!(
            seen.problems(&rule).contains_key("sms"),
            "a firing alert does not need the minimum sample"
        );
        rule.rule.grouping = AlertGrouping::Total;
        assert!(seen.problems(&rule).is_empty());
    }

    #[test]
    fn outcomes_of_notifications_are_subtracted() {
        let mut shared = minute(0, "mail", 5, 9);
        let counts = &mut shared.series[0].counts;
        (counts.dead, counts.expired) = (3, 4);
        counts.notifications = NotificationCounts {
            succeeded: 8,
            failed: 3,
            dead: 2,
            expired: 4,
        };
        let seen = Observations {
            now: NOW,
            minutes: vec![shared],
            ..Observations::default()
        };
        let summary = |condition| seen.problems(&row(condition, AlertGrouping::Total)).remove("");
        let failure_rate = AlertCondition::FailureRate {
            percent: 50,
            min_attempts: 1,
        };
        assert_eq!(summary(failure_rate).unwrap(), "2 of 3 attempts failed in the last 2m.");
        assert_eq!(
            summary(AlertCondition::DeadJobs(1)).unwrap(),
            "1 job became dead in the last 2m."
        );
        assert_eq!(summary(AlertCondition::ExpiredJobs(1)), None);
    }

    #[test]
    fn waiting_jobs_are_compared_with_each_threshold() {
        let waiting = Waiting {
            available: 10,
            longest: Some(9_000),
            longest_unserved: Some(3_000),
            blocked_keys: 2,
        };
        let seen = Observations {
            now: NOW,
            waiting: [(("q".into(), "mail".into()), waiting)].into(),
            ..Observations::default()
        };
        let fires = |condition| seen.problems(&row(condition, AlertGrouping::Queue)).contains_key("q");
        assert!(fires(AlertCondition::Backlog(9)) && !fires(AlertCondition::Backlog(10)));
        assert!(fires(AlertCondition::Latency(8_999)) && !fires(AlertCondition::Latency(9_000)));
        assert!(fires(AlertCondition::NoWorkers(2_999)) && !fires(AlertCondition::NoWorkers(3_000)));
        assert!(fires(AlertCondition::BlockedKeys(2)) && !fires(AlertCondition::BlockedKeys(3)));

        let next_change = |condition| seen.next_change(&row(condition, AlertGrouping::Queue).rule);
        assert_eq!(next_change(AlertCondition::Latency(9_000)), Some(NOW + 1));
        assert_eq!(next_change(AlertCondition::Latency(8_999)), None);
        assert_eq!(next_change(AlertCondition::NoWorkers(9_000)), Some(NOW + 6_001));
    }
}
