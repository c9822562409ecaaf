//! An in-process three-node cluster, and a worker that uses the raw protocol.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use muster_node::HandlerRegistry;
use muster_proto::v1;
use muster_proto::v1::job_service_client::JobServiceClient;
use muster_proto::v1::limit_service_client::LimitServiceClient;
use muster_proto::v1::queue_service_client::QueueServiceClient;
use muster_proto::v1::tenant_service_client::TenantServiceClient;
use muster_proto::v1::worker_service_client::WorkerServiceClient;
use muster_server::{JoinOptions, RunningNode, ServerConfig, start_node};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use crate::identities::as_tenant;

/// The timeout for every wait in these tests.
pub const TIMEOUT: Duration = Duration::from_secs(20);

pub struct Cluster {
    pub nodes: Vec<RunningNode>,
    pub channels: Vec<Channel>,
    dir: tempfile::TempDir,
}

impl Cluster {
    /// Starts three nodes, and returns once each node is serving its public API.
    pub async fn start() -> Self {
        Self::start_with("").await
    }

    /// Starts three nodes with additional configuration tables.
    pub async fn start_with(tables: &str) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let ports = muster_net::ports::free_ports(6).expect("free ports");
        let mut text = format!("cluster = \"test\"\n{tables}\n");
        for (position, pair) in ports.chunks(2).enumerate() {
            let id = position + 1;
            let _ = writeln!(
                text,
                "[[node]]\nid = {id}\napi = \"127.0.0.1:{}\"\npeer = \"127.0.0.1:{}\"\ndata = \"node-{id}\"",
                pair[0], pair[1]
            );
        }
        let file = dir.path().join("cluster.toml");
        std::fs::write(&file, text).expect("written");
        let config = ServerConfig::load(&file).expect("a good file");
        let starting = config
            .nodes
            .iter()
            .map(|node| start_node(&config, node, JoinOptions::default(), HandlerRegistry::default()));
        let mut nodes = Vec::new();
        for started in join_all(starting.collect()).await {
            nodes.push(started.expect("the node starts"));
        }
        let mut channels = Vec::new();
        for node in &config.nodes {
            let endpoint = Channel::from_shared(format!("http://{}", node.api)).expect("an address");
            channels.push(endpoint.connect().await.expect("it listens"));
        }
        Self { nodes, channels, dir }
    }

    /// Returns the data directory of the node with the given id.
    pub fn data(&self, id: u64) -> PathBuf {
        self.dir.path().join(format!("node-{id}"))
    }

    pub fn jobs(&self, node: usize) -> JobServiceClient<Channel> {
        JobServiceClient::new(self.channels[node].clone()).max_decoding_message_size(32 << 20)
    }

    pub fn queues(&self) -> QueueServiceClient<Channel> {
        QueueServiceClient::new(self.channels[0].clone())
    }

    pub fn limits(&self) -> LimitServiceClient<Channel> {
        LimitServiceClient::new(self.channels[0].clone())
    }

    pub fn tenants(&self) -> TenantServiceClient<Channel> {
        TenantServiceClient::new(self.channels[0].clone())
    }

    pub async fn enqueue(&self, job: v1::JobSpec) -> Result<v1::Enqueued, Status> {
        let response = self.jobs(0).enqueue(v1::EnqueueRequest { job: Some(job) }).await?;
        Ok(response.into_inner().job.expect("an accepted job"))
    }

    pub async fn get(&self, id: &str) -> Result<v1::Job, Status> {
        let response = self
            .jobs(1)
            .get_job(v1::GetJobRequest {
                id: id.to_owned(),
                ..Default::default()
            })
            .await?;
        Ok(response.into_inner().job.expect("a job"))
    }

    pub async fn wait(&self, id: &str) -> v1::Job {
        let request = v1::WaitJobRequest { id: id.to_owned() };
        let response = tokio::time::timeout(TIMEOUT, self.jobs(2).wait_job(request))
            .await
            .expect("in time");
        response.expect("waits").into_inner().job.expect("a job")
    }

    pub async fn worker(&self, node: usize, kind: &str, credits: u32) -> Worker {
        let worker = Worker::open(self.channels[node].clone(), hello(kind))
            .await
            .expect("a session");
        worker
            .send(v1::WorkerFrame {
                credits,
                ..Default::default()
            })
            .await;
        worker
    }

    pub async fn stop(self) {
        for node in self.nodes {
            node.stop().await;
        }
    }
}

