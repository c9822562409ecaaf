//! `muster workflow …`: runs a graph of dependent jobs from a TOML file, and lists, cancels and retries such workflows.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::Subcommand;
use futures::StreamExt as _;
use muster_client::{JobId, JobState, Need, StepState, Workflow, WorkflowCondition};
use serde::Deserialize;
use serde_json::json;

use crate::commands::jobs::enqueue::{EnqueueArgs, template};
use crate::commands::{Run, watch_token};
use crate::failure::Failure;
use crate::input::options_file::{Key, Options, Source, in_file_terms, scalar};
use crate::input::parse;
use crate::output::human;
use crate::views::workflows;

/// Subcommands for workflows.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Enqueue a graph of jobs from a TOML file, atomically
    ///
    /// Each [job.NAME] table takes `kind`, the options of `muster job enqueue`, and its dependencies in `after`:
    /// "NAME", "NAME:ended" or "NAME:failed". The top-level `name` is the workflow's display name.
    ///
    /// Instead of `after`, a job can have when = "any-failed" or when = "finally" to wait for the whole workflow.
    Run {
        /// Path to the TOML file
        file: PathBuf,
        /// Workflow id, a UUID; reuse the same id to retry the command safely [default: generated]
        #[arg(long)]
        id: Option<JobId>,
    },
    /// List the tenant's workflows, newest first
    List {
        /// Maximum number of workflows to list
        #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=10_000))]
        limit: u32,
    },
    /// Show a workflow's graph and the state of each job
    Get {
        /// Workflow id
        id: JobId,
    },
    /// Cancel all unfinished jobs of a workflow
    Cancel {
        /// Workflow id
        id: JobId,
        /// Revoke the leases of running jobs after this grace period, e.g. 30s [default: the setting of their kind or queue]
        #[arg(long, value_parser = parse::duration)]
        grace: Option<Duration>,
    },
    /// Retry a finished workflow from the point of failure; jobs that succeeded keep their results
    Retry {
        /// Workflow id
        id: JobId,
    },
    /// Create a token with which a browser can watch the progress of one workflow
    WatchToken(watch_token::TokenArgs),
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    name: String,
    job: BTreeMap<Key, Options>,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum When {
    #[serde(alias = "any_failed")]
    AnyFailed,
    Finally,
}

fn unreadable(file: &Path, why: impl ToString) -> Failure {
    Failure::usage(format!("read {}", file.display()), why.to_string())
}

/// Parses a dependency of a workflow job, such as `fetch`, `fetch:ended` or `fetch:failed`, into the parent's name and
/// its required outcome.
fn parent(text: &str) -> Result<(&str, Need), String> {
    match text.split_once(':') {
        None | Some((_, "succeeded")) => Ok((text.trim_end_matches(":succeeded"), Need::Succeeded)),
        Some((name, "ended")) => Ok((name, Need::Ended)),
        Some((name, "failed")) => Ok((name, Need::Failed)),
        Some(_) => Err(format!(
            "invalid dependency {text:?} in `after`; expected NAME, NAME:ended or NAME:failed"
        )),
    }
}

fn add(workflow: Workflow, source: Source<'_>, name: &Key, mut options: Options) -> Result<Workflow, String> {
    let invalid = |key: &Key, why: String| source.error(key, format!("job {name}: {why}"));
    let (after, when) = (options.remove_entry("after"), options.remove_entry("when"));
    let job = template(source.parse::<EnqueueArgs>("job", name, &options)?);
    let (raw, options) = job.map_err(|failure| invalid(name, in_file_terms(&failure.message())))?;
    let added = workflow.raw(name.get_ref(), raw, options);
    let mut workflow = added.map_err(|error| invalid(name, error.to_string()))?;
    if let Some((key, after)) = after {
        for text in after.as_array().map_or(std::slice::from_ref(&after), Vec::as_slice) {
            let text = scalar(text).map_err(|why| invalid(&key, format!("each entry of `after` {why}")))?;
            let (parent, need) = parent(&text).map_err(|why| invalid(&key, why))?;
            workflow = workflow.after(parent, need);
        }
    }
    let when = when.map(|(key, when)| {
        When::deserialize(when).map_err(|error| invalid(&key, format!("`when`: {}", error.message())))
    });
    Ok(match when.transpose()? {
        None => workflow,
        Some(When::AnyFailed) => workflow.when(WorkflowCondition::AnyFailed),
        Some(When::Finally) => workflow.when(WorkflowCondition::Finally),
    })
}

