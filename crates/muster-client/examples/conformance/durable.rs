//! The handler of the kind `durable`, which interprets a script of durable operations.

use std::collections::HashMap;
use std::future::ready;
use std::path::Path;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use muster_client::{AnyStep, ChildJob, Context, Enqueue, Job, JobError, JobId, ReceivedEvent, StepHandle, WaitFor};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Serialize, Deserialize)]
pub struct Durable {
    script: Vec<Value>,
}

impl Job for Durable {
    const KIND: &'static str = "durable";
    type Output = Value;
}

pub async fn handle(job: Durable, context: Context) -> Result<Value, JobError> {
    let mut interpreter = Interpreter {
        context,
        handles: HashMap::new(),
    };
    let mut values = Vec::new();
    for operation in &job.script {
        values.push(interpreter.run(operation).await?);
    }
    Ok(Value::Array(values))
}

#[derive(Clone)]
pub enum Handle {
    Timer(StepHandle<()>),
    Message(StepHandle<Option<ReceivedEvent>>),
    Child(StepHandle<Value>),
}

impl Handle {
    pub fn step(&self) -> &AnyStep {
        match self {
            Self::Timer(timer) => timer,
            Self::Message(message) => message,
            Self::Child(child) => child,
        }
    }

    pub async fn value(&self) -> Result<Value, JobError> {
        match self {
            Self::Timer(timer) => timer.result().await.map(|()| Value::Null),
            Self::Child(child) => child.result().await,
            Self::Message(message) => {
                let Some(message) = message.result().await? else {
                    return Ok(Value::Null);
                };
                let payload: Value = message.json()?;
                Ok(json!({"payload": payload}))
            }
        }
    }
}

struct Interpreter {
    context: Context,
    handles: HashMap<String, Handle>,
}

pub fn text<'a>(operation: &'a Value, field: &str) -> &'a str {
    operation[field].as_str().unwrap_or_default()
}

fn flag(operation: &Value, field: &str) -> bool {
    operation[field].as_bool().unwrap_or_default()
}

impl Interpreter {
    fn run<'a>(&'a mut self, operation: &'a Value) -> BoxFuture<'a, Result<Value, JobError>> {
        async move {
            match text(operation, "op") {
                "step" => return self.step(operation).await,
                "gather" => return self.gather(operation).await,
                "race" => return self.race(operation).await,
                "catch" => {
                    let result = self.run(&operation["body"]).await;
                    return result.or_else(|error| match error.step_failure() {
                        Some(failure) => Ok(json!({"failed": failure.name})),
                        None => Err(error),
                    });
                }
                "fail" => return Err(JobError::permanent("the script failed")),
                "open" => {
                    let handle = self.open(&operation["wait"]).await?;
                    self.handles.insert(handle.step().name().to_owned(), handle);
                }
                "swallow" => drop(self.run(&operation["body"]).await),
                "log" => self.context.log(text(operation, "text")),
                "block" => {
                    let path = text(operation, "path");
                    std::fs::write(format!("{path}.entered"), "")?;
                    while !Path::new(path).exists() {
                        tokio::time::sleep(Duration::from_millis(20)).await;
                    }
                }
                _ => {
                    let handle = self.open(operation).await?;
                    return handle.value().await;
                }
            }
            Ok(Value::Null)
        }
        .boxed()
    }

    async fn step(&self, operation: &Value) -> Result<Value, JobError> {
        let result = if flag(operation, "fail") {
            Err(JobError::retry("broken"))
        } else {
            // The end of an ID is its random part.
            let (id, length) = (JobId::new().to_string(), operation["bytes"].as_u64().unwrap_or(12));
            Ok(Value::String(id.chars().rev().cycle().take(length as usize).collect()))
        };
        let (name, run) = (text(operation, "name"), || ready(result));
        if flag(operation, "record") {
            self.context.step_recording_errors(name, run).await
        } else {
            self.context.step(name, run).await
        }
    }

    async fn gather(&self, operation: &Value) -> Result<Value, JobError> {
        let handles = self.open_all(operation).await?;
        let steps: Vec<&AnyStep> = handles.iter().map(Handle::step).collect();
        self.context.wait_all(&steps).await?;
        let mut values = Vec::new();
        for handle in &handles {
            values.push(handle.value().await?);
        }
        Ok(Value::Array(values))
    }

    async fn race(&self, operation: &Value) -> Result<Value, JobError> {
        let handles = self.open_all(operation).await?;
        let steps: Vec<&AnyStep> = handles.iter().map(Handle::step).collect();
        let winner = &handles[self.context.race(&steps).await?];
        let value = winner.value().await?;
        Ok(json!({"name": winner.step().name(), "value": value}))
    }

    async fn open_all(&self, operation: &Value) -> Result<Vec<Handle>, JobError> {
        let waits = operation["waits"].as_array().cloned().unwrap_or_default();
        let mut handles = Vec::new();
        for wait in &waits {
            handles.push(self.open(wait).await?);
        }
        Ok(handles)
    }

    async fn open(&self, wait: &Value) -> Result<Handle, JobError> {
        let (context, name) = (&self.context, text(wait, "name"));
        let time = wait["ms"].as_u64().map(Duration::from_millis);
        match text(wait, "op") {
            "timer" => context.timer(name, time.unwrap_or_default()).await.map(Handle::Timer),
            "signal" => context.listen(name, time).await.map(Handle::Message),
            "event" => {
                let mut event = WaitFor::new(text(wait, "event"), text(wait, "key"));
                event.timeout = time;
                context.expect(name, event).await.map(Handle::Message)
            }
            "child" => {
                let script = wait["script"].as_array().cloned().unwrap_or_default();
                let mut child = ChildJob::typed(&Durable { script }, Enqueue::new().queue(context.queue()))?;
                if flag(wait, "detach") {
                    child = child.detach();
                }
                context.start_with(name, child).await.map(Handle::Child)
            }
            "await" => {
                let missing = || JobError::permanent(format!("no wait named {name} has been opened"));
                self.handles.get(name).cloned().ok_or_else(missing)
            }
            op => Err(JobError::permanent(format!("unknown operation {op}"))),
        }
    }
}
