//! Tests of dependency resolution, cancellation, result passing and cleanup in workflows.

use bytes::Bytes;

use crate::testing::*;
use crate::*;

const FLOW: JobId = JobId(0x0190_0000_0000_7000_8000_0000_0000_0000);

/// Returns the id of the workflow's job at this position.
pub(super) fn at(position: u32) -> u128 {
    FLOW.member(position).0
}

/// Returns a workflow step with these parents.
fn member(position: u32, parents: &[(u32, Need)]) -> JobSpec {
    let parents = parents.iter().map(|(position, need)| Parent {
        position: *position,
        need: *need,
    });
    JobSpec {
        extras: Some(Box::new(JobExtras {
            member: Some(Box::new(WorkflowJob {
                workflow: FLOW,
                position,
                name: format!("job{position}").as_str().into(),
                parents: parents.collect(),
            })),
            ..JobExtras::default()
        })),
        ..job(at(position))
    }
}

pub(super) fn graph(parents: &[&[(u32, Need)]]) -> Vec<JobSpec> {
    (0..)
        .zip(parents)
        .map(|(position, parents)| member(position, parents))
        .collect()
}

pub(super) fn run(jobs: Vec<JobSpec>) -> Command {
    WorkflowCommand::Run {
        tenant: "default".into(),
        id: FLOW,
        name: "import".into(),
        jobs,
    }
    .into()
}

fn cancel() -> Command {
    WorkflowCommand::Cancel {
        tenant: "default".into(),
        id: FLOW,
        grace: None,
    }
    .into()
}

const ACCEPTED: Reply = Reply::WorkflowRun { existed: false };

pub(super) fn flow(bed: &Harness) -> WorkflowRow {
    bed.core.workflow(TenantId(1), FLOW).expect("it is known").clone()
}

/// Returns the parent names, states and results that were delivered to the jobs that started in the last entry.
fn parents(bed: &Harness) -> Vec<(String, JobState, Bytes)> {
    let started = bed.events.iter().filter_map(|event| match event {
        Event::Assigned(assignment) => Some(assignment.parents.clone()),
        _ => None,
    });
    started
        .flatten()
        .map(|end| (end.name.to_string(), end.state, end.result))
        .collect()
}

pub(super) fn dead() -> AttemptOutcome {
    failed(false, 0)
}

#[test]
fn job_starts_with_parent_results_when_last_parent_finishes() {
    use Need::Succeeded;
    let mut bed = Harness::new();
    bed.open(1, 9);
    let jobs = graph(&[&[], &[], &[(0, Succeeded), (1, Succeeded)], &[(2, Succeeded)]]);
    assert_eq!(bed.one(run(jobs)), ACCEPTED);
    assert_eq!(bed.started(), [at(0), at(1)]);
    assert!(bed.row(at(2)).awaits_parents());
    let reasons = bed.core.explain(TenantId(1), JobId(at(2))).unwrap().reasons;
    let first = [0, 1].map(|position| (JobId(at(position)), JobState::Running)).to_vec();
    assert_eq!(reasons, [WaitReason::Parents { count: 2, first }]);
    bed.end(at(1), succeeded());
    assert!(bed.started().is_empty());
    bed.end(at(0), succeeded());
    assert_eq!(bed.started(), [at(2)]);
    let done = |name: &str| (name.to_owned(), JobState::Succeeded, Bytes::from_static(b"done"));
    assert_eq!(parents(&bed), [done("job0"), done("job1")]);
    // A retry receives the parent results again.
    bed.end(at(2), failed(true, 50));
    bed.tick();
    assert_eq!(parents(&bed).len(), 2);
    bed.end(at(2), succeeded());
    assert_eq!(parents(&bed), [done("job2")]);
    assert_eq!((flow(&bed).ended.succeeded, flow(&bed).ended_at), (3, 0));
    bed.end(at(3), succeeded());
    assert_eq!((flow(&bed).ended.succeeded, flow(&bed).ended_at), (4, bed.now));
}