pub(crate) fn read(source: Source<'_>) -> Result<Workflow, String> {
    let file: File = toml::from_str(source.text).map_err(|error| error.to_string())?;
    let mut workflow = Workflow::new(file.name);
    // Steps with an ordering key must run in file order. If no step has one, the steps are sent in name order, because
    // a retry with the same `--id` is recognised only if the order is the same.
    let mut jobs: Vec<_> = file.job.iter().collect();
    let is_ordered = |job: &Options| {
        job.iter()
            .any(|(key, value)| key.get_ref().replace('-', "_") == "ordering_key" && value.as_bool() != Some(false))
    };
    if file.job.values().any(is_ordered) {
        jobs.sort_by_key(|(name, _)| name.span().start);
    }
    for (name, job) in jobs {
        workflow = add(workflow, source, name, job.clone())?;
    }
    Ok(workflow)
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    let (client, now) = (&run.client, SystemTime::now());
    let safe = "it is safe to retry the command";
    match verb {
        Verb::WatchToken(args) => watch_token::run(run, args, |request| &mut request.workflow_id).await?,
        Verb::Run { file, id } => {
            let text = muster_text::file::read(&file).map_err(|error| unreadable(&file, error))?;
            let id = id.unwrap_or_default();
            let workflow = read(Source {
                text: &text,
                dir: file.parent(),
            })
            .map_err(|why| unreadable(&file, why))?
            .id(id);
            let started = client.run_workflow(workflow).await.map_err(|error| {
                let advice = format!("to retry safely, add --id {id}");
                Failure::new(format!("run the workflow in {}", file.display()), error).if_unknown(advice)
            })?;
            run.output.text(
                json!({ "id": started.id.to_string(), "existed": started.existed }),
                &started.id.to_string(),
            );
        }
        Verb::List { limit } => {
            let all = client.workflows(limit as usize).await;
            let all = all.map_err(|error| Failure::new("list the workflows", error))?;
            let rows = all.iter().map(|workflow| workflows::row(workflow, now)).collect();
            run.output.rows(json!(all), &workflows::HEADINGS, rows);
        }
        Verb::Get { id } => {
            let found = client.workflow(id).await;
            let found = found.map_err(|error| Failure::new(format!("get workflow {id}"), error))?;
            run.output.text(json!(found), &workflows::page(&found, now));
        }
        Verb::Cancel { id, grace } => {
            let done = client.cancel_workflow(id, grace).await;
            let (cancelled, running) =
                done.map_err(|error| Failure::new(format!("cancel workflow {id}"), error).if_unknown(safe))?;
            let text = format!(
                "{} job(s) cancelled; {} running job(s) asked to stop",
                human::count(cancelled.into()),
                human::count(running.into())
            );
            run.output
                .text(json!({ "id": id, "cancelled": cancelled, "running": running }), &text);
        }
        Verb::Retry { id } => {
            // The warnings are optional, so a failure of this call does not matter.
            let members = client.workflow(id).await.map(|workflow| workflow.members);
            let jobs = client.retry_workflow(id).await;
            let jobs = jobs.map_err(|error| {
                let advice = "check `muster workflow get` before you retry";
                Failure::new(format!("retry workflow {id}"), error).if_unknown(advice)
            })?;
            let cancelled = (members.iter().flatten()).filter(|member| member.state == Some(JobState::Cancelled));
            warn_of_lost_state(run, cancelled.filter_map(|member| member.job.parse().ok()).collect()).await;
            let text = format!("{} job(s) will run again", human::count(jobs.into()));
            run.output.text(json!({ "id": id, "jobs": jobs }), &text);
        }
    }
    Ok(())
}

/// Warns of the state that a retry cannot restore for these cancelled jobs. The cluster's response has no warnings,
/// because a list would remove `Copy` from a public type.
async fn warn_of_lost_state(run: &Run, cancelled: Vec<JobId>) {
    const CONCURRENCY: usize = 16;
    let lookups = futures::stream::iter(cancelled).map(|id| run.client.get_details(id));
    let mut lookups = lookups.buffered(CONCURRENCY);
    while let Some(Ok(details)) = lookups.next().await {
        let (job, id) = (&details.job, &details.job.id);
        if let Some(hook) = job.on_cancel.as_ref().filter(|_| job.started_at.is_some()) {
            run.output.remark(&format!(
                "warning: job {id} runs again with its completed steps, although its on_cancel job {hook} may have undone its work"
            ));
        }
        let mut pending = details.timeline.iter().filter(|step| step.state == StepState::Pending);
        let awaited = job
            .wait_for
            .as_ref()
            .filter(|_| job.event.is_none() && job.started_at.is_none());
        if let Some(event) = pending
            .find_map(|step| step.event.as_ref())
            .or(awaited.map(|wait| &wait.name))
        {
            run.output.remark(&format!(
                "warning: job {id} was waiting for the event {event:?}; if it was published after the cancellation and is \
                 not retained, publish it again"
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Workflow, String> {
        super::read(Source { text, dir: None })
    }

    #[test]
    fn ordering_key_set_to_false_keeps_the_name_order() {
        let workflow = read("[job.zulu]\nkind = 'k'\nordering_key = false\n[job.alpha]\nkind = 'k'").unwrap();
        let text = format!("{workflow:?}");
        assert!(text.find("alpha").unwrap() < text.find("zulu").unwrap(), "{text}");
    }

    #[test]
    fn parses_job_options_and_dependencies_from_file() {
        let good = r#"
            name = "import"
            [job.fetch]
            kind = "http-fetch"
            payload = { url = "https://example.org/data.csv" }
            max_attempts = 3
            [job.load]
            kind = "load"
            after = ["fetch", "prepare:ended"]
            delay = "5s"
            [job.prepare]
            kind = "prepare"
            after = "fetch"
        "#;
        assert_eq!(read(good).map(drop), Ok(()));
        for (invalid_file, expected) in [
            ("", "job"),
            ("[job.a]\nafter = [\"b\"]", "`kind` is missing"),
            ("[job.a]\nkind = \"k\"\nafter = [\"b:died\"]", "NAME:failed"),
            (
                "[job.a]\nkind = \"k\"\nqueu = \"q\"",
                "line 3: job a: unknown key `queu`; did you mean `queue`?",
            ),
            ("[job.a]\nkind = 'k'\nenabled = false", "unknown key `enabled`"),
            ("[job.a]\nkind = \"k\"\nwait = true", "wait"),
            ("[jobs.a]\nkind = \"k\"", "jobs"),
        ] {
            let error = read(invalid_file).unwrap_err();
            assert!(error.contains(expected), "{invalid_file}: {error}");
        }
    }
}
