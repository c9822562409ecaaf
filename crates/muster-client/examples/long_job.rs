//! A long-running job that fails halfway through. Its second attempt skips the completed step and resumes from the
//! checkpoint.

use std::time::Duration;

use muster_client::{Client, Context, Job, JobError, Worker};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct Export {
    pages: u64,
}

impl Job for Export {
    const KIND: &'static str = "long-export";
    type Output = String;
}

async fn export(job: Export, context: Context) -> Result<String, JobError> {
    let create = || async { Ok::<_, JobError>(format!("made-in-attempt-{}.csv", context.attempt())) };
    let file: String = context.step("create the file", create).await?;
    let written: u64 = match context.last_checkpoint() {
        Some(state) => serde_json::from_slice(state)?,
        None => 0,
    };
    for page in written + 1..=job.pages {
        tokio::time::sleep(Duration::from_millis(500)).await;
        if context.attempt() == 1 && page > job.pages / 2 {
            return Err(std::io::Error::other("the database went away").into());
        }
        context.log(format!("page {page} is in {file}"));
        context.progress(page, job.pages, "pages", "writing");
        context.checkpoint(serde_json::to_vec(&page)?)?;
    }
    Ok(file)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect(["http://127.0.0.1:7001"]).await?;
    let worker = Worker::builder(&client).handler(export).build()?;
    let id = client.enqueue(Export { pages: 40 }).await?.id();
    println!("In another terminal:\n  muster job watch {id}\n  muster job logs {id} --follow\n  muster job get {id}");
    worker.run_until(muster_client::shutdown_signal()).await?; // Until Ctrl-C.
    Ok(())
}