#[test]
fn failure_runs_failure_branch_and_cancels_others() {
    use Need::{Ended, Failed, Succeeded};
    let mut bed = Harness::new();
    bed.open(1, 9);
    // Job 0 fails, so 1 and its child 2 are cancelled, and 3 and 4 run. Job 5 is cancelled, because it needs 1 to fail.
    let edges: &[&[_]] = &[
        &[],
        &[(0, Succeeded)],
        &[(1, Succeeded)],
        &[(0, Failed)],
        &[(2, Ended)],
        &[(1, Failed)],
    ];
    bed.one(run(graph(edges)));
    bed.end(at(0), dead());
    assert_eq!(bed.started(), [at(3), at(4)]);
    let why = bed.ended(at(1)).error.unwrap();
    assert_eq!(
        (&*why.class, &*why.message),
        ("parent", "parent job job0 finished in state dead")
    );
    assert_eq!(
        &*bed.ended(at(2)).error.unwrap().message,
        "parent job job1 finished in state cancelled"
    );
    let (states, error): (Vec<_>, Vec<_>) = {
        let parents = bed.core.parents_of(&bed.row(at(3)).spec);
        parents.into_iter().map(|end| (end.state, end.error)).unzip()
    };
    assert_eq!(
        (states[0], &*error[0].as_ref().unwrap().class),
        (JobState::Dead, "oops")
    );
    bed.end(at(3), succeeded());
    bed.end(at(4), succeeded());
    let expected = EndCounts {
        succeeded: 2,
        dead: 1,
        skipped: 3,
        ..EndCounts::default()
    };
    assert_eq!(flow(&bed).ended, expected);
    assert_ne!(flow(&bed).ended_at, 0);
    assert_eq!(
        bed.core
            .rows()
            .iter()
            .filter(|row| matches!(row, Row::WorkflowParent(_)))
            .count(),
        0
    );
}

#[test]
fn long_chain_is_cancelled_in_one_entry() {
    let mut bed = Harness::new();
    let chain = (0..ranges::WORKFLOW_JOBS_MAX as u32).map(|position| match position {
        0 => member(0, &[]),
        _ => member(position, &[(position - 1, Need::Succeeded)]),
    });
    assert_eq!(bed.one(run(chain.collect())), ACCEPTED);
    bed.one(Command::Cancel {
        tenant: "default".into(),
        job: JobId(at(0)),
    });
    assert_eq!((flow(&bed).ended.cancelled, flow(&bed).ended.skipped), (1, 9_999));
    assert_eq!(bed.core.live().total(), 0);
}

#[test]
fn delay_and_expiry_start_when_parents_finish() {
    let mut bed = Harness::new();
    bed.open(1, 9);
    let mut jobs = graph(&[&[], &[(0, Need::Succeeded)], &[(0, Need::Succeeded)]]);
    jobs[1].start = Start::After(500);
    jobs[2].options.expires_in = 100;
    jobs[2].kind = "nobody".into();
    bed.one(run(jobs));
    assert_eq!(
        bed.core.next_due(),
        Some(bed.now + 600_000),
        "the attempt's timeout alone"
    );
    bed.now += 10_000;
    bed.end(at(0), succeeded());
    assert_eq!(bed.state(at(1)), Some(JobState::Scheduled));
    assert_eq!((bed.tick(), bed.ended(at(2)).state), (100, JobState::Expired));
    assert_eq!((bed.tick(), bed.started()), (400, vec![at(1)]));
}

#[test]
fn steps_sharing_ordering_key_do_not_deadlock() {
    let mut bed = Harness::new();
    bed.open(1, 9);
    let mut jobs = graph(&[&[], &[(0, Need::Succeeded)], &[]]);
    for spec in &mut jobs {
        let (key, policy) = ("k".into(), OrderingPolicy::SkipDead);
        spec.ordering = Some(Box::new(OrderingKey { key, policy }));
    }
    bed.one(run(jobs));
    for position in 0..3 {
        assert_eq!(bed.started(), [at(position)]);
        bed.end(at(position), succeeded());
    }
}

#[test]
fn duplicate_run_is_idempotent_and_different_graph_is_rejected() {
    let mut bed = Harness::new();
    let jobs = graph(&[&[], &[(0, Need::Succeeded)]]);
    assert_eq!(
        bed.all(vec![run(jobs.clone()), run(jobs.clone())])[1],
        Reply::WorkflowRun { existed: true }
    );
    assert_eq!(bed.one(run(jobs.clone())), Reply::WorkflowRun { existed: true });
    let other = graph(&[&[], &[(0, Need::Ended)]]);
    assert_eq!(bed.one(run(other)), Reply::Refused(Refusal::WorkflowConflict(FLOW)));
    assert_eq!(bed.core.workflow(TenantId(2), FLOW), None);
    bed.one(cancel());
    assert_eq!(bed.one(run(jobs)), Reply::WorkflowRun { existed: true });
}

