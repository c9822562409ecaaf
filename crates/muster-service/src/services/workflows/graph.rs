//! Validates and converts the job graph of a workflow request.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};

use muster_core::ranges::{WORKFLOW_EDGES_MAX, WORKFLOW_JOBS_MAX};
use muster_core::{JobId, JobSpec, Need, Parent, WorkflowJob};
use muster_proto::v1;

use crate::bounds::JOBS_BYTES_MAX;
use crate::errors::Reason;
use crate::errors::Violation;
use crate::validate::{self, Context, required, shown};

/// The maximum number of job names that an error lists for a cycle.
const CYCLE_NAMES_MAX: usize = 10;

/// The jobs of a workflow in topological order, and the index of each in the request.
pub(super) struct Graph {
    pub(super) jobs: Vec<JobSpec>,
    pub(super) given: Vec<usize>,
}

/// Validates the jobs of the workflow `id`, which belongs to `tenant`, and sorts them topologically.
pub(super) fn graph(
    given: Vec<v1::WorkflowJob>,
    id: JobId,
    tenant: &str,
    context: &mut Context,
) -> Result<Graph, Violation> {
    check_size(&given)?;
    let mut parents = parents(&given)?;
    add_conditions(&given, &mut parents)?;
    let mut order = order(&given, &parents)?;
    if given
        .iter()
        .any(|job| job.job.as_ref().is_some_and(|job| !job.ordering_key.is_empty()))
    {
        pull_parents_forward(&mut order, &parents);
    }
    let mut position_of = vec![0; given.len()];
    for (position, at) in (0..).zip(&order) {
        position_of[*at] = position;
    }
    let mut given: Vec<Option<v1::WorkflowJob>> = given.into_iter().map(Some).collect();
    let mut jobs = Vec::with_capacity(order.len());
    for (position, at) in (0..).zip(&order) {
        let Some(job) = given[*at].take() else { continue };
        let mut edges: Vec<Parent> = parents[*at]
            .iter()
            .map(|(parent, need)| Parent {
                position: position_of[*parent],
                need: *need,
            })
            .collect();
        edges.sort_unstable();
        let path = |violation: Violation| violation.within(&format!("jobs[{at}].job"));
        let mut spec = spec(job.job.unwrap_or_default(), id.member(position), tenant, context).map_err(path)?;
        spec.extras.get_or_insert_default().member = Some(Box::new(WorkflowJob {
            workflow: id,
            position,
            name: job.name.into(),
            parents: edges,
        }));
        jobs.push(spec);
    }
    Ok(Graph { jobs, given: order })
}

fn check_size(given: &[v1::WorkflowJob]) -> Result<(), Violation> {
    if given.is_empty() {
        return Err(required("jobs", "1 to 10000 jobs"));
    }
    validate::count("jobs", given.len(), WORKFLOW_JOBS_MAX)?;
    let payloads = given.iter().filter_map(|job| job.job.as_ref()?.payload.as_ref());
    let bytes: usize = payloads.map(|payload| payload.data.len()).sum();
    if bytes > JOBS_BYTES_MAX {
        let (given, allowed) = (
            format!("{bytes} bytes of payloads in total"),
            format!("at most {JOBS_BYTES_MAX} bytes"),
        );
        return Err(Violation::new(Reason::RequestTooLarge, "jobs", given, allowed));
    }
    let edges = given.iter().map(|job| job.after.len()).sum();
    validate::count("jobs.after", edges, WORKFLOW_EDGES_MAX)
}

fn spec(mut job: v1::JobSpec, id: JobId, tenant: &str, context: &mut Context) -> Result<JobSpec, Violation> {
    let given = [
        (
            "id",
            !job.id.is_empty(),
            "no value, because job ids are derived from the workflow id",
        ),
        (
            "idempotency_key",
            !job.idempotency_key.is_empty(),
            "no value, because the workflow id already identifies a retry",
        ),
        ("unique", job.unique.is_some(), "no value for a job in a workflow"),
        ("batch", !job.batch.is_empty(), "no value for a job in a workflow"),
        (
            "tenant",
            !job.tenant.is_empty() && job.tenant != tenant,
            "no value, because a workflow belongs to the tenant of the call",
        ),
    ];
    if let Some((field, _, allowed)) = given.into_iter().find(|(_, given, _)| *given) {
        return Err(Violation::new(Reason::FieldsExclusive, field, "given", allowed));
    }
    job.id = id.to_string();
    validate::job_spec(job, context)
}

