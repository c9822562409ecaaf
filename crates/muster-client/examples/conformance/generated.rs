//! The handler of the kind `generated`, which interprets a program with Tokio's and `futures`' own concurrency.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::{BoxFuture, join_all, select_all, try_join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, TryStreamExt};
use muster_client::{AnyStep, Backoff, ChildJob, Context, Enqueue, Job, JobError, StepOptions};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use crate::durable::{Handle, text};
use crate::emit;

type Outcome = Result<Value, JobError>;

const PERMITS: usize = 2;
const BACKOFF: Backoff = Backoff::Fixed(Duration::from_millis(10));
static LIMITERS: Mutex<BTreeMap<String, Arc<Semaphore>>> = Mutex::new(BTreeMap::new());

#[derive(Clone, Serialize, Deserialize)]
pub struct Generated {
    program: Value,
    items: HashSet<String>,
    limiter: String,
    trap_file: String,
}

impl Job for Generated {
    const KIND: &'static str = "generated";
    type Output = Value;
}

pub async fn handle(job: Generated, context: Context) -> Outcome {
    let interpreter = Interpreter {
        is_new_code: !Path::new(&job.trap_file).exists(),
        started: Instant::now(),
        job,
        context,
    };
    interpreter.trace("run", "", &Value::Null);
    interpreter.run(&interpreter.job.program, Value::Null).await
}

fn body(node: &Value) -> &[Value] {
    node["body"].as_array().map_or_default(Vec::as_slice)
}

fn duration(node: &Value) -> Duration {
    Duration::from_millis(node["ms"].as_u64().unwrap_or_default())
}

#[derive(Clone)]
struct Interpreter {
    job: Generated,
    context: Context,
    is_new_code: bool,
    started: Instant,
}

impl Interpreter {
    fn trace(&self, event: &str, name: &str, value: &Value) {
        let (job, fence) = (self.context.job_id(), self.context.fence().to_string());
        let seconds = self.started.elapsed().as_secs_f64();
        emit(json!({"event": event, "job": job, "fence": fence, "name": name, "value": value, "seconds": seconds}));
    }

    fn run<'a>(&'a self, node: &'a Value, input: Value) -> BoxFuture<'a, Outcome> {
        async move {
            match text(node, "op") {
                "sequence" => self.sequence(node, input).await,
                "all" => try_join_all(self.branches(node, &input)).await.map(Value::Array),
                "settled" => {
                    let outcomes = join_all(self.branches(node, &input)).await;
                    Ok(outcomes.into_iter().map(Result::unwrap_or_default).collect())
                }
                "completed" => {
                    let branches: FuturesUnordered<_> = self.branches(node, &input).into_iter().collect();
                    branches.try_collect::<Vec<Value>>().await.map(Value::Array)
                }
                "first" => select_all(self.branches(node, &input)).await.0,
                "catch" => {
                    let outcome = self.sequence(node, input).await;
                    outcome.or_else(|error| match error.step_failure() {
                        Some(failure) => Ok(json!({"failed": failure.name})),
                        None => Err(error),
                    })
                }
                "swallow" => Ok(self.sequence(node, input).await.unwrap_or_default()),
                "each" => {
                    for (child, item) in body(node).iter().zip(BTreeSet::from_iter(&self.job.items)) {
                        self.run(child, json!(item)).await?;
                    }
                    Ok(input)
                }
                "added" | "reordered" => {
                    let mut children: Vec<&Value> = body(node).iter().collect();
                    if self.is_new_code {
                        children.reverse();
                    } else if node["op"] == "added" {
                        children.clear();
                    }
                    for child in children {
                        self.run(child, input.clone()).await?;
                    }
                    Ok(input)
                }
                "hook" => Ok(self.describe_failed_job()),
                "limit" => {
                    let _permit = self.limiter().acquire_owned().await?;
                    self.sequence(node, input).await
                }
                "permits" => Ok(json!(self.limiter().available_permits())),
                "sleep" => {
                    sleep(duration(node)).await;
                    Ok(input)
                }
                "spawn" => {
                    let (interpreter, node, value) = (self.clone(), node.clone(), input.clone());
                    let mut task = async move { interpreter.sequence(&node, value).await }.boxed();
                    // The first poll starts the task's first step before the handler can return.
                    if task.as_mut().now_or_never().is_none() {
                        tokio::spawn(task);
                    }
                    Ok(input)
                }
                _ => self.traced_call(node, input).await,
            }
        }
        .boxed()
    }