#[test]
fn invalid_graphs_are_rejected() {
    use Need::Succeeded;
    let mut bed = Harness::new();
    let mut refused = |jobs: Vec<JobSpec>| match bed.one(run(jobs)) {
        Reply::Refused(Refusal::OutOfRange { field, .. }) => field.to_string(),
        other => format!("{other:?}"),
    };
    assert_eq!(refused(vec![]), "jobs");
    assert_eq!(refused(graph(&[&[(0, Succeeded)]])), "jobs.after");
    assert_eq!(refused(graph(&[&[(1, Succeeded)], &[]])), "jobs.after");
    assert_eq!(
        refused(graph(&[&[], &[], &[(1, Succeeded), (0, Succeeded)]])),
        "jobs.after"
    );
    assert_eq!(refused(vec![member(1, &[])]), "jobs.position");
    assert_eq!(refused(vec![job(1)]), "jobs");
    let mut other = member(0, &[]);
    other.tenant = "_system".into();
    assert_eq!(refused(vec![other]), "jobs");
    let mut keyed = member(0, &[]);
    keyed.idempotency_key = Some("k".into());
    assert_eq!(refused(vec![keyed]), "jobs");
    assert_eq!(bed.core.live().total(), 0);
    // A job that is enqueued on its own belongs to no workflow, even if its spec names one.
    bed.enqueue(member(7, &[(3, Succeeded)]));
    assert_eq!(bed.state(at(7)), Some(JobState::Available));
    let mut old = Harness::at_level(1);
    assert!(matches!(old.one(run(graph(&[&[]]))), Reply::Refused(_)));
}

#[test]
fn workflow_over_quota_is_rejected_atomically() {
    let mut bed = Harness::new();
    let quota = Quota {
        jobs_max: 2,
        ..Quota::default()
    };
    let settings = TenantSettings {
        quota,
        ..TenantSettings::default()
    };
    bed.set_tenant("default", settings);
    let Reply::EnqueuedMany(refusals) = bed.one(run(graph(&[&[], &[], &[]]))) else {
        panic!("accepted")
    };
    assert!(matches!(refusals[2], Err(Refusal::QuotaExceeded { .. })));
    assert_eq!(bed.one(run(graph(&[&[], &[]]))), ACCEPTED);
}

#[test]
fn cancel_finishes_waiting_jobs_and_notifies_running_ones() {
    let mut bed = Harness::new();
    bed.open(1, 1);
    bed.one(run(graph(&[&[], &[], &[(0, Need::Ended)]])));
    let (cancelled, running) = (2, 1);
    assert_eq!(bed.one(cancel()), Reply::WorkflowCancelled { cancelled, running });
    assert_eq!(bed.end(at(0), succeeded()), ReportReply::Accepted(JobState::Succeeded));
    let row = flow(&bed);
    assert_eq!((row.ended.cancelled, row.ended.succeeded), (2, 1));
    assert_ne!(row.ended_at, 0);
    let nothing = Reply::WorkflowCancelled {
        cancelled: 0,
        running: 0,
    };
    assert_eq!(bed.one(cancel()), nothing);
}

