//! The producers and consumers of the SQS queues.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use muster_client::{Code, NewTenant};
use rand::RngExt;
use serde_json::{Value, json};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::sleep;

use super::check::{self, Call, Clocks, Delivery, Key, Messages};
use super::http::Request;
use super::{DEAD_LETTERS, FIFO, GROUPS, RECEIVES_MAX, STANDARD, TENANT, VISIBILITY};
use crate::chaos::Fault;
use crate::chaos::end::DRAIN_TIMEOUT;
use crate::chaos::world::World;
use crate::eventually;

const PRODUCERS: u32 = GROUPS + 4;
/// The queue of each consumer.
const CONSUMERS: [&str; 5] = [STANDARD, STANDARD, FIFO, FIFO, DEAD_LETTERS];
/// The tenant's quota. The producers reach it, so that some of their sends are throttled or admitted as resends.
const MESSAGES_MAX: u64 = 30;
/// The number of recent sends that a producer chooses from when it repeats one.
const RECENT_SENDS: usize = 10;
/// The maximum number of violations that a run prints.
const PRINTED_MAX: usize = 10;

/// The running SQS clients. Dropping them stops the consumers.
pub(in crate::chaos) struct Clients {
    shared: Arc<Shared>,
    consumers: JoinSet<()>,
}

struct Shared {
    world: Arc<World>,
    messages: Mutex<Messages>,
}

impl Clients {
    /// Creates the queues and starts the clients. The producers are added to `tasks`, and finish when the run is over.
    pub(in crate::chaos) async fn start(world: &Arc<World>, tasks: &mut Vec<JoinHandle<()>>) -> Self {
        eventually("the SQS queues", DRAIN_TIMEOUT, || create_queues(world)).await;
        let shared = Arc::new(Shared {
            world: Arc::clone(world),
            messages: Mutex::default(),
        });
        tasks.extend((0..PRODUCERS).map(|number| tokio::spawn(Arc::clone(&shared).produce(number))));
        let consumers = (0..).zip(CONSUMERS);
        let consumers = consumers.map(|(number, queue)| Arc::clone(&shared).consume(number, queue));
        Self {
            consumers: consumers.collect(),
            shared,
        }
    }

    /// Stops the consumers and checks the observations. All jobs must have finished. Returns how often each feature
    /// took effect.
    pub(in crate::chaos) fn end(mut self, faults: &[Fault]) -> Vec<(&'static str, u64)> {
        self.consumers.abort_all();
        let (complaints, messages) = (&self.shared.world.complaints, self.shared.messages());
        let are_moved = faults.iter().any(|fault| fault.moves_clocks());
        let clocks = if are_moved { Clocks::Moved } else { Clocks::Correct };
        for (key, violation) in check::violations(&messages, clocks).into_iter().take(PRINTED_MAX) {
            complaints.add(format!("SQS message {key:?} {violation}: {:?}", messages[&key]));
        }
        check::coverage(&messages)
    }
}

async fn create_queues(world: &World) -> Option<()> {
    let mut tenant = NewTenant::new(TENANT);
    tenant.quota.jobs_max = MESSAGES_MAX;
    let created = world.client(0).create_tenant(tenant).await;
    if created.is_err_and(|error| error.code() != Some(Code::AlreadyExists)) {
        return None;
    }
    let target = format!("arn:aws:sqs:us-east-1:000000000000:{DEAD_LETTERS}");
    let policy = json!({ "deadLetterTargetArn": target, "maxReceiveCount": RECEIVES_MAX });
    for (name, attributes) in [
        (DEAD_LETTERS, json!({})),
        (STANDARD, json!({ "RedrivePolicy": policy.to_string() })),
        (
            FIFO,
            json!({ "FifoQueue": "true", "ContentBasedDeduplication": "true" }),
        ),
    ] {
        let request = Request::new("CreateQueue", json!({ "QueueName": name, "Attributes": attributes }));
        request.attempt(world).await.filter(|(status, _)| *status == 200)?;
    }
    Some(())
}

fn send_request(keys: &[Key]) -> Request {
    let (producer, _) = keys[0];
    let queue = if producer < GROUPS { FIFO } else { STANDARD };
    let entry = |key: &Key| json!({ "MessageBody": json!(key).to_string(), "MessageGroupId": producer.to_string() });
    let with = |mut entry: Value, name: &str, value: String| {
        entry[name] = value.into();
        entry
    };
    if let [key] = keys {
        return Request::new("SendMessage", with(entry(key), "QueueUrl", queue.into()));
    }
    let entries: Vec<_> = keys
        .iter()
        .map(|key| with(entry(key), "Id", key.1.to_string()))
        .collect();
    Request::new("SendMessageBatch", json!({ "QueueUrl": queue, "Entries": entries }))
}