/// Returns the parents of each job, as indices into the request.
fn parents(given: &[v1::WorkflowJob]) -> Result<Vec<Vec<(usize, Need)>>, Violation> {
    let mut names: HashMap<&str, usize> = HashMap::with_capacity(given.len());
    for (at, job) in given.iter().enumerate() {
        let field = || format!("jobs[{at}].name");
        validate::name("name", &job.name).map_err(|violation| violation.within(&format!("jobs[{at}]")))?;
        if let Some(first) = names.insert(&job.name, at) {
            let value = format!("{}, the same as jobs[{first}]", shown(&job.name));
            return Err(Violation::new(Reason::Duplicate, field(), value, "unique names"));
        }
    }
    let mut all = Vec::with_capacity(given.len());
    for (at, job) in given.iter().enumerate() {
        let mut own: Vec<(usize, Need)> = Vec::with_capacity(job.after.len());
        for (number, parent) in job.after.iter().enumerate() {
            let wrong = |reason, field, value: String, allowed: &str| {
                Violation::new(reason, format!("jobs[{at}].after[{number}].{field}"), value, allowed)
            };
            let Some(position) = names.get(parent.name.as_str()) else {
                let allowed = "the name of a job in this workflow";
                return Err(wrong(Reason::GraphInvalid, "name", shown(&parent.name), allowed));
            };
            let need = match v1::ParentNeed::try_from(parent.need) {
                Ok(v1::ParentNeed::Unspecified | v1::ParentNeed::Succeeded) => Need::Succeeded,
                Ok(v1::ParentNeed::Ended) => Need::Ended,
                Ok(v1::ParentNeed::Failed) => Need::Failed,
                Err(_) => {
                    let allowed = "1 (succeeded), 2 (ended) or 3 (failed)";
                    return Err(wrong(Reason::EnumInvalid, "need", parent.need.to_string(), allowed));
                }
            };
            own.push((*position, need));
        }
        own.sort_unstable_by_key(|(parent, _)| *parent);
        if let Some(pair) = own.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            let value = format!("{} twice", shown(&given[pair[0].0].name));
            let field = format!("jobs[{at}].after");
            return Err(Violation::new(Reason::Duplicate, field, value, "no duplicate parents"));
        }
        all.push(own);
    }
    Ok(all)
}

/// Adds the implicit dependencies of each workflow job that has a `when` condition. Such a job waits for all jobs
/// without a condition and, if its condition is `finally`, also for the `any_failed` jobs.
fn add_conditions(given: &[v1::WorkflowJob], parents: &mut [Vec<(usize, Need)>]) -> Result<(), Violation> {
    let mut edges: usize = parents.iter().map(Vec::len).sum();
    for (at, job) in given.iter().enumerate() {
        let wrong = |reason, field, value: String, allowed: &str| {
            Violation::new(reason, format!("jobs[{at}].{field}"), value, allowed)
        };
        if let Some((parent, _)) = parents[at].iter().find(|(parent, _)| given[*parent].when != 0) {
            let (value, allowed) = (shown(&given[*parent].name), "a job without `when`");
            return Err(wrong(Reason::GraphInvalid, "after", value, allowed));
        }
        let need = match v1::WorkflowCondition::try_from(job.when) {
            Ok(v1::WorkflowCondition::Unspecified) => continue,
            Ok(v1::WorkflowCondition::AnyFailed) => Need::AnyFailed,
            Ok(v1::WorkflowCondition::Finally) => Need::Finally,
            Err(_) => {
                let allowed = "1 (any failed) or 2 (finally)";
                return Err(wrong(Reason::EnumInvalid, "when", job.when.to_string(), allowed));
            }
        };
        if !job.after.is_empty() {
            let value = "set together with after".to_owned();
            return Err(wrong(Reason::FieldsExclusive, "when", value, "only one of the two"));
        }
        // The conditions are numbered in the order in which their jobs run.
        let earlier = given.iter().enumerate().filter(|(_, other)| other.when < job.when);
        parents[at] = earlier.map(|(parent, _)| (parent, need)).collect();
        if parents[at].is_empty() {
            let allowed = "no value unless the workflow has another job to wait for";
            return Err(wrong(Reason::GraphInvalid, "when", "given".to_owned(), allowed));
        }
        edges += parents[at].len();
        validate::count("jobs.after", edges, WORKFLOW_EDGES_MAX)?;
    }
    Ok(())
}

