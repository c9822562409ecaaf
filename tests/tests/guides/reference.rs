//! The examples of the Rust reference that no guide shows.

use anyhow::Result;
use muster_client::{Client, Context, JobError, JobLogFilter, LogLayer, Worker};
use tracing_subscriber::prelude::*;

use crate::{MINUTE, start};

job!(SendEmail { to: String }, "send-email", String);

struct Mailer;

impl Mailer {
    async fn send(&self, to: &str, _fence: u64) -> Result<(), JobError> {
        tracing::info!("sending to {to}");
        Ok(())
    }
}

#[expect(
    dead_code,
    reason = "the address and the files do not exist, so the example is only compiled"
)]
async fn connect_with_tls() -> Result<Client> {
    let client = Client::builder()
        .addresses(["https://muster-1.example.org:7001"])
        .ca("company-ca.pem") // or MUSTER_CA
        .key_file("/etc/shop/key") // or MUSTER_KEY
        .tenant("shop")
        .connect()
        .await?;
    Ok(client)
}

#[tokio::test]
async fn state_log_layer_and_stale_read() -> Result<()> {
    tracing_subscriber::registry()
        .with(tracing_subscriber::fmt::layer())
        .with(LogLayer::new().with_filter(JobLogFilter::new()))
        .init();
    let (server, client) = start(|worker| {
        worker.queue("unused").handler(async |job: SendEmail, _| Ok(job.to))
    })
    .await?;
    let worker = Worker::builder(&client)
        .concurrency(32)
        .state(Mailer)
        .handler(async |job: SendEmail, ctx: Context| {
            ctx.state::<Mailer>()?.send(&job.to, ctx.fence()).await?;
            Ok(format!("sent to {}", job.to))
        })
        .build()?;
    tokio::spawn(worker.run_until(std::future::pending()));
    let job = client.enqueue(SendEmail { to: "Ada".into() }).await?;
    assert_eq!(job.wait(MINUTE).await?, "sent to Ada");
    assert!(job.get().await?.attempt_history[0].log[0].text.contains("sending to Ada"));
    let id = job.id();
    // A follower may not have the job yet.
    let leader = &server.addresses()[server.status().await?.leader as usize - 1];
    let client = Client::builder().addresses([leader]).discovery(false).connect().await?;
    let found = client.stale().get(id).await?;
    println!("{}, at most {:?} old", found.value.state, found.age);
    assert_eq!(found.value.job_id()?, id);
    Ok(())
}
