use std::time::Duration;

use muster_client::{AttemptHolder, Backlog, LanePosition, LimitLevel, LimitSelector, proto};

use super::*;
use crate::views::jobs::tests::{at, dead_job};

fn explained(reasons: Vec<WaitReason>) -> JobExplanation {
    let mut job = dead_job();
    job.state = JobState::Available;
    job.failure = None;
    job.attempts = 0;
    JobExplanation {
        job,
        reasons,
        holder: None,
        position: Some(LanePosition {
            before: 2,
            available: 1_200,
        }),
        backlog: Some(Backlog {
            before: 1_500,
            wait: None,
        }),
        share: Some(TenantShare {
            weight: 100,
            tenants: 3,
            weights: Some(500),
            before: Some(2),
            queue: Some((300, 400)),
            before_by_guarantee: Some(1),
            guarantee: Some((8, 9)),
        }),
        workers: Some(WorkerMatch {
            open: 4,
            tenant: 3,
            queue: 3,
            kind: 3,
            version: 2,
            accept: 2,
            quiet: 1,
            running: 24,
            free: 3,
            labels: 2,
            most_free: 2,
        }),
        expected_start: None,
        gatherer: Some(AttemptHolder {
            session_id: "s".into(),
            worker: "w".into(),
            node_id: 2,
        }),
    }
}

#[test]
fn formats_page_of_waiting_job() {
    let full = LimitWait {
        level: LimitLevel::Kind,
        name: "send-email".into(),
        cause: LimitCause::Full,
        opens_at: None,
        rule: Some(Limit::new(LimitSelector::new(LimitLevel::Kind, "*").of_tenants("docs")).concurrency(1)),
        cost: 1,
        tokens: None,
        running: 1,
        waiting: 3,
        parked: true,
        holders: vec!["a".into()],
    };
    let explained = explained(vec![WaitReason::Limit(Box::new(full)), WaitReason::NoSlot]);
    let expected = "\
job           0190a5d2-0000-7000-8000-000000000001
kind          send-email in queue mail, tenant docs
priority      normal
state         available (2m5s ago)
waiting for   the limit of kind send-email: concurrency limit reached, 1 running: a; rule kind * of docs: 1 at once
and           4 free slots on one worker: 2 matching worker(s) (1 draining) running 24 job(s); worker w is reserving slots for it (session s)
position      2 ahead of it among 1,200 similar available jobs
backlog       1,500 of the tenant's jobs are ahead of it for the same workers
share         weight 100 of 500 (20%), 2 of 3 tenants are ahead of this one, 1 of them because of unmet slot guarantees; the tenant uses 9 of 8 guaranteed slots; the queue has weight 300 of 400 within the tenant (75%)
workers       4 connected, 2 matching: 24 jobs running, 3 slots free, 1 draining
expected      unknown";
    assert_eq!(page(&explained, None, LowerBounds::default(), at(225)), expected);
    let json = serde_json::to_value(json(&explained, None, LowerBounds::default())).unwrap();
    assert_eq!(json["reasons"][0]["cause"], "full");
    assert_eq!(json["reasons"][1]["reason"], "no_slot");
    assert_eq!(json["workers"]["running"], 24);
    assert_eq!(json["gatherer"]["worker"], "w");
    assert_eq!(json["job"]["required_labels"]["gpu"], "a100");
    assert_eq!(
        json["backlog"],
        serde_json::json!({ "before": 1_500, "at_least": false, "wait_ms": null })
    );
}

#[test]
fn limit_below_its_concurrency_is_described_as_reserved() {
    for (is_shared, concurrency, running) in [(true, 0, 1), (true, 2, 1), (false, 1, 0)] {
        let wait = LimitWait {
            level: LimitLevel::Key,
            name: "api".into(),
            cause: LimitCause::Full,
            opens_at: None,
            rule: Some(Limit::new(LimitSelector::new(LimitLevel::Key, "api")).concurrency(concurrency)),
            cost: 1,
            tokens: None,
            running,
            waiting: 3,
            parked: true,
            holders: Vec::new(),
        };
        let text = limit(&wait, is_shared, at(100));
        assert!(
            text.contains(&format!(
                "{running} running, and the rest is reserved for other waiting jobs"
            )),
            "{text}"
        );
    }
}

