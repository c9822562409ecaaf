//! `muster job signal`: sends a signal to the handler of a live job.

use clap::Args;
use muster_client::{JobId, Signal};
use serde_json::json;

use crate::commands::Run;
use crate::failure::Failure;
use crate::input::payload;

/// A signal as described on the command line.
#[derive(Args, Debug)]
pub struct SignalArgs {
    /// Job id
    id: JobId,
    /// Signal name, e.g. approval
    name: String,
    /// JSON text, @FILE for a file, or - for standard input
    #[arg(long, short = 'p', value_name = "JSON|@FILE|-")]
    payload: Option<String>,
    /// Media type of the payload [default: detected]
    #[arg(long)]
    content_type: Option<String>,
    /// Signal id; the job ignores a duplicate with the same id [default: generated]
    #[arg(long, value_name = "ID")]
    signal_id: Option<String>,
}

pub(super) async fn run(run: &Run, args: SignalArgs) -> Result<(), Failure> {
    let (id, name) = (args.id, &args.name);
    let given = payload::read(name, args.payload.as_deref(), args.content_type)?;
    let signal_id = args.signal_id.unwrap_or_else(|| JobId::new().to_string());
    let signal = Signal::new(name)
        .id(&signal_id)
        .payload(given.payload, given.content_type);
    let sent = run.client.signal(id, signal).await.map_err(|error| {
        Failure::new(format!("send signal {name:?} to job {id}"), error)
            .if_unknown(format!("to retry safely, add --signal-id {signal_id:?}"))
    })?;
    if sent.job_id != id {
        run.output.remark(&format!("job {id} was redriven as {}", sent.job_id));
    }
    let (job, number) = (sent.job_id, sent.signal_number);
    let text = if sent.existed {
        format!("job {job} had already received signal {name:?} #{number}; the duplicate was ignored")
    } else {
        format!("job {job} received signal {name:?} #{number}")
    };
    run.output.text(json!(sent), &text);
    Ok(())
}
