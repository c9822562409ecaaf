//! Tests the limits, keys and incident commands that span tenants.

use futures::future::join_all;
use muster_client::{
    Client, Enqueue, FetchJobs, FetchedJob, JobError, JobState, NewRedrive, NewTenant, OrderingPolicy, RawJob,
};
use muster_tests::{CommandOutput, eventually, muster};

use super::*;

const CONCURRENCY: usize = 50;

/// A test server with the tenants `other` and `customer-0`, `customer-1` and so on.
struct Service {
    server: TestServer,
    node: Node,
    tenants: Vec<String>,
}

fn customer(number: usize) -> String {
    format!("customer-{number}")
}

impl Service {
    async fn start(customers: usize) -> Self {
        let (server, node) = start().await;
        let tenants: Vec<_> = (0..customers).map(customer).chain(["other".to_owned()]).collect();
        for names in tenants.chunks(CONCURRENCY) {
            let create = async |name: &String| server.client().create_tenant(NewTenant::new(name)).await.unwrap();
            join_all(names.iter().map(create)).await;
        }
        Self { server, node, tenants }
    }

    fn client(&self, tenant: &str) -> Client {
        self.server.client().with_tenant(tenant).unwrap()
    }

    async fn try_as(&self, key: &str, line: &str) -> CommandOutput {
        let words: Vec<&str> = line.split(' ').chain(["-o", "json"]).collect();
        muster(&words, &[("MUSTER_ADDRESS", &self.node.0), ("MUSTER_KEY", key)]).await
    }

    async fn run(&self, line: &str) -> Value {
        let output = self.try_as("", line).await.assert_success();
        serde_json::from_str(&output.stdout).unwrap()
    }

    async fn rejects(&self, key: &str, line: &str, words: &str) {
        let output = self.try_as(key, line).await;
        assert!(output.code != Some(0) && output.stderr.contains(words), "{output:?}");
    }

    async fn key(&self, options: &str) -> String {
        let key = self.run(&format!("key create {options}")).await;
        key["secret"].as_str().unwrap().to_owned()
    }

    /// Enqueues a job of the kind `mail` with one attempt in each of these tenants.
    async fn enqueue(&self, tenants: impl IntoIterator<Item = String>, options: Enqueue) {
        let enqueue = async |tenant: &String| {
            let (job, options) = (RawJob::new("mail", &b"{}"[..]), options.clone().max_attempts(1));
            self.client(tenant).enqueue_raw(job, options).await.unwrap()
        };
        for tenants in Vec::from_iter(tenants).chunks(CONCURRENCY) {
            join_all(tenants.iter().map(enqueue)).await;
        }
    }

    /// Fetches the available jobs of all tenants.
    async fn fetch(&self) -> Vec<FetchedJob> {
        let wanted = FetchJobs {
            kinds: vec!["mail".into()],
            slots: 10,
            wait: Some(Duration::ZERO),
            ..FetchJobs::default()
        };
        let fetch = async |tenant: &String| self.client(tenant).fetch_jobs(&wanted).await.unwrap();
        let mut jobs = Vec::new();
        for tenants in self.tenants.chunks(CONCURRENCY) {
            jobs.extend(join_all(tenants.iter().map(fetch)).await.into_iter().flatten());
        }
        jobs
    }

    async fn fail_all(&self, class: &str) {
        let fail = async |job: &FetchedJob| {
            let error = JobError::permanent("failed").with_class(class);
            report(&self.client(&job.tenant), job, error).await;
        };
        for jobs in self.fetch().await.chunks(CONCURRENCY) {
            join_all(jobs.iter().map(fail)).await;
        }
    }
}

async fn report(client: &Client, job: &FetchedJob, error: JobError) {
    client.report(job, Err::<&str, _>(error)).await.unwrap();
}