/// Moves each parent in `order` up to the first job in the request that depends on it. Workflow jobs that share an
/// ordering key then run in the order of the request, even if one of them waits for a job that is listed later.
fn pull_parents_forward(order: &mut [usize], parents: &[Vec<(usize, Need)>]) {
    let mut needed_at: Vec<usize> = (0..order.len()).collect();
    for child in order.iter().rev() {
        for (parent, _) in &parents[*child] {
            needed_at[*parent] = needed_at[*parent].min(needed_at[*child]);
        }
    }
    // The sort is stable, so parents stay before their children.
    order.sort_by_key(|job| needed_at[*job]);
}

/// Sorts parents before their children, and otherwise preserves the request's order (Kahn, Topological sorting of large
/// networks, CACM 1962).
fn order(given: &[v1::WorkflowJob], parents: &[Vec<(usize, Need)>]) -> Result<Vec<usize>, Violation> {
    let mut waits: Vec<usize> = parents.iter().map(Vec::len).collect();
    let mut children: Vec<Vec<usize>> = vec![Vec::new(); given.len()];
    for (child, parents) in parents.iter().enumerate() {
        for (parent, _) in parents {
            children[*parent].push(child);
        }
    }
    let free = waits.iter().enumerate().filter(|(_, waits)| **waits == 0);
    let mut free: BinaryHeap<Reverse<usize>> = free.map(|(at, _)| Reverse(at)).collect();
    let mut order = Vec::with_capacity(given.len());
    while let Some(Reverse(at)) = free.pop() {
        order.push(at);
        for child in &children[at] {
            waits[*child] -= 1;
            if waits[*child] == 0 {
                free.push(Reverse(*child));
            }
        }
    }
    if order.len() == given.len() {
        return Ok(order);
    }
    let cycle = find_cycle(&waits, parents);
    let names: Vec<&str> = cycle
        .iter()
        .take(CYCLE_NAMES_MAX)
        .map(|at| given[*at].name.as_str())
        .collect();
    let more = if cycle.len() > CYCLE_NAMES_MAX { " …" } else { "" };
    let field = format!("jobs[{}].after", cycle.first().copied().unwrap_or_default());
    let value = format!("a cycle: {}{more}", names.join(" after "));
    Err(Violation::new(
        Reason::GraphInvalid,
        field,
        value,
        "dependencies without cycles",
    ))
}

