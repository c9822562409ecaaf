//! A minimal worker that handles one kind of job, and enqueues one such job to show the result.

use std::time::Duration;

use muster_client::{Client, Context, Job, JobError, Worker};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct Greet {
    name: String,
}

impl Job for Greet {
    const KIND: &'static str = "greet";
    type Output = String;
}

async fn greet(job: Greet, _: Context) -> Result<String, JobError> {
    Ok(format!("Hello, {}!", job.name))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect(["http://127.0.0.1:7001"]).await?;
    let worker = Worker::builder(&client).handler(greet).build()?;
    let running = tokio::spawn(worker.run_until(muster_client::shutdown_signal()));

    let job = client.enqueue(Greet { name: "Ada".into() }).await?;
    println!("{}", job.wait(Duration::from_secs(30)).await?);

    running.await??; // Until Ctrl-C.
    Ok(())
}