#[test]
fn retry_reruns_failed_steps_and_their_dependants() {
    use Need::Succeeded;
    let mut bed = Harness::new();
    bed.open(1, 9);
    bed.one(run(graph(&[&[], &[(0, Succeeded)], &[(0, Succeeded), (1, Succeeded)]])));
    bed.end(at(0), succeeded());
    let kept = ParentRow {
        workflow: FLOW,
        position: 0,
        end: bed.core.parent_end(TenantId(1), FLOW, 0).unwrap().clone(),
    };
    let retry = |id: fn(JobId) -> JobId| {
        let again = |position, parents: &[_]| JobSpec {
            id: id(JobId(at(position))),
            ..member(position, parents)
        };
        Command::from(WorkflowCommand::Retry(Box::new(WorkflowRetry {
            tenant: "default".into(),
            id: FLOW,
            retries: 0,
            jobs: vec![again(1, &[(0, Succeeded)]), again(2, &[(0, Succeeded), (1, Succeeded)])],
            revives: vec![Some(JobId(at(1))), Some(JobId(at(2)))],
            ended: EndCounts {
                succeeded: 1,
                ..EndCounts::default()
            },
            parents: vec![kept.clone()],
            reruns: vec![0, 1, 1],
            replaces: 0,
            staged: vec![],
        })))
    };
    assert_eq!(
        bed.one(retry(JobId::retried)),
        Reply::Refused(Refusal::WorkflowGoesOn(FLOW))
    );
    bed.end(at(1), dead());
    assert_eq!(flow(&bed).ended.total(), 3);
    let same_ids = bed.one(retry(|id| id));
    assert_eq!(same_ids, Reply::Refused(Refusal::WorkflowConflict(FLOW)));
    assert_eq!(bed.one(retry(JobId::retried)), Reply::WorkflowRetried { jobs: 2 });
    let again = |position| JobId(at(position)).retried().0;
    assert_eq!(bed.started(), [again(1)]);
    assert_eq!(parents(&bed).len(), 1);
    assert_eq!(bed.row(again(1)).redriven_from, Some(JobId(at(1))));
    assert_eq!(
        bed.one(retry(JobId::retried)),
        Reply::WorkflowRetried { jobs: 2 },
        "a repeat"
    );
    bed.end(again(1), succeeded());
    assert_eq!(parents(&bed).len(), 2);
    bed.end(again(2), succeeded());
    let row = flow(&bed);
    assert_eq!((row.ended.succeeded, row.retries), (3, 1));
    assert_ne!(row.ended_at, 0);
}

#[test]
fn rejected_retry_does_not_use_up_its_request_id() {
    for level in [THIRD_RELEASE, LEVEL_MAX] {
        let mut bed = Harness::at_level(level);
        let command = WorkflowCommand::Retry(Box::new(WorkflowRetry {
            tenant: "default".into(),
            id: FLOW,
            retries: 0,
            jobs: vec![],
            revives: vec![],
            ended: EndCounts::default(),
            parents: vec![],
            reruns: vec![],
            replaces: 0,
            staged: vec![],
        }));
        let reply = bed.one(Command::Once {
            request: RequestId(7),
            fingerprint: WorkflowRetry::request_fingerprint("default", FLOW),
            proposed_after: 0,
            command: Box::new(command.into()),
        });
        assert_eq!(reply, Reply::Refused(Refusal::UnknownWorkflow(FLOW)));
        assert_eq!(bed.core.has_applied_request(RequestId(7)), level == THIRD_RELEASE);
    }
}

#[test]
fn parent_results_beyond_size_limit_are_omitted() {
    let mut bed = Harness::new();
    bed.open(1, 99);
    let mut jobs: Vec<JobSpec> = (0..18).map(|position| member(position, &[])).collect();
    let all: Vec<_> = (0..18).map(|position| (position, Need::Succeeded)).collect();
    jobs.push(member(18, &all));
    bed.one(run(jobs));
    let result = Bytes::from(vec![7; 64 << 10]);
    for position in 0..18 {
        // Finishing a job frees one of the worker's 16 slots, so all 18 parents get to run.
        bed.end(at(position), AttemptOutcome::Succeeded { result: result.clone() });
    }
    let found = bed.core.parents_of(&bed.row(at(18)).spec);
    let left_out: Vec<usize> = (0..18).filter(|at| found[*at].left_out).collect();
    assert_eq!(left_out, [16, 17]);
    assert_eq!(bed.core.parent_end(TenantId(1), FLOW, 17).unwrap().result, result);
    bed.end(at(18), succeeded());
    assert_eq!(bed.core.parent_end(TenantId(1), FLOW, 17), None);
}

#[test]
fn results_leave_memory_for_other_tenants_and_for_their_dependants() {
    const LIMIT: u64 = 1 << 20;
    let mut bed = Harness::new();
    bed.memory_limit = LIMIT;
    bed.open(1, 99);
    let mut jobs: Vec<JobSpec> = (0..16).map(|position| member(position, &[])).collect();
    jobs.extend((0..16).map(|position| member(16 + position, &[(position, Need::Succeeded)])));
    bed.one(run(jobs));
    for position in 0..16 {
        let result = vec![7; if position < 15 { 80_000 } else { 100 }].into();
        bed.end(at(position), AttemptOutcome::Succeeded { result });
    }
    let memory = bed.core.memory();
    assert!((LIMIT * 76 / 100..LIMIT * 85 / 100).contains(&memory), "{memory}");
    let is_omitted = |position| bed.core.parent_end(TenantId(1), FLOW, position).unwrap().left_out;
    assert_eq!([0, 14, 15].map(is_omitted), [false, true, false]);
    assert_eq!(
        bed.end(at(16), with_children((1..=5).map(job).collect())),
        ReportReply::Accepted(JobState::Succeeded)
    );
}