fn sorted_tenants(jobs: &[FetchedJob]) -> Vec<&str> {
    let mut names: Vec<_> = jobs.iter().map(|job| &*job.tenant).collect();
    names.sort_unstable();
    names
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operator_recovers_a_thousand_tenants_from_a_bad_deployment() {
    let service = Service::start(1_000).await;
    service.enqueue((0..10).map(customer), Enqueue::new()).await;
    service.fail_all("InvalidAddress").await;
    let mut victims: Vec<_> = (0..1_000).step_by(2).map(customer).collect();
    victims.sort();
    service
        .enqueue([victims.clone(), vec!["other".into()]].concat(), Enqueue::new())
        .await;
    service.fail_all("KeyError").await;
    service.run("kind pause mail --tenant customer-0").await;

    let groups = service.run("dead groups --tenants customer-*").await;
    let counts = list(&groups)
        .into_iter()
        .map(|group| [&group["jobs"], &group["tenant_count"]].map(number));
    assert_eq!(counts.collect::<Vec<_>>(), [[500, 500], [10, 10]]);
    service.run("kind pause mail --tenants customer-*").await;
    let group = groups[0]["group"].as_str().unwrap();
    let redrive = format!("dead redrive --group {group} --tenants customer-* --no-wait");
    service.run(&redrive).await;
    service.server.change_leader_gracefully().await.unwrap();
    eventually("the redrive has finished", TIMEOUT, async || {
        let redrive = service.node.call("DeadJobService/ListRedrives", json!({})).await["redrives"][0].take();
        redrive.get("endedAt").map(drop)
    })
    .await;
    assert!(service.fetch().await.is_empty());
    service.run("kind resume mail --tenants customer-*").await;

    assert_eq!(sorted_tenants(&service.fetch().await), victims[1..]);
    let audit = service
        .node
        .call("AuditService/ListAudit", json!({ "tenant": "customer-2" }))
        .await;
    let actions: Vec<_> = list(&audit["records"])
        .iter()
        .map(|record| record["action"].clone())
        .collect();
    assert_eq!(actions[..3], ["ResumeByPattern", "StartRedrive", "PauseByPattern"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mass_cancellation_is_undone_by_its_time() {
    let service = Service::start(3).await;
    service.enqueue([customer(0)], Enqueue::new()).await;
    service.run("job cancel --kind mail --tenant customer-0").await;
    advance(&service.server, MINUTE).await;
    service
        .enqueue([customer(1), customer(2), "other".into()], Enqueue::new())
        .await;
    assert_eq!(
        service.run("job cancel --kind mail --tenants customer-*").await["cancelled"],
        2
    );
    let undo = "job redrive --state cancelled --ended-after 2030-01-01T00:00:30Z --tenants customer-*";
    assert_eq!(service.run(&format!("{undo} --dry-run")).await["jobs"], 2);
    service.run(undo).await;
    assert_eq!(
        sorted_tenants(&service.fetch().await),
        ["customer-1", "customer-2", "other"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undo_waits_for_stopping_jobs_and_skips_superseded_jobs() {
    let service = Service::start(1).await;
    service.enqueue([customer(0)], Enqueue::new()).await;
    let [running] = &service.fetch().await[..] else {
        panic!("one job runs")
    };
    service.run("job cancel --kind mail --tenants customer-*").await;
    let undo = "job redrive --state cancelled --kind mail --ended-after 2030-01-01T00:00:00Z --tenants customer-*";
    service
        .rejects(
            "",
            &format!("{undo} --timeout 3s"),
            "1 cancelled job(s) are still running",
        )
        .await;

    report(&service.client(&running.tenant), running, JobError::retry("stopped")).await;
    for _ in 0..2 {
        service
            .run("job enqueue mail --unique sync --on-conflict supersede --tenant customer-0")
            .await;
    }
    let result = service
        .run(&format!("{undo} --ended-before 2031-01-01T00:00:00Z"))
        .await;
    assert_eq!([&result["redriven"], &result["not_redriven"]], [1, 1], "{result}");

    // Without `skip_superseded`, a redrive by time does not skip the superseded job.
    service.run("job cancel --kind mail --tenant customer-0").await;
    let client = service.client("customer-0");
    let mut redrive = NewRedrive::default();
    redrive.jobs.states = vec![JobState::Cancelled];
    redrive.jobs.ended_from = Some(UNIX_EPOCH + MINUTE);
    let id = client.start_redrive(&redrive).await.unwrap();
    let done = eventually("the redrive finishes", TIMEOUT, async || {
        let redrives = client.redrives().await.unwrap();
        redrives.into_iter().find(|it| it.id == id && it.ended_at.is_some())
    })
    .await;
    assert!(
        done.revived + done.not_revived == 3 && done.skipped().iter().all(|it| it.reason != "JOB_SUPERSEDED"),
        "{done:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_cancellations_and_undos_run_neither_hooks_nor_older_payloads() {
    let service = Service::start(0).await;
    let enqueue = async |options| service.run(&format!("job enqueue mail --tenant other {options}")).await;
    enqueue("--unique page --on-conflict debounce --payload 1").await;
    let running = service.fetch().await.remove(0);
    enqueue("--unique page --on-conflict debounce --payload 2").await;
    enqueue("--unique index --payload 5").await;
    enqueue("--on-failure mail --payload 3 --on-failure-payload 4").await;
    let cancel = "job cancel --kind mail --tenant other";
    service.run(cancel).await;
    report(&service.client("other"), &running, JobError::retry("stopped")).await;
    // This cancels the hook.
    service.run(cancel).await;

    // This job finishes before the undo starts.
    enqueue("--unique index --payload 6").await;
    let newer = service.fetch().await.remove(0);
    let succeed = async |job: &FetchedJob| {
        let report = format!(
            "worker report {} --fence {} --result 0 --tenant other",
            job.id, job.fence
        );
        service.run(&report).await;
    };
    succeed(&newer).await;
    advance(&service.server, MINUTE).await;

    let undo = "job redrive --state cancelled --ended-after 2020-01-01T00:00:00Z --tenant other";
    service.run(undo).await;
    let mut payloads = Vec::new();
    for job in service.fetch().await {
        succeed(&job).await;
        payloads.push(job.payload);
    }
    payloads.sort();
    assert_eq!(payloads, ["2", "3"]);
    assert_eq!(service.run(undo).await["redriven"], 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undo_leaves_a_detached_child_to_the_parent_that_starts_it_again() {
    let service = Service::start(0).await;
    service.run("job enqueue order").await;
    let parent = &service.run("worker fetch order").await[0];
    let (id, fence) = (&parent["id"], &parent["fence"]);
    let step = json!({ "name": "pack", "child": { "job": { "kind": "pack" }, "detach": true } });
    let open = json!({ "jobId": id, "fence": fence, "steps": [step] });
    service.node.call("WorkerService/OpenSteps", open).await;
    let report = json!({ "jobId": id, "fence": fence, "suspended": { "steps": [{ "name": "pack" }] } });
    service
        .node
        .call("WorkerService/ReportAttempt", json!({ "report": report }))
        .await;
    service.run("job cancel --queue default").await;

    let result = service
        .run("job redrive --state cancelled --ended-after 2020-01-01T00:00:00Z")
        .await;
    assert_eq!([&result["redriven"], &result["not_redriven"]], [1, 1], "{result}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ordering_keys_are_released_in_bulk_and_an_alert_names_their_tenants() {
    let service = Service::start(3).await;
    let job = Enqueue::new().ordered("account", OrderingPolicy::Strict);
    for _ in 0..2 {
        service
            .enqueue([customer(0), customer(1), "other".into()], job.clone())
            .await;
    }
    service.fail_all("KeyError").await;
    let rule = json!({ "name": "dead", "deadJobs": 1, "tenants": "customer-*" });
    service
        .node
        .call("AlertService/SetAlertRule", json!({ "rule": rule }))
        .await;
    assert_eq!(
        service.run("queue release default --all --tenants customer-*").await["ordering_keys"],
        2
    );
    assert_eq!(sorted_tenants(&service.fetch().await), ["customer-0", "customer-1"]);
    advance(&service.server, MINUTE).await;
    let firing = eventually("the alert fires", TIMEOUT, async || {
        let rules = service.node.call("AlertService/ListAlerts", json!({})).await;
        rules["rules"][0].get("firing").map(list)
    })
    .await;
    let text = firing[0].to_string();
    let named = ["customer-0", "customer-1", "other"].map(|tenant| text.contains(tenant));
    assert_eq!((firing.len(), named), (1, [true, true, false]), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn patterns_need_a_match_and_the_rights_in_the_matching_tenants() {
    let service = Service::start(2).await;
    service.enqueue([customer(0), customer(1)], Enqueue::new()).await;
    service.fail_all("KeyError").await;
    let key = service.key("--role tenant-admin --tenant customer-0").await;
    for command in [
        "kind pause mail",
        "dead groups",
        "job cancel --kind mail",
        "job redrive --state dead",
    ] {
        service
            .rejects("", &format!("{command} --tenants absent-*"), "absent-*")
            .await;
        service.rejects("", &format!("{command} --tenants="), "--tenants").await;
    }
    for command in [
        "kind pause mail --tenants customer-*",
        "kind set mail --fail-on-timeout true --tenants customer-*",
        "job redrive --state dead --tenants customer-*",
        "limit set key llm --concurrency 1 --shared",
        "key create --role provisioner --prefix c --template customer-0",
    ] {
        service
            .rejects(&key, &format!("{command} --tenant customer-0"), "NOT_PERMITTED")
            .await;
    }
    let groups = service
        .try_as(&key, "dead groups --tenants *")
        .await
        .assert_success()
        .stdout;
    assert!(
        groups.contains("customer-0") && !groups.contains("customer-1"),
        "{groups}"
    );
    service
        .rejects("", "limit delete key llm --shared --tenants=", "--tenants")
        .await;

    // Alerts and redrives by pattern describe other tenants.
    service
        .rejects(
            "",
            "alert set dead --dead-jobs 1 --tenants customer-* --tenant customer-0",
            "rule.tenants",
        )
        .await;
    service
        .run("alert set everywhere --dead-jobs 1 --tenants * --tenant customer-0")
        .await;
    let redrive = json!({ "jobs": { "kind": "everywhere" }, "tenants": "*" });
    service.node.call("DeadJobService/StartRedrive", redrive).await;
    for command in ["alert list", "dead redrives"] {
        let listed = service.try_as(&key, command).await.assert_success().stdout;
        assert!(!listed.contains("everywhere"), "{listed}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shared_limit_survives_a_failover_and_hides_other_tenants() {
    let service = Service::start(2).await;
    service.run("limit set key llm --concurrency 1 --shared").await;
    let job = Enqueue::new().limit_key("llm");
    service.enqueue([customer(0)], job.clone()).await;
    let [first] = &service.fetch().await[..] else {
        panic!("one job runs")
    };
    service.enqueue([customer(1), "other".into()], job).await;
    service.server.change_leader_gracefully().await.unwrap();
    assert!(service.fetch().await.is_empty());

    let viewer = service.key("--role viewer --tenant other").await;
    let waiting = service.run("job list --tenant other").await[0]["id"].take();
    let explain = format!("job explain {} --tenant other", waiting.as_str().unwrap());
    for command in [
        &explain,
        "limit explain key llm --tenant other",
        "limit list --tenant other",
    ] {
        let text = service.try_as(&viewer, command).await.assert_success().stdout;
        let is_leaked = text.contains("customer-") || text.contains(&first.id);
        assert!(text.contains("shared") && !is_leaked, "{text}");
    }

    // Only a worker of all tenants can throttle the others.
    let throttled = || JobError::throttled("llm", 10 * MINUTE);
    let worker = service.key("--role worker --tenant customer-0").await;
    let worker = Client::builder()
        .addresses([&service.node.0])
        .tenant("customer-0")
        .key(worker);
    report(&worker.connect().await.unwrap(), first, throttled()).await;
    let [second] = &service.fetch().await[..] else {
        panic!("one job runs")
    };
    report(&service.client(&second.tenant), second, throttled()).await;
    assert!(service.fetch().await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn provisioning_key_only_creates_tenants_with_its_prefix() {
    let service = Service::start(0).await;
    service.run("tenant create plan --jobs-max 7").await;
    let key = service
        .key("--role provisioner --prefix customer- --template plan")
        .await;
    for _ in 0..2 {
        service
            .try_as(&key, "tenant create customer-1 --if-missing")
            .await
            .assert_success();
    }
    let tenants = list(&service.node.call("TenantService/ListTenants", json!({})).await["tenants"]);
    let created = tenants.iter().find(|tenant| tenant["name"] == "customer-1").unwrap();
    assert_eq!(number(&created["quota"]["jobsMax"]), 7, "{created}");
    service.rejects(&key, "tenant create shop", "customer-").await;
    service
        .rejects(&key, "tenant create customer-2 --jobs-max 8", "tenant")
        .await;
    for command in [
        "job enqueue mail --tenant customer-1",
        "tenant set customer-1 --weight 2",
        "key create --role viewer",
    ] {
        service.rejects(&key, command, "NOT_PERMITTED").await;
    }
    assert!(!service.try_as(&key, "tenant list").await.stdout.contains("other"));
}
