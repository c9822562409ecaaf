//! Tests that queries and commands treat cold jobs like resident ones.

use muster_client::{Batch, Enqueue, FetchJobs, JobId, JobSearch, JobState, Priority, RawJob};
use muster_tests::{Cluster, call_json, states};
use serde_json::{Value, json};

use super::{EVICT_ALL, LONG, backlog, enqueue, scheduled, stop_and_check, wait_for_cold_jobs};

fn keyed(number: usize) -> Enqueue {
    let key = format!("key-{number}");
    scheduled().idempotency_key(&key).unique(&key).correlation_id(&key)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queries_and_duplicates_find_cold_jobs() {
    let cluster = Cluster::start_with(EVICT_ALL).await;
    let client = cluster.client().await;
    let ids = enqueue(&client, 50, keyed).await;
    wait_for_cold_jobs(&cluster, 50).await;

    let job = client.get(ids[17]).await.unwrap();
    assert_eq!((job.state, &*job.payload), (JobState::Scheduled, &b"17"[..]));

    let (mut search, mut listed) = (JobSearch::default(), Vec::new());
    search.page_size = 7;
    loop {
        let page = client.search(&search).await.unwrap();
        listed.extend(page.jobs.iter().map(|job| job.id.parse::<JobId>().unwrap()));
        search.page = page.next;
        if search.page.is_none() {
            break;
        }
    }
    listed.reverse();
    assert_eq!(listed, ids);

    search.correlation_id = Some("key-17".into());
    let found = client.search(&search).await.unwrap().jobs;
    assert_eq!(found.iter().map(|job| &job.id).collect::<Vec<_>>(), [&job.id]);

    let export = cluster.muster("tenant export default -").await.assert_success();
    let lines = export.stdout.lines().map(|line| line.parse::<Value>().unwrap());
    let mut payloads: Vec<_> = lines
        .filter_map(|line| line["job"]["payload"]["data"].as_u64())
        .collect();
    payloads.sort_unstable();
    assert_eq!(payloads, (0..50).collect::<Vec<_>>());

    let explained = cluster
        .muster(&format!("job explain {}", job.id))
        .await
        .assert_success();
    assert!(explained.stdout.contains("scheduled"), "{explained:?}");

    let duplicate = |payload: &'static str, options| client.enqueue_raw(RawJob::new("mail", payload), options);
    assert!(duplicate("0", keyed(0).id(ids[0])).await.unwrap().existed);
    assert_eq!(duplicate("1", keyed(1)).await.unwrap().id, ids[1]);
    let conflict = duplicate("2", scheduled().unique("key-2")).await.unwrap_err();
    assert_eq!(conflict.reason().unwrap().facts["holder"], ids[2].to_string());
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn priority_and_run_now_reorder_cold_jobs() {
    let cluster = Cluster::start_with(EVICT_ALL).await;
    let client = cluster.client().await;
    cluster
        .muster("tenant set default --priority-order strict")
        .await
        .assert_success();
    let later = enqueue(&client, 2, |_| scheduled()).await;
    let ids = enqueue(&client, 4, |_| Enqueue::new()).await;
    // The first available job stays resident.
    wait_for_cold_jobs(&cluster, 5).await;

    assert_eq!(client.set_priority(&[ids[2]], Priority::High).await.unwrap().changed, 1);
    assert_eq!(client.run_now(&[later[1]]).await.unwrap().changed, 1);
    let wanted = FetchJobs {
        kinds: vec!["mail".into()],
        slots: 1,
        ..FetchJobs::default()
    };
    for expected in [ids[2], ids[0], ids[1], ids[3], later[1]] {
        assert_eq!(client.fetch_jobs(&wanted).await.unwrap()[0].id, expected.to_string());
    }
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signal_resumes_cold_job_with_its_steps() {
    let cluster = Cluster::start_with(EVICT_ALL).await;
    let address = cluster.address(1);
    let call = |rpc, message| call_json(&address, rpc, message);
    let fetch = || call("WorkerService/FetchJobs", json!({ "kinds": [{ "kind": "mail" }] }));
    let id = enqueue(&cluster.client().await, 1, |_| Enqueue::new()).await[0].to_string();
    let fence = &fetch().await["jobs"][0]["fence"];
    let step = json!({ "name": "charge", "result": "MTc=" });
    call(
        "WorkerService/KeepStep",
        json!({ "jobId": id, "fence": fence, "step": step }),
    )
    .await;
    let steps = json!([{ "name": "go", "signal": { "number": 1 } }]);
    call(
        "WorkerService/OpenSteps",
        json!({ "jobId": id, "fence": fence, "steps": steps }),
    )
    .await;
    let suspended = json!({ "steps": [{ "name": "go", "signalNumber": 1 }] });
    let report = json!({ "report": { "jobId": id, "fence": fence, "suspended": suspended } });
    assert_eq!(
        call("WorkerService/ReportAttempt", report).await["state"],
        "JOB_STATE_BLOCKED"
    );
    wait_for_cold_jobs(&cluster, 1).await;

    let shown = cluster.muster(&format!("job get {id}")).await.assert_success();
    assert!(shown.stdout.contains("charge"), "{shown:?}");
    cluster.muster(&format!("job signal {id} go")).await.assert_success();
    let resumed = fetch().await;
    assert_eq!(resumed["jobs"][0]["steps"][0]["result"], step["result"], "{resumed}");
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_cancellation_and_tenant_purge_leave_no_cold_jobs() {
    let mut cluster = Cluster::start_with(EVICT_ALL).await;
    let client = cluster.client().await;
    let unrelated = enqueue(&client, 10, keyed).await;
    wait_for_cold_jobs(&cluster, 10).await;
    let before = backlog(&cluster, 1).await.unwrap();

    cluster.muster("tenant create shop").await.assert_success();
    let shop = client.with_tenant("shop").unwrap();
    let batch = client.open_batch(Batch::new("import")).await.unwrap();
    for first in [0, 500, 1_000] {
        enqueue(&client, 500, |_| scheduled().batch(batch)).await;
        enqueue(&shop, 500, |number| keyed(first + number)).await;
    }
    wait_for_cold_jobs(&cluster, 3_010).await;

    client.cancel_batch(batch, None).await.unwrap();
    let batch = client.wait_batch(batch, LONG).await.unwrap();
    assert_eq!((batch.cancelled, batch.pending), (1_500, 0));
    wait_for_cold_jobs(&cluster, 1_510).await;

    cluster.muster("tenant suspend shop").await.assert_success();
    let receipt = cluster.muster("tenant purge shop --yes -o json").await.json();
    assert_eq!(receipt["live_jobs"], 1_500, "{receipt}");
    cluster.muster("tenant create shop").await.assert_success();
    assert_eq!(states(&shop).await, []);

    cluster.agree().await;
    assert_eq!(backlog(&cluster, 1).await.unwrap().used_bytes, before.used_bytes);
    assert_eq!(client.get(unrelated[0]).await.unwrap().state, JobState::Scheduled);
    stop_and_check(&mut cluster, 1, 10).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn page_of_a_bulk_cancellation_is_bounded_in_bytes() {
    let cluster = Cluster::start_with(EVICT_ALL).await;
    let (client, address) = (cluster.client().await, cluster.address(1));
    for _ in 0..20 {
        let job = RawJob::new("video", vec![b'1'; 1_000_000]);
        client.enqueue_raw(job, Enqueue::new()).await.unwrap();
    }
    let mut request = json!({ "filter": { "kind": "video" } });
    let first = call_json(&address, "JobService/CancelJobs", request.clone()).await;
    request["pageToken"] = first["nextPageToken"].clone();
    assert_eq!(first["cancelled"], 17);
    let second = call_json(&address, "JobService/CancelJobs", request).await;
    assert_eq!(second["cancelled"], 3);
}