impl Shared {
    fn messages(&self) -> MutexGuard<'_, Messages> {
        self.messages.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends messages one call at a time, so that their numbers are the order of their group.
    async fn produce(self: Arc<Self>, producer: u32) {
        let mut rng = self.world.rng("sqs producer", producer.into());
        let (mut next, mut recent) = (0, VecDeque::new());
        let pause_max = if producer < GROUPS { 1_500 } else { 400 };
        while !self.world.is_over() {
            let count = if rng.random_bool(0.7) { 1 } else { 3 };
            let keys: Vec<Key> = (next..next + count).map(|number| (producer, number)).collect();
            next += count;
            self.messages()
                .extend(keys.iter().map(|key| (*key, Default::default())));
            recent.push_front((send_request(&keys), keys));
            recent.truncate(RECENT_SENDS);
            // A repeated send imitates a delayed attempt, which can arrive after its message was deleted.
            let repeated = rng.random_bool(0.2).then(|| rng.random_range(0..recent.len()));
            for (request, keys) in [0].into_iter().chain(repeated).map(|at| &recent[at]) {
                if self.send(request, keys).await.is_none() {
                    return self.world.complaints.add(format!("SQS never acknowledged {keys:?}"));
                }
            }
            sleep(Duration::from_millis(rng.random_range(0..pause_max))).await;
        }
    }

    /// Retries a send until it is acknowledged, and records the message ids.
    async fn send(&self, request: &Request, keys: &[Key]) -> Option<()> {
        let response = tokio::select! {
            response = request.call(&self.world, u32::MAX) => response?,
            () = async { self.world.over().await; sleep(DRAIN_TIMEOUT).await } => return None,
        };
        for (at, key) in keys.iter().enumerate() {
            let result = response.get("Successful").map_or(&response, |results| &results[at]);
            let id = result["MessageId"].as_str()?;
            self.messages().get_mut(key)?.acknowledged.push(id.into());
        }
        Some(())
    }

    async fn consume(self: Arc<Self>, number: u64, queue: &'static str) {
        let mut rng = self.world.rng("sqs consumer", number);
        let mut handlers = JoinSet::new();
        loop {
            let mut body = json!({
                "QueueUrl": queue,
                "MaxNumberOfMessages": rng.random_range(1..=10),
                "VisibilityTimeout": VISIBILITY,
                "WaitTimeSeconds": rng.random_range(0..=1),
                "MessageSystemAttributeNames": ["ApproximateReceiveCount"],
            });
            let is_repeatable = queue == FIFO && rng.random_bool(0.5);
            if is_repeatable {
                body["ReceiveRequestAttemptId"] = rand::random::<u128>().to_string().into();
            }
            let (request, start) = (Request::new("ReceiveMessage", body), self.world.recorder.now());
            let response = request.call(&self.world, if is_repeatable { 3 } else { 1 }).await;
            let (response, end) = (response.unwrap_or_default(), self.world.recorder.now());
            for message in response["Messages"].as_array().into_iter().flatten() {
                let Some(position) = self.record_delivery(queue, message, start, end) else {
                    self.world
                        .complaints
                        .add(format!("SQS delivered an unknown message: {message}"));
                    continue;
                };
                let body = json!({ "QueueUrl": queue, "ReceiptHandle": message["ReceiptHandle"] });
                handlers.spawn(Arc::clone(&self).handle(position, body, rng.random_range(0..100)));
            }
            while handlers.try_join_next().is_some() {}
            sleep(Duration::from_millis(if self.world.is_over() { 5 } else { 50 })).await;
        }
    }

    /// Returns the message's key and the position of the new delivery.
    fn record_delivery(&self, queue: &'static str, message: &Value, start: u64, end: u64) -> Option<(Key, usize)> {
        let key = serde_json::from_str(message["Body"].as_str()?).ok()?;
        let mut messages = self.messages();
        let deliveries = &mut messages.get_mut(&key)?.deliveries;
        deliveries.push(Delivery {
            queue,
            id: message["MessageId"].as_str()?.into(),
            count: message["Attributes"]["ApproximateReceiveCount"]
                .as_str()?
                .parse()
                .ok()?,
            start,
            end,
            change: None,
            delete: None,
        });
        Some((key, deliveries.len() - 1))
    }

    /// Deletes, releases, extends or ignores a received message, depending on `choice`.
    async fn handle(self: Arc<Self>, (key, at): (Key, usize), mut body: Value, choice: u64) {
        let (delay, visibility) = match choice {
            _ if self.world.is_over() => (0, None),
            0..6 => return,
            6..14 => (0, Some(0)),
            14..20 => (800, Some(VISIBILITY)),
            // The handle has expired, and the message may have a newer one.
            20..26 => (VISIBILITY * 1_000 + (choice - 20) * 50, None),
            _ => (0, None),
        };
        sleep(Duration::from_millis(delay)).await;
        let start = self.world.recorder.now();
        let record = |acknowledged| {
            let (mut messages, call) = (self.messages(), Call { start, acknowledged });
            let delivery = &mut messages.entry(key).or_default().deliveries[at];
            match visibility {
                Some(seconds) => delivery.change = Some((call, seconds)),
                None => delivery.delete = Some(call),
            }
        };
        record(None);
        let operation = visibility.map_or("DeleteMessage", |seconds| {
            body["VisibilityTimeout"] = seconds.into();
            "ChangeMessageVisibility"
        });
        if Request::new(operation, body).call(&self.world, 3).await.is_some() {
            record(Some(self.world.recorder.now()));
        }
    }
}
