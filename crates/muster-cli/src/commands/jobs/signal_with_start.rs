//! `muster job signal-with-start`: sends a signal to the holder of a unique key, and enqueues it if necessary.

use clap::Args;
use muster_client::{JobId, Signal};
use serde_json::json;

use super::enqueue::{self, EnqueueArgs};
use crate::commands::Run;
use crate::failure::Failure;
use crate::input::payload;

/// The clap ids of the options of `muster job enqueue` that do not apply to a job that a signal starts.
const ENQUEUE_ONLY: [&str; 7] = [
    "id",
    "key",
    "batch",
    "wait",
    "unique_until",
    "on_conflict",
    "debounce_max_wait",
];

/// A signal and the job that it may start, as described on the command line.
#[derive(Args, Debug)]
#[command(mut_args(adapt_enqueue_option))]
pub struct SignalWithStartArgs {
    #[command(flatten)]
    job: EnqueueArgs,
    /// Signal name, e.g. deposit
    name: String,
    /// Payload of the signal, in the same form as --payload
    #[arg(long, value_name = "JSON|@FILE|-")]
    signal_payload: Option<String>,
    /// Media type of the signal's payload [default: detected]
    #[arg(long, value_name = "TYPE")]
    signal_content_type: Option<String>,
    /// Signal id; for 24 hours, a duplicate with the same kind, key and id is ignored [default: generated]
    #[arg(long, value_name = "ID")]
    signal_id: Option<String>,
}

fn adapt_enqueue_option(arg: clap::Arg) -> clap::Arg {
    match arg.get_id().as_str() {
        "unique" => arg
            .required(true)
            .help("The unique key whose holder receives the signal"),
        id if ENQUEUE_ONLY.contains(&id) => arg.hide(true),
        _ => arg,
    }
}

pub(super) async fn run(run: &Run, args: SignalWithStartArgs) -> Result<(), Failure> {
    let name = &args.name;
    if args.job.reads_standard_input() && args.signal_payload.as_deref() == Some("-") {
        let message = "only one of --payload and --signal-payload can be read from standard input";
        return Err(Failure::usage("read the payloads", message));
    }
    let (job, options) = enqueue::template(args.job)?;
    let given = payload::read(name, args.signal_payload.as_deref(), args.signal_content_type)?;
    let signal_id = args.signal_id.unwrap_or_else(|| JobId::new().to_string());
    let signal = Signal::new(name)
        .id(&signal_id)
        .payload(given.payload, given.content_type);
    let action = format!("send signal {name:?} to a job of kind {:?}", job.kind);
    let sent = run.client.signal_with_start_raw(job, options, signal).await;
    let sent = sent.map_err(|error| {
        Failure::new(action, error).if_unknown(format!("to retry safely, add --signal-id {signal_id:?}"))
    })?;
    run.output.remark(if sent.existed {
        "the duplicate was ignored; this job had already received the signal:"
    } else if sent.started {
        "a new job received the signal:"
    } else {
        "the job that holds the key received the signal:"
    });
    let id = sent.job.to_string();
    let value = json!({ "job_id": id, "signal_id": signal_id, "started": sent.started, "existed": sent.existed });
    run.output.text(value, &id);
    Ok(())
}