#[test]
fn purge_removes_workflows_of_tenant() {
    let mut bed = Harness::new();
    bed.set_tenant("shop", TenantSettings::default());
    let mut jobs = graph(&[&[], &[(0, Need::Ended)]]);
    for spec in &mut jobs {
        spec.tenant = "shop".into();
    }
    let (tenant, name): (Name, Name) = ("shop".into(), "".into());
    let command = WorkflowCommand::Run {
        tenant,
        id: FLOW,
        name,
        jobs,
    };
    assert_eq!(bed.one(command.into()), ACCEPTED);
    let (name, note): (Name, Name) = ("shop".into(), "".into());
    for command in [
        TenancyCommand::Suspend {
            name: name.clone(),
            note,
        },
        TenancyCommand::Empty { name: name.clone() },
        TenancyCommand::Remove { name, ended_jobs: 2 },
    ] {
        bed.one(command.into());
    }
    assert!(!bed.core.rows().iter().any(|row| matches!(row, Row::Workflow(_))));
}

/// In random graphs with random outcomes, a job runs exactly if all its dependencies are satisfied.
#[test]
fn random_graphs_run_exactly_jobs_with_satisfied_dependencies() {
    let mut random = 0x9e37_79b9_7f4a_7c15_u64;
    let mut next = |below: u64| {
        random ^= random << 13;
        random ^= random >> 7;
        random ^= random << 17;
        random % below
    };
    for _ in 0..40 {
        let mut bed = Harness::new();
        bed.open(1, 1_000);
        let jobs = 2 + next(12) as u32;
        let mut edges: Vec<Vec<(u32, Need)>> = Vec::new();
        for position in 0..jobs {
            let needs = [Need::Succeeded, Need::Succeeded, Need::Ended, Need::Failed];
            let mut parents = Vec::new();
            for parent in 0..position {
                if next(3) == 0 {
                    parents.push((parent, needs[next(4) as usize]));
                }
            }
            edges.push(parents);
        }
        let graph = (0..).zip(&edges).map(|(position, parents)| member(position, parents));
        assert_eq!(bed.one(run(graph.collect())), ACCEPTED);
        let mut ends = vec![None; jobs as usize];
        while let Some(position) = (0..jobs).find(|position| bed.state(at(*position)) == Some(JobState::Running)) {
            // Pick any running job, so that jobs finish in many different orders.
            let others = (position..jobs).filter(|other| bed.state(at(*other)) == Some(JobState::Running));
            let others: Vec<u32> = others.collect();
            let chosen = others[next(others.len() as u64) as usize];
            let good = next(3) > 0;
            ends[chosen as usize] = Some(if good { JobState::Succeeded } else { JobState::Dead });
            bed.end(at(chosen), if good { succeeded() } else { dead() });
        }
        let mut expected: Vec<JobState> = Vec::new();
        for (position, parents) in edges.iter().enumerate() {
            let runs = parents
                .iter()
                .all(|(parent, need)| need.is_met_by(expected[*parent as usize]));
            assert_eq!(ends[position].is_some(), runs, "job {position} of {edges:?}");
            expected.push(ends[position].unwrap_or(JobState::Cancelled));
        }
        let mut counts = EndCounts::default();
        for state in expected {
            counts.add(state, state == JobState::Cancelled);
        }
        assert_eq!(flow(&bed).ended, counts);
        assert_ne!(flow(&bed).ended_at, 0);
    }
}

#[test]
fn new_cluster_resolves_dependants_of_jobs_it_finishes() {
    let mut bed = Harness::new();
    bed.open(1, 9);
    bed.one(run(graph(&[&[], &[(0, Need::Ended)]])));
    bed.one(Command::Cancel {
        tenant: "default".into(),
        job: JobId(at(0)),
    });
    bed.core.refound(1_000, 8, &[]);
    assert_eq!((bed.state(at(0)), bed.state(at(1))), (None, Some(JobState::Available)));
}