#[test]
fn each_wait_reason_includes_remedy() {
    let now = at(100);
    let soon = Some(at(102));
    let limited = |cause| {
        WaitReason::Limit(Box::new(LimitWait {
            level: LimitLevel::Key,
            name: "api".into(),
            cause,
            opens_at: soon,
            rule: None,
            cost: 5,
            tokens: Some(1),
            running: 0,
            waiting: 1,
            parked: true,
            holders: Vec::new(),
        }))
    };
    let order = |held_by: Option<&str>| {
        WaitReason::Ordering(OrderingWait {
            ordering_key: "account:7".into(),
            held_by: held_by.map(str::to_owned),
            first: Some("b".into()),
            first_state: JobState::Running,
            before: 3,
        })
    };
    let paused = WaitReason::Paused {
        level: LimitLevel::Queue,
        name: "mail".into(),
        note: "migration".into(),
    };
    for (reason, words) in [
        (
            WaitReason::NotDue {
                at: soon,
                backoff: false,
            },
            "its scheduled start time: in 2s (1970-01-01T00:01:42.000Z)",
        ),
        (
            WaitReason::NotDue {
                at: soon,
                backoff: true,
            },
            "the retry backoff after 0 attempt(s): in 2s",
        ),
        (
            order(None),
            "earlier jobs with ordering key account:7: 3 ahead of it, starting with b (running)",
        ),
        (
            order(Some("d")),
            "muster job redrive d (for a workflow step, retry its workflow), or muster queue release mail account:7",
        ),
        (
            paused,
            "queue mail, which is paused (migration); to resume it: muster queue resume mail",
        ),
        (
            limited(LimitCause::Rate),
            "rate limit reached, 1 token(s) left and 5 needed; the next start is in 2s",
        ),
        (
            limited(LimitCause::Throttled),
            "reopens in 2s, or immediately with muster limit open api",
        ),
        (
            limited(LimitCause::TooCostly),
            "the job's cost of 5 exceeds the burst, so it can never start",
        ),
        (WaitReason::Unknown, "upgrade this client"),
    ] {
        let line = line(&reason, &explained(Vec::new()), LowerBounds::default(), now);
        assert!(line.contains(words), "{line}");
    }
}

#[test]
fn names_first_unmet_worker_requirement() {
    let job = dead_job();
    let mut workers = WorkerMatch::default();
    assert!(missing_worker(&job, workers).ends_with("no workers are connected"));
    workers.open = 3;
    type Count = fn(&mut WorkerMatch) -> &mut u64;
    let steps: [(Count, &str); 6] = [
        (|workers| &mut workers.tenant, "tenant docs"),
        (|workers| &mut workers.queue, "queue mail"),
        (|workers| &mut workers.kind, "kind send-email"),
        (|workers| &mut workers.version, "version 1 of its kind"),
        (|workers| &mut workers.labels, "jobs with labels gpu=a100"),
        (|workers| &mut workers.accept, "jobs that use 4 slots"),
    ];
    for (step, words) in steps {
        let line = missing_worker(&job, workers);
        assert!(line.starts_with(&format!("a worker that accepts {words}:")), "{line}");
        *step(&mut workers) = 2;
    }
}

#[test]
fn describes_running_unroutable_and_finished_jobs() {
    let mut running = explained(Vec::new());
    running.job.state = JobState::Running;
    running.holder = Some(AttemptHolder {
        session_id: "s".into(),
        worker: "w".into(),
        node_id: 2,
    });
    let text = page(&running, None, LowerBounds::default(), at(160) + Duration::from_secs(5));
    assert!(
        text.contains("waiting for   nothing: the job is running on worker w (node 2, session s, started 5s ago)"),
        "{text}"
    );
    assert!(!text.contains("expected"), "{text}");
    assert_eq!(
        status_phrase(&running, None, LowerBounds::default(), at(165)).unwrap(),
        "is running on worker w, started 5s ago"
    );
    let mut lost = explained(vec![WaitReason::NoWorker]);
    lost.workers = Some(WorkerMatch::default());
    assert_eq!(
        status_phrase(&lost, None, LowerBounds::default(), at(165)).unwrap(),
        "is waiting for a worker: no workers are connected"
    );
    let mut ended = explained(Vec::new());
    ended.job.state = JobState::Dead;
    assert!(page(&ended, None, LowerBounds::default(), at(225)).contains("nothing: the job has finished"));
}

#[test]
fn counts_that_omit_cold_jobs_are_shown_as_lower_bounds() {
    let explained = explained(vec![WaitReason::Ordering(OrderingWait {
        ordering_key: "account:7".into(),
        held_by: None,
        first: Some("b".into()),
        first_state: JobState::Running,
        before: 3,
    })]);
    for flags @ [position, backlog, ordering] in [[true, false, false], [false, true, false], [false, false, true]] {
        let wait = proto::OrderingWait {
            at_least: ordering,
            ..Default::default()
        };
        let bounds = LowerBounds::from(&proto::ExplainJobResponse {
            position: Some(proto::LanePosition {
                at_least: position,
                ..Default::default()
            }),
            backlog: Some(proto::Backlog {
                at_least: backlog,
                ..Default::default()
            }),
            reasons: vec![proto::WaitReason {
                reason: Some(proto::wait_reason::Reason::Ordering(wait)),
            }],
            ..Default::default()
        });
        let text = page(&explained, None, bounds, at(225));
        let phrases = ["at least 2 ahead", "at least 1,500 of", "at least 3 ahead"];
        assert_eq!(phrases.map(|phrase| text.contains(phrase)), flags, "{text}");
        let json = serde_json::to_value(json(&explained, None, bounds)).unwrap();
        let parts = [&json["position"], &json["backlog"], &json["reasons"][0]];
        assert_eq!(parts.map(|part| part["at_least"].as_bool().unwrap()), flags);
    }
}

#[test]
fn shortage_has_a_remedy() {
    for (reason, name) in [(WaitReason::Memory, "memory"), (WaitReason::Backlog, "backlog")] {
        assert_eq!(reason_json(&reason, LowerBounds::default())["reason"], name);
        let page = page(&explained(vec![reason]), None, LowerBounds::default(), at(225));
        assert!(page.contains(&format!("\nwaiting for   {name}")), "{page}");
        assert!(page.contains("\nremedy        check muster tenant show docs"), "{page}");
        assert!(page.contains(&format!("raise {name}_limit")), "{page}");
    }
}
