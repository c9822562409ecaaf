//! The Rust test program of the conformance suite. `sdks/conformance/README.md` specifies its behaviour.

#[path = "conformance/durable.rs"]
mod durable;
#[path = "conformance/entity.rs"]
mod entity;
#[path = "conformance/generated.rs"]
mod generated;

use std::env;
use std::error::Error;
use std::future::ready;
use std::path::Path;
use std::time::{Duration, SystemTime};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use muster_client::{
    Backoff, Client, Context, Enqueue, Job, JobError, JobId, Keyring, NewJob, OnConflict, OrderingPolicy, Priority,
    RawJob, RawPayload, StopReason, UniqueUntil, WaitFor, Worker,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::task::{JoinSet, block_in_place};

#[derive(Serialize, Deserialize)]
struct Noop {}

impl Job for Noop {
    const KIND: &'static str = "noop";
    const VERSION: u32 = 2;
    type Output = ();
}

#[derive(Deserialize)]
struct Script {
    instructions: Vec<Instruction>,
}

#[derive(Deserialize)]
struct Instruction {
    op: String,
    #[serde(default)]
    value: Value,
    repeat: Option<usize>,
}

/// A job that the conformance suite asks this program to enqueue, read from one line of standard input.
#[derive(Deserialize)]
struct Request {
    number: u64,
    kind: String,
    id: Option<JobId>,
    key: Option<String>,
    json: Option<Value>,
    #[serde(default)]
    bytes: String,
    #[serde(default)]
    compress: bool,
    signal: Option<Value>,
}

fn emit(event: Value) {
    println!("{event}");
}

/// Reports the end of a job's handler to the conformance suite by printing an `ended` event. It prints on drop, because
/// the worker drops a handler whose lease is lost.
struct Ended(Context);

impl Drop for Ended {
    fn drop(&mut self) {
        let stop = self.0.stop_reason().map(|reason| match reason {
            StopReason::Cancel => "cancel",
            StopReason::LeaseLost => "lease_lost",
            _ => "shutdown",
        });
        emit(json!({"event": "ended", "fence": self.0.fence().to_string(), "stop": stop}));
    }
}

fn wait_for_file(path: &str) {
    while !Path::new(path).exists() {
        std::thread::sleep(Duration::from_millis(20));
    }
}

async fn handle(payload: RawPayload, context: Context) -> Result<Bytes, JobError> {
    let fence = context.fence().to_string();
    let script = serde_json::from_slice::<Script>(&payload.data).ok();
    let data = script.is_none().then(|| BASE64_STANDARD.encode(&payload.data));
    let saved = context.last_checkpoint().map(|bytes| serde_json::from_slice(bytes));
    let checkpoint: Option<Value> = saved.transpose()?;
    let time_left = context.time_left().map(|left| left.as_secs_f64());
    emit(json!({
        "event": "started",
        "fence": fence,
        "pid": std::process::id(),
        "time_left": time_left,
        "checkpoint": checkpoint,
        "payload": data,
    }));
    let _ended = Ended(context.clone());
    for instruction in script.map_or_default(|script| script.instructions) {
        let value = match (instruction.value, instruction.repeat) {
            (Value::String(text), Some(count)) => Value::String(text.repeat(count)),
            (value, _) => value,
        };
        let text = value.as_str().unwrap_or_default();
        let number = value.as_u64().unwrap_or_default();
        let delay = Duration::from_millis(number);
        match instruction.op.as_str() {
            "wait" => {
                context.cancelled().await;
            }
            "hold" => block_in_place(|| wait_for_file(text)),
            "block" => wait_for_file(text),
            "sleep" => tokio::time::sleep(delay).await,
            "heartbeat" => context.heartbeat(),
            "progress" => context.progress(number, 0, "", ""),
            "log" => context.log(text),
            "checkpoint" => context.checkpoint(value.to_string())?,
            "extend" => context.extend_batch([NewJob::typed(&Noop {}, Enqueue::new())?]).await?,
            "child" => context.enqueue_on_success(&Noop {})?,
            "step" => {
                let run = || {
                    emit(json!({"event": "step_ran", "fence": fence, "name": text}));
                    ready(Ok::<String, JobError>(fence.clone()))
                };
                let result = context.step::<String, JobError, _>(text, run).await?;
                emit(json!({"event": "step_returned", "fence": fence, "name": text, "result": result}));
            }
            "return" => return Ok(Bytes::from(value.to_string())),
            "error" => return Err(JobError::retry(text).with_details(text)),
            "permanent" => return Err(JobError::permanent(text)),
            "retry" => return Err(JobError::retry_after(delay, "retry")),
            "snooze" => return Err(JobError::snooze(delay)),
            "throttle" => return Err(JobError::throttled("service", delay)),
            "crash" => panic!("crash"),
            op => return Err(JobError::permanent(format!("unknown instruction {op}"))),
        }
    }
    Ok(Bytes::new())
}

fn setting(name: &str) -> Result<u32, Box<dyn Error>> {
    Ok(env::var(name).map_err(|error| format!("{name}: {error}"))?.parse()?)
}

async fn work(client: Client) -> Result<(), Box<dyn Error>> {
    let mut builder = Worker::builder(&client);
    if let Ok(address) = env::var("CONFORMANCE_HEALTH") {
        builder = builder.health_address(address);
    }
    let worker = builder
        .stuck_after(Duration::from_secs(setting("CONFORMANCE_GRACE")?.into()))
        .reconnect_grace(Duration::from_secs(setting("CONFORMANCE_RECONNECT_GRACE")?.into()))
        .concurrency(setting("CONFORMANCE_SLOTS")?)
        .prefetch(setting("CONFORMANCE_PREFETCH")?)
        .drain(Duration::from_secs(setting("CONFORMANCE_DRAIN")?.into()))
        .handler(|_: Noop, _: Context| async { Ok::<(), JobError>(()) })
        .handler(durable::handle)
        .handler(entity::handle)
        .handler(generated::handle)
        .fallback_handler(handle)
        .build()?;
    let result = worker.run_until(muster_client::shutdown_signal()).await;
    if let Err(error) = &result {
        let reason = error.reason().map(|reason| reason.reason.as_str());
        emit(json!({"event": "rejected", "reason": reason}));
    }
    // Returning from `main` would wait for handlers that are still blocked.
    std::process::exit(i32::from(result.is_err()))
}

async fn enqueue(client: Client, number: u64, job: RawJob, options: Enqueue) {
    match client.enqueue_raw(job, options).await {
        Ok(job) => emit(json!({"event": "enqueued", "number": number, "id": job.id, "existed": job.existed})),
        Err(error) => emit_error(number, &error),
    }
}

async fn signal(client: Client, number: u64, key: String, payload: Value) {
    match entity::send(&client, key, &payload).await {
        Ok(id) => emit(json!({"event": "signalled", "number": number, "id": id})),
        Err(error) => emit_error(number, &error),
    }
}

fn emit_error(number: u64, error: &muster_client::Error) {
    let event = if error.is_unknown() { "unknown" } else { "not_done" };
    let reason = error.reason().map(|reason| reason.reason.as_str());
    emit(json!({"event": event, "number": number, "reason": reason}));
}

async fn produce(client: Client) -> Result<(), Box<dyn Error>> {
    let mut calls = JoinSet::new();
    // Reading blocks only the main thread. The calls run on the runtime's worker threads.
    for line in std::io::stdin().lines() {
        let request: Request = serde_json::from_str(&line?)?;
        if let Some(payload) = request.signal {
            let key = request.key.unwrap_or_default();
            calls.spawn(signal(client.clone(), request.number, key, payload));
            continue;
        }
        let (data, content_type) = match request.json {
            Some(value) => (serde_json::to_vec(&value)?, "application/json"),
            None => (BASE64_STANDARD.decode(request.bytes)?, "application/octet-stream"),
        };
        let job = RawJob {
            content_type: content_type.to_owned(),
            ..RawJob::new(request.kind, data)
        };
        let mut options = Enqueue::new();
        if let Some(id) = request.id {
            options = options.id(id);
        }
        if let Some(key) = request.key {
            options = options.idempotency_key(key);
        }
        if request.compress {
            options = options.compress();
        }
        calls.spawn(enqueue(client.clone(), request.number, job, options));
    }
    calls.join_all().await;
    Ok(())
}

async fn set_all_options(client: Client) -> Result<(), Box<dyn Error>> {
    let (base, cap) = (Duration::from_secs(10), Duration::from_mins(1));
    let mut event = WaitFor::new("paid", "order-17").or_run(cap);
    event.only_new = true;
    let general = Enqueue::new()
        .tenant("other")
        .priority(Priority::High)
        .delay(base)
        .idempotency_key("key")
        .max_attempts(2)
        .max_crashes(2)
        .fail_on_timeout(true)
        .backoff(Backoff::Fixed(base))
        .attempt_timeout(cap)
        .heartbeat_timeout(base)
        .expires_in(cap)
        .job_deadline(cap)
        .required_label("region", "eu")
        .preferred_label("zone", "a")
        .tag("vip")
        .limit_key_costing("service", 2)
        .cost(2)
        .slots(2)
        .ordered("account", OrderingPolicy::Strict)
        .on_cancel(&Noop {}, Enqueue::new())?
        .on_failure(&Noop {}, Enqueue::new())?
        .batch(JobId::new())
        .wait_for(event);
    let unique = Enqueue::new().unique("document");
    let debounced = unique
        .clone()
        .unique_until(UniqueUntil::Started)
        .on_conflict(OnConflict::Debounce);
    for options in [
        general,
        debounced.debounce_max_wait(cap).backoff(Backoff::Linear { base, cap }),
        unique.unique_until(UniqueUntil::For(cap)).backoff_list([base, cap]),
        Enqueue::new().run_at(SystemTime::now()).backoff(Backoff::Exponential {
            base,
            cap,
            jitter_percent: 10,
        }),
    ] {
        client.enqueue_with(Noop {}, options).await?;
    }
    Ok(())
}

// With one thread, the instruction `block` blocks the whole runtime.
#[tokio::main(worker_threads = 1)]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let mut builder = Client::builder()
        .addresses(env::var("MUSTER_ADDRESS")?.split(','))
        .tenant(env::var("MUSTER_TENANT")?)
        .deadline(Duration::from_secs(setting("CONFORMANCE_TIMEOUT")?.into()));
    if let Ok(path) = env::var("MUSTER_KEYRING") {
        builder = builder.keyring(Keyring::read(path)?);
    }
    let client = builder.connect_lazy()?;
    let mode = env::args().nth(1).unwrap_or_default();
    match mode.as_str() {
        "work" => work(client).await,
        "produce" => produce(client).await,
        "options" => set_all_options(client).await,
        _ => Err("usage: conformance work|produce|options".into()),
    }
}