#[test]
fn listing_can_resume_from_any_id() {
    let mut bed = Harness::new();
    bed.one(run(graph(&[&[]])));
    assert_eq!(bed.core.workflows(TenantId(1), Some(JobId(0))).count(), 0);
}

#[test]
fn retried_child_does_not_precede_parent_in_ordering_key() {
    let ordered = |id: fn(JobId) -> JobId| {
        let strict = |job: JobSpec| JobSpec {
            id: id(job.id),
            ordering: Some(Box::new(OrderingKey {
                key: "k".into(),
                policy: OrderingPolicy::Strict,
            })),
            ..job
        };
        graph(&[&[], &[(0, Need::Ended)]]).into_iter().map(strict).collect()
    };
    let mut bed = Harness::new();
    bed.open(1, 9);
    bed.one(run(ordered(|id| id)));
    let tenant = Name::from("default");
    bed.one(Command::Cancel {
        tenant: tenant.clone(),
        job: JobId(at(0)),
    });
    bed.end(at(0), AttemptOutcome::Cancelled);
    bed.end(at(1), dead());
    let retry = WorkflowRetry {
        tenant,
        id: FLOW,
        retries: 0,
        jobs: ordered(JobId::retried),
        revives: vec![Some(JobId(at(0))), Some(JobId(at(1)))],
        ended: EndCounts::default(),
        parents: vec![],
        reruns: vec![1, 1],
        replaces: 0,
        staged: vec![],
    };
    bed.one(WorkflowCommand::Retry(Box::new(retry)).into());
    let again = |position| JobId(at(position)).retried().0;
    assert_eq!(bed.started(), [again(0)]);
    bed.end(again(0), succeeded());
    assert_eq!(bed.started(), [again(1)]);
}

#[test]
fn parent_errors_count_towards_result_size_limit() {
    const PARENTS: u32 = 300;
    let mut bed = Harness::new();
    bed.open(1, 999);
    let edges: Vec<_> = (0..PARENTS).map(|position| (position, Need::Ended)).collect();
    let parents = (0..PARENTS).map(|position| member(position, &[]));
    let join = member(PARENTS, &edges);
    bed.one(run(parents.chain([join.clone()]).collect()));
    let error = JobError {
        class: "Down".into(),
        message: "x".repeat(4_096).as_str().into(),
        details: "".into(),
    };
    let died = AttemptOutcome::Failed {
        error,
        retryable: false,
        retry_after: 0,
    };
    for position in 0..PARENTS {
        bed.end(at(position), died.clone());
    }
    let ends = bed.core.parents_of(&join);
    let errors: Vec<_> = ends.iter().filter_map(|end| end.error.as_ref()).collect();
    let bytes: usize = errors.iter().map(|error| error.message.len()).sum();
    assert_eq!((errors.len(), bytes), (PARENTS as usize, PARENT_RESULTS_MAX));
    assert!(ends[PARENTS as usize - 1].left_out);
}

#[test]
fn workflows_with_consecutive_ids_have_distinct_job_ids() {
    let ids = (0..100).flat_map(|number| (0..100).map(move |position| JobId(FLOW.0 + number).member(position)));
    assert_eq!(ids.collect::<std::collections::BTreeSet<_>>().len(), 10_000);
}

#[test]
fn any_failed_runs_after_any_failure_and_finally_always_runs() {
    use Need::{AnyFailed, Finally, Succeeded};
    let steps = || {
        let all = |need, count| (0..count).map(|position| (position, need)).collect::<Vec<_>>();
        run(graph(&[&[], &[(0, Succeeded)], &all(AnyFailed, 2), &all(Finally, 3)]))
    };
    let after = |change: &dyn Fn(&mut Harness)| {
        let mut bed = Harness::new();
        bed.open(1, 9);
        bed.one(steps());
        change(&mut bed);
        let order = bed.run_one_by_one();
        assert_ne!(flow(&bed).ended_at, 0);
        order
    };
    assert_eq!(after(&|_| {}), [at(0), at(1), at(3)]);
    assert_eq!(after(&|bed| _ = bed.end(at(0), dead())), [at(2), at(3)]);
    let cancelled = after(&|bed| {
        bed.one(cancel());
        bed.end(at(0), AttemptOutcome::Cancelled);
    });
    assert_eq!(cancelled, [at(3)]);
}

