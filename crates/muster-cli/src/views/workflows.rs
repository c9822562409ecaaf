//! Formats workflows as list rows and as a graph.

use std::collections::HashMap;
use std::fmt::Write;
use std::time::SystemTime;

use muster_client::{JobState, MemberJob, Need, WorkflowCondition, WorkflowInfo};

use crate::output::human;
use crate::output::json;

pub(crate) const HEADINGS: [&str; 7] = ["ID", "NAME", "STATE", "JOBS", "FINISHED", "FAILED", "STARTED"];

/// The maximum number of indentation levels in the tree of a workflow's jobs. Deeper jobs are drawn at the last level's
/// indentation.
const INDENTED_MAX: usize = 20;
/// The maximum length of an error message next to a job in the tree of a workflow, in characters.
const ERROR_CHARS: usize = 60;

pub(crate) fn row(workflow: &WorkflowInfo, now: SystemTime) -> Vec<String> {
    vec![
        workflow.id.clone(),
        human::shorten(&workflow.name, 40),
        workflow.state.as_str().to_owned(),
        human::count(workflow.jobs.into()),
        human::count(finished_jobs(workflow).into()),
        human::count((workflow.dead + workflow.expired).into()),
        human::relative(workflow.created_at, now),
    ]
}

fn finished_jobs(workflow: &WorkflowInfo) -> u32 {
    workflow.succeeded + workflow.dead + workflow.cancelled + workflow.expired + workflow.skipped
}

/// Formats the detail page of a workflow: its fields, followed by its graph.
pub(crate) fn page(workflow: &WorkflowInfo, now: SystemTime) -> String {
    let mut page = String::new();
    let instant = |at: Option<SystemTime>| Some(format!("{} ({})", json::rfc3339(at?)?, human::relative(at, now)));
    let counts = [
        ("succeeded", workflow.succeeded),
        ("dead", workflow.dead),
        ("expired", workflow.expired),
        ("cancelled", workflow.cancelled),
        ("skipped", workflow.skipped),
        ("unfinished", workflow.jobs - finished_jobs(workflow)),
    ];
    let counts = counts.iter().filter(|(_, count)| *count > 0);
    let counts: Vec<String> = counts
        .map(|(what, count)| format!("{} {what}", human::count((*count).into())))
        .collect();
    let retries = (workflow.retries > 0).then(|| human::count(workflow.retries.into()));
    for (name, value) in [
        ("workflow", Some(workflow.id.clone())),
        ("name", Some(workflow.name.clone())),
        ("state", Some(workflow.state.as_str().to_owned())),
        ("jobs", Some(counts.join(", "))),
        ("begun", instant(workflow.created_at)),
        ("ended", instant(workflow.ended_at)),
        ("retries", retries),
    ] {
        if let Some(value) = value.filter(|value| !value.is_empty()) {
            let _ = writeln!(page, "{}", crate::output::table::fact(name, value));
        }
    }
    page.push('\n');
    page.push_str(&graph(&workflow.members));
    page
}