/// Returns a dependency cycle, with its first job repeated at the end. The search finds one because every unsorted job
/// has an unsorted parent.
fn find_cycle(waits: &[usize], parents: &[Vec<(usize, Need)>]) -> Vec<usize> {
    let mut seen = vec![false; waits.len()];
    let mut path = Vec::new();
    let mut at = waits.iter().position(|waits| *waits > 0);
    while let Some(job) = at {
        path.push(job);
        if std::mem::replace(&mut seen[job], true) {
            let begin = path.iter().position(|before| *before == job).unwrap_or_default();
            return path.split_off(begin);
        }
        at = parents[job]
            .iter()
            .map(|(parent, _)| *parent)
            .find(|parent| waits[*parent] > 0);
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses one job per line. In `"c: a b?"`, `c` needs `a` to succeed and `b` to finish. A `!` suffix means that the
    /// parent must fail.
    fn parse_jobs(lines: &[&str]) -> Vec<v1::WorkflowJob> {
        let parent = |text: &str| {
            let need = match text.chars().last() {
                Some('?') => v1::ParentNeed::Ended,
                Some('!') => v1::ParentNeed::Failed,
                _ => v1::ParentNeed::Unspecified,
            };
            v1::WorkflowParent {
                name: text.trim_end_matches(['?', '!']).to_owned(),
                need: need.into(),
            }
        };
        let job = |line: &&str| {
            let (name, after) = line.split_once(':').unwrap_or((line, ""));
            v1::WorkflowJob {
                name: name.to_owned(),
                job: Some(v1::JobSpec {
                    kind: "work".to_owned(),
                    ..v1::JobSpec::default()
                }),
                after: after.split_whitespace().map(parent).collect(),
                when: 0,
            }
        };
        lines.iter().map(job).collect()
    }

    fn read(given: Vec<v1::WorkflowJob>) -> Result<Graph, Violation> {
        let mut context = Context::new(0, 0);
        context.use_tenant(&"acme".into(), 100);
        graph(
            given,
            JobId(0x0190_0000_0000_7000_8000_0000_0000_0000),
            "acme",
            &mut context,
        )
    }

    #[test]
    fn parents_come_before_their_children() {
        let graph = read(parse_jobs(&["d: b? c", "a", "b: a", "c: a!"])).expect("a graph");
        let summary = graph.jobs.iter().map(|spec| {
            let member = spec.member().expect("of a workflow");
            let parents = member.parents.iter().map(|parent| (parent.position, parent.need));
            (member.name.to_string(), parents.collect::<Vec<_>>())
        });
        let expected = [
            ("a", vec![]),
            ("b", vec![(0, Need::Succeeded)]),
            ("c", vec![(0, Need::Failed)]),
            ("d", vec![(1, Need::Ended), (2, Need::Succeeded)]),
        ];
        assert_eq!(
            summary.collect::<Vec<_>>(),
            expected.map(|(name, parents)| (name.to_owned(), parents))
        );
        assert_eq!(graph.given, [1, 2, 3, 0]);
        let ids: Vec<JobId> = graph.jobs.iter().map(|spec| spec.id).collect();
        assert!(ids.is_sorted_by(|a, b| a.0 + 1 == b.0), "{ids:?}");
    }

    #[test]
    fn steps_with_ordering_key_keep_request_order() {
        let mut given = parse_jobs(&["first: setup", "second", "setup"]);
        for step in &mut given[..2] {
            step.job.as_mut().unwrap().ordering_key = "k".to_owned();
        }
        assert_eq!(read(given).expect("a graph").given, [2, 0, 1]);
    }

    #[test]
    fn conditional_step_waits_for_all_earlier_steps() {
        use v1::WorkflowCondition::{AnyFailed, Finally};
        let with = |lines: &[&str], conditions: &[v1::WorkflowCondition]| {
            let mut given = parse_jobs(lines);
            for (step, when) in given.iter_mut().zip(conditions) {
                step.set_when(*when);
            }
            read(given)
        };
        let graph = with(&["clean", "alert", "a", "b: a"], &[Finally, AnyFailed]).expect("a graph");
        let steps = graph.jobs.iter().filter_map(JobSpec::member);
        let steps: Vec<_> = steps
            .map(|step| (&*step.name, step.parents.len(), step.condition()))
            .collect();
        let (alert, clean) = (("alert", 2, Some(Need::AnyFailed)), ("clean", 3, Some(Need::Finally)));
        assert_eq!(steps, [("a", 0, None), ("b", 1, None), alert, clean]);
        for (lines, field) in [
            (&["clean"][..], "jobs[0].when"),
            (&["clean: a", "a"], "jobs[0].when"),
            (&["clean", "a: clean"], "jobs[1].after"),
        ] {
            assert_eq!(with(lines, &[Finally]).err().expect("rejected").field, field);
        }
    }

    #[test]
    fn invalid_graph_is_rejected_with_field_and_value() {
        let refused = |lines: &[&str]| read(parse_jobs(lines)).err().expect("refused").to_string();
        for (lines, summary) in [
            (
                &["a: b", "b: c", "c: b"][..],
                "jobs[1].after is a cycle: b after c after b",
            ),
            (&["a: a"], "jobs[0].after is a cycle: a after a"),
            (&["a", "b: x"], "jobs[1].after[0].name is \"x\""),
            (&["a", "a"], "jobs[1].name is \"a\", the same as jobs[0]"),
            (&["a", "b: a a?"], "jobs[1].after is \"a\" twice"),
            (&["a b"], "jobs[0].name is \"a b\""),
            (&[], "jobs is empty"),
        ] {
            let refused = refused(lines);
            assert!(refused.starts_with(summary), "{refused}");
        }
        let many = vec!["a"; WORKFLOW_JOBS_MAX + 1];
        assert!(refused(&many).starts_with("jobs is a list of 10001"));
    }

    #[test]
    fn workflow_jobs_reject_id_unique_key_and_other_tenant() {
        let with = |change: fn(&mut v1::JobSpec)| {
            let mut given = parse_jobs(&["a"]);
            given[0].job.iter_mut().for_each(change);
            read(given).map(drop).map_err(|violation| violation.field)
        };
        assert_eq!(with(|job| job.tenant = "acme".to_owned()), Ok(()));
        assert_eq!(
            with(|job| job.tenant = "shop".to_owned()),
            Err("jobs[0].job.tenant".to_owned())
        );
        assert_eq!(with(|job| job.id = "x".to_owned()), Err("jobs[0].job.id".to_owned()));
        assert_eq!(
            with(|job| job.unique = Some(v1::Unique::default())),
            Err("jobs[0].job.unique".to_owned())
        );
        assert_eq!(with(|job| job.kind = String::new()), Err("jobs[0].job.kind".to_owned()));
    }
}