#[test]
fn failure_step_bypasses_ordering_key_held_by_dead_parent() {
    let started = before_and_after(|bed| {
        bed.open(1, 9);
        bed.one(run(graph(&[&[], &[(0, Need::Failed)]])
            .into_iter()
            .map(strict)
            .collect()));
        bed.enqueue(strict(job(1)));
        bed.end(at(0), dead());
        bed.run_one_by_one()
    });
    assert_eq!(started, (vec![], vec![at(1)]));
}

#[test]
fn retry_replaces_steps_blocked_behind_dead_step_in_order() {
    let mut bed = Harness::new();
    bed.open(1, 9);
    let mut steps: Vec<_> = graph(&[&[], &[], &[(1, Need::Succeeded)]])
        .into_iter()
        .map(strict)
        .collect();
    steps[1].extras.as_mut().unwrap().on_cancel = Some(Box::new(job(99)));
    bed.one(run(steps));
    bed.enqueue(strict(job(1)));
    bed.end(at(0), dead());
    let rows = [bed.ended(at(0)), bed.row(at(1)), bed.row(at(2))];
    let again = |row: &JobRow| {
        let mut spec = row.redriven(row.spec.id.retried(), 1, u64::MAX, LEVEL_MAX);
        spec.extras.as_mut().unwrap().member = row.spec.member().cloned().map(Box::new);
        spec
    };
    let retry = |replaces| {
        Command::from(WorkflowCommand::Retry(Box::new(WorkflowRetry {
            tenant: "default".into(),
            id: FLOW,
            retries: 0,
            jobs: rows.iter().map(again).collect(),
            revives: rows.iter().map(|row| Some(row.spec.id)).collect(),
            ended: EndCounts::default(),
            parents: vec![],
            reruns: vec![1; 3],
            replaces,
            staged: vec![],
        })))
    };
    assert_eq!(bed.one(retry(1)), Reply::Refused(Refusal::WorkflowGoesOn(FLOW)));
    assert_eq!(bed.one(retry(2)), Reply::WorkflowRetried { jobs: 3 });
    let second = |position| JobId(at(position)).retried().0;
    assert_eq!(bed.run_one_by_one(), [second(0), second(1), second(2), 1]);
    assert_eq!((flow(&bed).ended.succeeded, bed.core.live().total()), (3, 0));
}

#[test]
fn steps_are_retained_as_long_as_their_workflow_can_be_retried() {
    const DAY: Millis = 24 * 3_600_000;
    // The number of days for which the first step is still retained after the second one finishes, three days later.
    let days = |outcome: AttemptOutcome| {
        before_and_after(|bed| {
            bed.one(HistoryCommand::Set(SetHistory::of_new_cluster()).into());
            bed.open(1, 9);
            bed.one(run(graph(&[&[], &[(0, Need::Succeeded)]])));
            bed.end(at(0), succeeded());
            let mut first = bed.ended(at(0));
            bed.now += 3 * DAY;
            bed.end(at(1), outcome.clone());
            for event in &bed.events {
                if let Event::HistoryRemoved(removal) = event
                    && let Removed::Retained(retained) = &removal.jobs
                {
                    assert_eq!(retained.jobs, [JobId(at(0)), JobId(at(1))]);
                    first.leaves_at = retained.leaves_at(&first);
                }
            }
            first.leaves_at.saturating_sub(bed.now) / DAY
        })
    };
    assert_eq!(days(dead()), (0, 14));
    assert_eq!(days(succeeded()), (0, 0));
}

#[test]
fn fetch_allows_for_the_results_that_a_node_adds() {
    let mut bed = Harness::new();
    let after_first: &[(u32, Need)] = &[(0, Need::Succeeded)];
    let steps: Vec<_> = std::iter::once(&[][..]).chain([after_first; 9]).collect();
    bed.one(run(graph(&steps)));
    bed.open(1, 1);
    bed.memory_limit = 100;
    let result = vec![0; 250_000].into();
    bed.end(at(0), AttemptOutcome::Succeeded { result });
    bed.memory_limit = 0;

    let mut session = hello(2, bed.index);
    session.class.slots = 9;
    bed.one(LeaseCommand::Fetch { session, lease_for: 0 }.into());

    assert_eq!(bed.core.assignments(SessionId(2)).len(), 3);
}
