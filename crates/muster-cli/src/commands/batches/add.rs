//! `muster batch add`: enqueues one job for each line of a file.

use std::io::Read;
use std::path::{Path, PathBuf};

use clap::Args;
use muster_client::{JobId, RawJob};
use serde::de::IgnoredAny;
use serde_json::json;

use crate::commands::Run;
use crate::commands::batches;
use crate::commands::jobs::enqueue::{EnqueueArgs, hook_with_payload_of, template};
use crate::failure::Failure;
use crate::output::human;

/// The maximum number of jobs that `muster batch add` sends before it waits for their acknowledgements.
const IN_FLIGHT_MAX: usize = 5_000;
/// The maximum size of the payload file of `muster batch add`. The whole file is read first, so that no job is added if
/// even its last line is invalid.
const BYTES_MAX: u64 = 1 << 30;

/// Jobs that differ only in their payloads.
#[derive(Args, Debug)]
#[command(mut_args(hide_single))]
pub struct AddArgs {
    /// Batch id
    #[arg(value_name = "BATCH")]
    into: JobId,
    /// File with a JSON payload on each line, or - for standard input
    #[arg(long, value_name = "FILE|-", conflicts_with_all = SINGLE_JOB_OPTIONS)]
    payloads: PathBuf,
    /// Seal the batch after adding the jobs
    #[arg(long)]
    seal: bool,
    #[command(flatten)]
    job: EnqueueArgs,
}

/// The options of `muster job enqueue` that apply only to a single job, and that `muster batch add` therefore hides and
/// rejects.
const SINGLE_JOB_OPTIONS: [&str; 5] = ["payload", "content_type", "key", "batch", "wait"];

fn hide_single(arg: clap::Arg) -> clap::Arg {
    if SINGLE_JOB_OPTIONS.contains(&arg.get_id().as_str()) {
        arg.hide(true)
    } else {
        arg
    }
}

fn read(path: &Path) -> std::io::Result<String> {
    let source: Box<dyn Read> = if path == Path::new("-") {
        Box::new(std::io::stdin())
    } else {
        Box::new(std::fs::File::open(path)?)
    };
    let mut bytes = Vec::new();
    if source.take(BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > BYTES_MAX {
        return Err(std::io::Error::other(
            "the input is larger than 1 GiB; split it into smaller files",
        ));
    }
    Ok(muster_text::file::decode(&bytes)
        .map_err(std::io::Error::other)?
        .into_owned())
}

/// Returns the non-empty lines with their line numbers, or an error if any line is not JSON.
fn payloads(text: &str) -> Result<Vec<(u64, &str)>, String> {
    let lines = (1..)
        .zip(text.lines().map(str::trim))
        .filter(|(_, line)| !line.is_empty());
    let checked = lines.map(|(number, line)| match serde_json::from_str::<IgnoredAny>(line) {
        Ok(_) => Ok((number, line)),
        Err(error) => Err(format!(
            "line {number} is not JSON (error at column {}); no jobs were added",
            error.column()
        )),
    });
    checked.collect()
}

pub(crate) async fn run(run: &Run, mut args: AddArgs) -> Result<(), Failure> {
    // Job ids are derived from this id and the line, so a retry adds only the missing jobs.
    let (batch, first) = (args.into, args.job.id.take().unwrap_or_default());
    let hook = args.job.failure_hook_sharing_payload();
    let (job, options) = template(args.job)?;
    let unreadable = |why: String| Failure::usage(format!("read {}", args.payloads.display()), why);
    let text = read(&args.payloads).map_err(|error| unreadable(error.to_string()))?;
    let lines = payloads(&text).map_err(unreadable)?;
    let mut added = 0;
    for part in lines.chunks(IN_FLIGHT_MAX) {
        let requests = part.iter().map(|(number, line)| {
            let job = RawJob {
                payload: line.as_bytes().to_vec().into(),
                content_type: "application/json".to_owned(),
                ..job.clone()
            };
            let mut options = options.clone().batch(batch).id(first.plus(*number));
            if let Some((kind, hook_options)) = &hook {
                options = options.on_failure_raw(hook_with_payload_of(&job, kind), hook_options.clone());
            }
            (job, options)
        });
        let requests: Vec<_> = requests.collect();
        let outcomes = run.client.enqueue_many_raw(requests).await;
        added += outcomes.iter().flatten().filter(|job| !job.existed).count() as u64;
        let rejected = part
            .iter()
            .zip(outcomes)
            .find_map(|((number, _), outcome)| Some((number, outcome.err()?)));
        if let Some((number, error)) = rejected {
            let advice = format!(
                "{} job(s) were added; to add only the remaining ones, rerun the command with --id {first}",
                human::count(added)
            );
            let failure = Failure::new(format!("add line {number} to batch {batch}"), error);
            return Err(if added > 0 {
                failure.with_hint(advice)
            } else {
                failure.if_unknown(advice)
            });
        }
    }
    if args.seal {
        batches::seal(run, batch).await?;
    }
    let sealed = if args.seal { "; the batch is sealed" } else { "" };
    let existed = lines.len() as u64 - added;
    if existed > 0 {
        run.output.remark(&format!(
            "{} line(s) matched an existing job; the batch waits only for the jobs that it has created",
            human::count(existed)
        ));
    }
    let value = json!({ "id": batch, "added": added, "existed": existed, "sealed": args.seal });
    run.output
        .text(value, &format!("jobs added: {}{sealed}", human::count(added)));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payloads_keep_line_numbers_and_report_invalid_line() {
        assert_eq!(payloads("1\r\n\r\n {\"a\": 2}"), Ok(vec![(1, "1"), (3, "{\"a\": 2}")]));
        assert!(payloads("1\n\nada\n").unwrap_err().starts_with("line 3 is not JSON"));
    }
}
