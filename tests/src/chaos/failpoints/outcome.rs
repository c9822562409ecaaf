//! The results of a failpoint campaign.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use super::plan::{Action, Role, UNREACHABLE};
use super::points::Point;
use crate::chaos::Report;

/// The results of a failpoint campaign: which failpoints fired, and the report of each cluster that was used.
pub struct Outcome {
    pub(super) points: Vec<Point>,
    /// For each failpoint name, injected action and node role: how often the failpoint fired, and whether the process
    /// exited.
    pub(super) tried: BTreeMap<(String, Action, Role), (u64, bool)>,
    /// The number of failpoint trials that were skipped because time ran out.
    pub(super) left: usize,
    /// The chaos run report of each cluster on which failpoints were tested.
    pub(super) reports: Vec<Report>,
    pub(super) time: Duration,
}

impl Outcome {
    /// Returns whether all runs passed, and every tested failpoint was hit or is known to be unreachable.
    pub fn passed(&self) -> bool {
        self.missed_points().is_empty() && self.reports.iter().all(Report::passed)
    }

    /// Returns the directories in which logs, data and histories were kept.
    pub fn kept(&self) -> impl Iterator<Item = &std::path::Path> {
        self.reports.iter().filter_map(|report| report.kept.as_deref())
    }

    fn hits(&self, point: &Point) -> u64 {
        let tries = self.tries(point);
        tries.map(|(_, (hits, _))| hits).sum()
    }

    fn tries(&self, point: &Point) -> impl Iterator<Item = ((Action, Role), (u64, bool))> {
        let ours = self.tried.iter().filter(|((name, ..), _)| *name == point.name);
        ours.map(|((_, action, role), tried)| ((*action, *role), *tried))
    }

    /// Returns the failpoints that were tested and expected to be reachable, but were never hit.
    fn missed_points(&self) -> Vec<&Point> {
        let reached = |point: &&Point| self.hits(point) > 0 || self.tries(point).next().is_none();
        let known = |point: &&Point| UNREACHABLE.iter().any(|(name, _)| *name == point.name);
        let all = self.points.iter();
        all.filter(|point| !reached(point) && !known(point)).collect()
    }

    /// Formats a table cell that describes the result of one action at a failpoint, for each node role on which it was
    /// tried.
    fn cell(&self, point: &Point, wanted: Action) -> String {
        let tries = self.tries(point).filter(|((action, _), _)| *action == wanted);
        let words = tries.map(|((_, role), tried)| {
            let what = match tried {
                (0, _) => "NOT HIT".to_owned(),
                (_, true) if wanted == Action::Fail => "ended".to_owned(),
                (_, true) => "died".to_owned(),
                (hits, false) => format!("{hits}×"),
            };
            format!("{} {what}", role.name())
        });
        words.collect::<Vec<_>>().join(", ")
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = self
            .points
            .iter()
            .map(|point| point.name.len())
            .max()
            .unwrap_or_default();
        writeln!(f, "{:width$}  {:32}  {:38}  pause", "point", "die", "fail")?;
        for point in &self.points {
            let [die, fail, pause] = Action::ALL.map(|action| self.cell(point, action));
            let fail = if point.fails { fail } else { "–".to_owned() };
            writeln!(f, "{:width$}  {die:32}  {fail:38}  {pause}", point.name)?;
        }
        let hit = self.points.iter().filter(|point| self.hits(point) > 0).count();
        let acted: u64 = self.tried.values().map(|(hits, _)| hits).sum();
        let ended = self.tried.values().filter(|(_, ended)| *ended).count();
        let missed = self.tried.values().filter(|(hits, _)| *hits == 0).count();
        writeln!(
            f,
            "\n{hit} of {} points hit, {acted} times; {} of {} combinations of point, action and node; processes ended {ended} times; \
             {:.1} min",
            self.points.len(),
            self.tried.len() - missed,
            self.tried.len(),
            self.time.as_secs_f64() / 60.0
        )?;
        let checked: u64 = self.reports.iter().map(|report| report.tally.checked()).sum();
        let calls: u64 = self
            .reports
            .iter()
            .flat_map(|report| report.calls.values())
            .flatten()
            .sum();
        let violations: u64 = self.reports.iter().map(|report| report.tally.violations()).sum();
        writeln!(
            f,
            "{} clusters, {calls} calls, {checked} things judged, {violations} violations",
            self.reports.len()
        )?;
        for report in self.reports.iter().filter(|report| report.tally.violations() > 0) {
            write!(f, "{}", report.tally)?;
        }
        for complaint in self.reports.iter().flat_map(|report| &report.complaints) {
            writeln!(f, "wrong: {complaint}")?;
        }
        for point in self.missed_points() {
            writeln!(f, "never hit: {} ({})", point.name, point.file)?;
        }
        for (name, reason) in UNREACHABLE {
            let hits = self
                .points
                .iter()
                .find(|point| point.name == *name)
                .map(|point| self.hits(point));
            match hits {
                Some(0) => writeln!(f, "out of reach: {name}: {reason}")?,
                Some(_) => writeln!(f, "{name} was hit, so it is not out of reach")?,
                None => {}
            }
        }
        if self.left > 0 {
            writeln!(f, "no time was left for {} trials", self.left)?;
        }
        write!(
            f,
            "{}",
            if self.passed() {
                "Nothing is wrong."
            } else {
                "Something is wrong."
            }
        )
    }
}