/// Draws a workflow's jobs as a tree, with each job under the last of its parents. Its other parents are listed on the
/// job's line.
fn graph(members: &[MemberJob]) -> String {
    let index_of: HashMap<&str, usize> = members
        .iter()
        .zip(0..)
        .map(|(job, at)| (job.name.as_str(), at))
        .collect();
    let mut below: Vec<Vec<usize>> = vec![Vec::new(); members.len()];
    let mut stack = Vec::new();
    let mut above = vec![None; members.len()];
    for (at, job) in members.iter().enumerate() {
        let parents = job.after.iter().filter_map(|parent| index_of.get(parent.name.as_str()));
        above[at] = parents.copied().filter(|parent| *parent < at).max();
        match above[at] {
            Some(parent) => below[parent].push(at),
            None => stack.push((at, String::new(), String::new(), 0)),
        }
    }
    stack.reverse();
    let mut lines = Vec::with_capacity(members.len());
    while let Some((at, lead, indent, level)) = stack.pop() {
        lines.push((format!("{lead}{}", name(&members[at].name)), at));
        let children = &below[at];
        for (number, child) in children.iter().enumerate().rev() {
            let (branch, rest) = if number + 1 == children.len() {
                ("└─ ", "   ")
            } else {
                ("├─ ", "│  ")
            };
            let next = if level < INDENTED_MAX {
                format!("{indent}{rest}")
            } else {
                indent.clone()
            };
            stack.push((*child, format!("{indent}{branch}"), next, level + 1));
        }
    }
    let width = lines
        .iter()
        .map(|(drawn, _)| drawn.chars().count())
        .max()
        .unwrap_or_default();
    let mut text = String::new();
    for (drawn, at) in lines {
        let job = &members[at];
        let state = job.state.map_or("forgotten", JobState::as_str);
        let _ = write!(text, "{drawn:<width$}  {state:<10} {}", job.job);
        let above = above[at].map(|parent| members[parent].name.as_str());
        let mut conditions: Vec<String> = job.after.iter().filter_map(|parent| condition(parent, above)).collect();
        conditions.extend(job.when().map(|when| match when {
            WorkflowCondition::AnyFailed => "if any job fails".to_owned(),
            _ => "finally".to_owned(),
        }));
        if !conditions.is_empty() {
            let _ = write!(text, "  {}", human::shorten(&conditions.join(", "), ERROR_CHARS));
        }
        if let Some(failure) = job.failure.as_ref().filter(|_| job.state != Some(JobState::Succeeded)) {
            let _ = write!(text, "  {}", human::shorten(&failure.to_string(), ERROR_CHARS));
        }
        text.truncate(text.trim_end().len());
        text.push('\n');
    }
    text.truncate(text.trim_end().len());
    text
}

/// A job that is no longer retained has no name.
fn name(name: &str) -> &str {
    if name.is_empty() { "?" } else { name }
}

/// Describes a workflow job's dependency on `parent`, unless its position in the drawn tree already shows it. `above`
/// is the parent under which the job is drawn.
fn condition(parent: &muster_client::ParentJob, above: Option<&str>) -> Option<String> {
    let name = name(&parent.name);
    match parent.need {
        Need::Succeeded if above == Some(parent.name.as_str()) => None,
        Need::Succeeded => Some(format!("after {name}")),
        Need::Ended => Some(format!("after {name} with any outcome")),
        Need::Failed => Some(format!("if {name} fails")),
    }
}

#[cfg(test)]
mod tests {
    use muster_client::ParentJob;

    use super::*;

    fn job(name: &str, state: JobState, after: &[(&str, Need)]) -> MemberJob {
        let mut job = MemberJob::default();
        (job.name, job.job, job.state) = (name.to_owned(), format!("id-{name}"), Some(state));
        let parents = after.iter().map(|(name, need)| ParentJob {
            name: (*name).to_owned(),
            need: *need,
        });
        job.after = parents.collect();
        job
    }

    #[test]
    fn job_is_drawn_under_its_last_parent() {
        let members = [
            job("fetch", JobState::Succeeded, &[]),
            job("alarm", JobState::Cancelled, &[("fetch", Need::Failed)]),
            job("load", JobState::Running, &[("fetch", Need::Succeeded)]),
            job(
                "tidy",
                JobState::Blocked,
                &[("fetch", Need::Succeeded), ("load", Need::Ended)],
            ),
        ];
        let drawn = [
            "fetch       succeeded  id-fetch",
            "├─ alarm    cancelled  id-alarm  if fetch fails",
            "└─ load     running    id-load",
            "   └─ tidy  blocked    id-tidy  after fetch, after load with any outcome",
        ];
        assert_eq!(graph(&members).lines().collect::<Vec<_>>(), drawn);
    }

    #[test]
    fn indentation_of_long_chain_is_limited() {
        let name = |at: usize| format!("job{at}");
        let members: Vec<MemberJob> = (0..1_000)
            .map(|at| match at {
                0 => job("job0", JobState::Blocked, &[]),
                _ => job(&name(at), JobState::Blocked, &[(&name(at - 1), Need::Succeeded)]),
            })
            .collect();
        let drawn = graph(&members);
        assert_eq!(drawn.lines().count(), 1_000);
        assert!(drawn.lines().all(|line| line.chars().count() < 120));
    }
}
