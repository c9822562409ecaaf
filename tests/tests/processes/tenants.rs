//! Tests suspending, exporting, purging and recreating a tenant.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::time::Duration;

use muster_client::{Client, Enqueue, JobId, JobSearch, RawJob, Worker};
use muster_proto::v1;
use muster_proto::v1::job_service_client::JobServiceClient;
use muster_tests::{Cluster, eventually};
use serde_json::Value;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_is_suspended_exported_and_purged() {
    let mut cluster = Cluster::start().await;
    cluster.muster("tenant create shop --weight 7").await.assert_success();
    let client = Client::builder()
        .addresses(cluster.addresses())
        .tenant("shop")
        .connect()
        .await
        .unwrap();
    let id = |number: u32| {
        format!("01900000-0000-7000-8000-{number:012}")
            .parse::<JobId>()
            .unwrap()
    };
    let enqueue = async |number: u32| {
        let job = RawJob::new("mail", format!("{{\"n\":{number}}}"));
        client
            .enqueue_raw(job, Enqueue::new().id(id(number)))
            .await
            .map(|job| job.existed)
    };
    for number in 1..=3 {
        assert!(!enqueue(number).await.unwrap());
    }
    let other = cluster
        .client()
        .await
        .enqueue_raw(RawJob::new("mail", "kept"), Enqueue::new())
        .await
        .unwrap()
        .id;
    client.cancel(id(1)).await.unwrap();
    cluster
        .muster("limit set key api --concurrency 5 --tenant shop")
        .await
        .assert_success();

    let yearly = "schedule create yearly --cron @yearly report --require gpu=a100 --tenant shop";
    cluster.muster(yearly).await.assert_success();
    let viewer = cluster
        .muster("key create --tenant shop --role viewer")
        .await
        .assert_success();
    let key_file = cluster.path().join("viewer.key");
    std::fs::write(&key_file, viewer.stdout).unwrap();
    std::fs::set_permissions(&key_file, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    let export = format!("tenant export shop - --key-file {}", key_file.display());
    cluster.muster(&export).await.assert_failure(&["--without-payloads"]);
    cluster
        .muster(&format!("{export} --without-payloads"))
        .await
        .assert_success();

    cluster
        .muster("tenant purge shop --yes")
        .await
        .assert_failure(&["not suspended"]);
    cluster
        .muster("tenant suspend shop --note unpaid")
        .await
        .assert_success();
    let rejected = enqueue(4).await.unwrap_err().to_string();
    assert!(
        rejected.contains("suspended") && rejected.contains("unpaid"),
        "{rejected}"
    );
    assert!(enqueue(2).await.unwrap(), "a retry receives the original response");
    cluster
        .muster("kind set rare --max-attempts 7 --tenant shop")
        .await
        .assert_success();
    for command in [
        "alert set backlog --backlog 100 --tenant shop",
        "tenant history-quota shop 1GiB",
    ] {
        cluster.muster(command).await.assert_success();
    }
    let exported = cluster.muster("tenant export shop -").await.assert_success();
    let lines: Vec<Value> = exported
        .stdout
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    assert_eq!(lines[0]["tenant"]["weight"], 7);
    assert!(lines.iter().any(|line| line["kind"]["defaults"]["max_attempts"] == 7));
    assert!(
        lines
            .iter()
            .any(|line| line["schedule"]["job"]["required_labels"]["gpu"] == "a100")
    );
    assert!(lines.iter().any(|line| line["alert_rule"]["rule"]["name"] == "backlog"));
    assert!(lines.iter().any(|line| line["history_quota"]["bytes_max"] == 1 << 30));
    let omitted = lines.last().unwrap()["omitted"].as_array().unwrap();
    assert!(omitted.contains(&"api_key".into()), "{omitted:?}");
    let jobs: Vec<&Value> = lines
        .iter()
        .map(|line| &line["job"])
        .filter(|job| !job.is_null())
        .collect();
    assert_eq!(jobs.len(), 3, "{exported:?}");
    assert!(
        jobs.iter()
            .any(|job| job["state"] == "cancelled" && job["payload"]["data"]["n"] == 1),
        "{jobs:?}"
    );

    let worker = Worker::builder(&client)
        .tenant("shop")
        .tenant("default")
        .name("both")
        .raw_handler("rare", |_, _| std::future::pending());
    let worker = tokio::spawn(worker.build().unwrap().run_until(std::future::pending()));
    eventually("the worker's session", Duration::from_mins(1), async || {
        let workers = client.workers().await.ok()?;
        workers.into_iter().find(|worker| worker.name == "both")
    })
    .await;
    let purged = cluster.muster("tenant purge shop --yes -o json").await;
    assert!(purged.stderr.contains(r#"other tenants, such as "both""#), "{purged:?}");
    worker.abort();
    let receipt = purged.json();
    let counts = ["live_jobs", "ended_jobs", "keys", "limits"].map(|count| receipt[count].as_u64());
    assert_eq!(counts, [2, 1, 1, 1].map(Some), "{receipt}");
    let record = &receipt["record"];
    assert_eq!(
        (&record["action"], &record["object"]),
        (&Value::from("PurgeTenant"), &Value::from("shop"))
    );
    let known = format!("{}:{}", record["number"], record["hash"].as_str().unwrap());
    cluster
        .muster(&format!("audit verify --known {known}"))
        .await
        .assert_success();
    cluster
        .muster("tenant show shop")
        .await
        .assert_failure(&["does not exist"]);

    cluster.kill_all();
    cluster.start_all();
    cluster.client().await;
    cluster.muster("tenant create shop").await.assert_success();
    let jobs = cluster.muster("job list --tenant shop -o json").await.json();
    assert_eq!(jobs, Value::Array(Vec::new()));
    assert!(enqueue(1).await.is_err(), "the id of a job stays taken");
    assert!(!enqueue(5).await.unwrap());
    assert!(cluster.client().await.get(other).await.is_ok());
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_page_includes_data_up_to_its_size_limit_and_the_client_fetches_the_rest() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let mut ids = Vec::new();
    for _ in 0..42 {
        let job = RawJob::new("mail", "x".repeat(200 << 10));
        ids.push(client.enqueue_raw(job, Enqueue::new()).await.unwrap().id);
    }
    client.cancel(ids[0]).await.unwrap();

    let mut request = tonic::Request::new(v1::ListJobsRequest {
        include_data: true,
        ..v1::ListJobsRequest::default()
    });
    request.set_timeout(Duration::from_secs(30));
    let service = JobServiceClient::connect(cluster.address(1)).await.unwrap();
    let mut service = service.max_decoding_message_size(9 << 20);
    let page = service.list_jobs(request).await.unwrap().into_inner();
    assert_eq!(page.data_included, [vec![true; 40], vec![false; 2]].concat());

    let page = client.search_with_data(&JobSearch::default()).await.unwrap();
    assert_eq!(page.jobs.len(), ids.len());
    for (job, id) in page.jobs.into_iter().zip(ids.into_iter().rev()) {
        assert_eq!(job, client.get(id).await.unwrap());
    }
}