    fn branches<'a>(&'a self, node: &'a Value, input: &Value) -> Vec<BoxFuture<'a, Outcome>> {
        body(node).iter().map(|child| self.run(child, input.clone())).collect()
    }

    async fn sequence(&self, node: &Value, mut value: Value) -> Outcome {
        for child in body(node) {
            value = self.run(child, value).await?;
        }
        Ok(value)
    }

    fn describe_failed_job(&self) -> Value {
        self.context.failed_job().map_or(Value::Null, |failed| {
            let steps = failed.steps.iter().filter(|step| step.signal_number.is_none());
            let names: Vec<&str> = steps.map(|step| step.name.as_str()).collect();
            json!({"id": failed.id, "steps": names})
        })
    }

    fn with_program(&self, program: Value) -> Generated {
        Generated {
            program,
            ..self.job.clone()
        }
    }

    fn limiter(&self) -> Arc<Semaphore> {
        let mut limiters = LIMITERS.lock();
        let entry = limiters.entry(self.job.limiter.clone());
        Arc::clone(entry.or_insert_with(|| Arc::new(Semaphore::new(PERMITS))))
    }

    async fn traced_call(&self, node: &Value, input: Value) -> Outcome {
        let name = text(node, "name");
        self.trace("called", name, &input);
        let outcome = self.call(node).await;
        match &outcome {
            Ok(value) => self.trace("delivered", name, value),
            Err(error) if error.step_failure().is_some() => self.trace("delivered", name, &json!(error.class())),
            Err(error) => self.trace("raised", name, &json!(error.class())),
        }
        outcome
    }

    async fn call(&self, node: &Value) -> Outcome {
        let (context, name) = (&self.context, text(node, "name"));
        match text(node, "op") {
            "step" if node["attempts"].is_u64() => {
                let attempts = serde_json::from_value(node["attempts"].clone())?;
                let options = StepOptions::new().attempts(attempts).backoff(BACKOFF);
                context.step_with(name, options, || self.function(node)).await
            }
            "step" if node["record"] == true => context.step_recording_errors(name, || self.function(node)).await,
            "step" => context.step(name, || self.function(node)).await,
            "gather" | "race" => self.combine(node).await,
            _ => {
                let handle = self.open(node).await?;
                handle.value().await
            }
        }
    }

    async fn function(&self, step: &Value) -> Outcome {
        let name = text(step, "name");
        self.trace("entered", name, &Value::Null);
        if step["trap"].is_string() && Path::new(&self.job.trap_file).exists() {
            self.trace("trapped", name, &Value::Null);
            self.context.cancelled().await;
            self.trace("stopped", name, &Value::Null);
            if step["trap"] == "raise" {
                return Err(JobError::retry("aborted"));
            }
        } else {
            sleep(duration(step)).await;
        }
        let fails = match text(step, "fail") {
            "once" => self.context.attempt() == 1,
            "first" => File::create_new(format!("{}.{}.{name}", self.job.trap_file, self.context.job_id())).is_ok(),
            fail => fail == "always",
        };
        if fails {
            return Err(JobError::retry("broken"));
        }
        Ok(json!(name))
    }

    async fn combine(&self, node: &Value) -> Outcome {
        let mut handles = Vec::new();
        for wait in body(node) {
            handles.push(self.open(wait).await?);
        }
        let steps: Vec<&AnyStep> = handles.iter().map(Handle::step).collect();
        if node["op"] == "race" {
            let winner = self.context.race(&steps).await?;
            return Ok(json!(steps[winner].name()));
        }
        self.context.wait_all(&steps).await?;
        Ok(Value::Null)
    }

    async fn open(&self, wait: &Value) -> Result<Handle, JobError> {
        let (context, name) = (&self.context, text(wait, "name"));
        match text(wait, "op") {
            "timer" => context.timer(name, duration(wait)).await.map(Handle::Timer),
            "signal" => context.listen(name, None).await.map(Handle::Message),
            "child" => {
                let mut options = Enqueue::new();
                if wait["hook"] == true {
                    options = options.on_failure(&self.with_program(json!({"op": "hook"})), Enqueue::new())?;
                }
                let job = self.with_program(json!({"op": "sequence", "body": wait["body"]}));
                let child = ChildJob::typed(&job, options)?;
                context.start_with(name, child).await.map(Handle::Child)
            }
            op => Err(JobError::permanent(format!("unknown operation {op}"))),
        }
    }
}