async fn join_all<F: Future>(futures: Vec<F>) -> Vec<F::Output> {
    let mut pending: Vec<_> = futures.into_iter().map(|future| (Box::pin(future), None)).collect();
    std::future::poll_fn(|context| {
        for (future, output) in &mut pending {
            if output.is_none()
                && let std::task::Poll::Ready(ready) = future.as_mut().poll(context)
            {
                *output = Some(ready);
            }
        }
        if pending.iter().all(|(_, output)| output.is_some()) {
            std::task::Poll::Ready(())
        } else {
            std::task::Poll::Pending
        }
    })
    .await;
    pending.into_iter().filter_map(|(_, output)| output).collect()
}

pub fn hello(kind: &str) -> v1::WorkerHello {
    let kind = v1::WorkerKind {
        kind: kind.to_owned(),
        ..Default::default()
    };
    v1::WorkerHello {
        name: "test".to_owned(),
        kinds: vec![kind],
        // The test worker sends no heartbeats, so its session must outlast the test.
        session_ttl: Some(prost_types::Duration { seconds: 600, nanos: 0 }),
        ..Default::default()
    }
}

pub fn job(kind: &str, payload: &str) -> v1::JobSpec {
    let payload = v1::Payload {
        data: payload.to_owned().into(),
        ..Default::default()
    };
    v1::JobSpec {
        kind: kind.to_owned(),
        payload: Some(payload),
        ..Default::default()
    }
}

/// A minimal test worker that sends and receives the protobuf frames of the worker protocol directly.
pub struct Worker {
    frames: mpsc::Sender<v1::WorkRequest>,
    pub responses: Streaming<v1::WorkResponse>,
    received: v1::NodeFrame,
}

impl Worker {
    pub async fn open(channel: Channel, hello: v1::WorkerHello) -> Result<Self, Status> {
        Self::open_with(channel, hello, "").await
    }

    /// Opens a session with an API key.
    pub async fn open_with(channel: Channel, hello: v1::WorkerHello, key: &str) -> Result<Self, Status> {
        let (frames, receiver) = mpsc::channel(16);
        let first = v1::WorkRequest {
            frame: Some(v1::work_request::Frame::Hello(hello)),
        };
        frames.send(first).await.expect("room");
        let mut client = WorkerServiceClient::new(channel);
        let mut responses = client
            .work(as_tenant("", key, ReceiverStream::new(receiver)))
            .await?
            .into_inner();
        let welcome = responses.message().await?.and_then(|response| response.frame);
        assert!(
            matches!(welcome, Some(v1::work_response::Frame::Welcome(_))),
            "{welcome:?}"
        );
        Ok(Self {
            frames,
            responses,
            received: v1::NodeFrame::default(),
        })
    }

    pub async fn send(&self, frame: v1::WorkerFrame) {
        let frame = v1::WorkRequest {
            frame: Some(v1::work_request::Frame::Work(frame)),
        };
        self.frames.send(frame).await.expect("the stream is open");
    }

    /// Waits for the next leased job.
    pub async fn job(&mut self) -> v1::LeasedJob {
        loop {
            if !self.received.jobs.is_empty() {
                return self.received.jobs.remove(0);
            }
            self.receive().await;
        }
    }

    /// Waits for the node's next acknowledgement of an attempt's reported outcome.
    pub async fn ack(&mut self) -> v1::ReportAck {
        loop {
            if !self.received.acks.is_empty() {
                return self.received.acks.remove(0);
            }
            self.receive().await;
        }
    }

    /// Waits for the next request to stop an attempt.
    pub async fn stop(&mut self) -> v1::StopAttempt {
        loop {
            if !self.received.stops.is_empty() {
                return self.received.stops.remove(0);
            }
            self.receive().await;
        }
    }

    async fn receive(&mut self) {
        let response = tokio::time::timeout(TIMEOUT, self.responses.message())
            .await
            .expect("a frame in time");
        let frame = response.expect("the session lives").expect("the stream is open").frame;
        let Some(v1::work_response::Frame::Work(frame)) = frame else {
            panic!("not a work frame: {frame:?}");
        };
        self.received.jobs.extend(frame.jobs);
        self.received.acks.extend(frame.acks);
        self.received.stops.extend(frame.stops);
    }

    pub async fn report(&mut self, job: &v1::LeasedJob, outcome: v1::attempt_report::Outcome) -> v1::ReportAck {
        let report = v1::AttemptReport {
            job_id: job.id.clone(),
            fence: job.fence,
            outcome: Some(outcome),
        };
        self.send(v1::WorkerFrame {
            reports: vec![report],
            credits: 1,
            ..Default::default()
        })
        .await;
        self.ack().await
    }
}
