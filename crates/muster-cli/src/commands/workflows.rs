//! `muster workflow …`

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::{Args, FromArgMatches, Subcommand};
use muster_client::{JobId, Need, Workflow, WorkflowCondition};
use serde::Deserialize;
use serde_json::json;

use crate::commands::Run;
use crate::commands::jobs::{EnqueueArgs, template};
use crate::commands::schedules::file::{first, words};
use crate::failure::Failure;
use crate::input::parse;
use crate::output::human;
use crate::views::workflows;

/// Subcommands for workflows.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Enqueue a graph of jobs as a TOML file has it: all of them, or none
    ///
    /// [job.NAME] has the options of `muster job enqueue` as keys, the name of the handler as `kind`, and the jobs that it waits for as `after`:
    /// "NAME", "NAME:ended" or "NAME:failed". `name` at the top is what people call the workflow.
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
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    name: String,
    job: BTreeMap<toml::Spanned<String>, Described>,
}

#[derive(Debug, Deserialize)]
struct Described {
    #[serde(default)]
    after: Vec<String>,
    when: Option<When>,
    #[serde(flatten)]
    options: BTreeMap<String, toml::Value>,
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

/// `fetch`, `fetch:ended` or `fetch:failed`.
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

fn add(workflow: Workflow, name: &str, job: &Described) -> Result<Workflow, String> {
    let command = EnqueueArgs::augment_args(clap::Command::new("job").no_binary_name(true));
    let matches = crate::refuse_empty(command).try_get_matches_from(words(&job.options));
    let described = matches.and_then(|matches| EnqueueArgs::from_arg_matches(&matches));
    let described = described.map_err(first)?;
    let told = |failure: Failure| first(failure.render(crate::input::global::Format::Table));
    let (raw, options) = template(described).map_err(told)?;
    let mut workflow = workflow.raw(name, raw, options).map_err(first)?;
    for text in &job.after {
        let (parent, need) = parent(text)?;
        workflow = workflow.after(parent, need);
    }
    Ok(match job.when {
        None => workflow,
        Some(When::AnyFailed) => workflow.when(WorkflowCondition::AnyFailed),
        Some(When::Finally) => workflow.when(WorkflowCondition::Finally),
    })
}

fn read(text: &str) -> Result<Workflow, String> {
    let file: File = toml::from_str(text).map_err(|error| error.to_string())?;
    let mut workflow = Workflow::new(file.name);
    // Steps with an ordering key run in the order of the file. Other files are sent in the order of their names, because a repeated `--id`
    // is recognised only with the same order.
    let mut jobs: Vec<_> = file.job.iter().collect();
    let is_ordered = |job: &Described| job.options.keys().any(|key| key.replace('-', "_") == "ordering_key");
    if file.job.values().any(is_ordered) {
        jobs.sort_by_key(|(name, _)| name.span().start);
    }
    for (name, job) in jobs {
        let name = name.get_ref();
        workflow = add(workflow, name, job).map_err(|why| format!("job {name}: {why}"))?;
    }
    Ok(workflow)
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    let (client, now) = (&run.client, SystemTime::now());
    let safe = "it is safe to retry the command";
    match verb {
        Verb::Run { file, id } => {
            let text = muster_text::file::read(&file).map_err(|error| unreadable(&file, error))?;
            let id = id.unwrap_or_default();
            let workflow = read(&text).map_err(|why| unreadable(&file, why))?.id(id);
            let begun = client.run_workflow(workflow).await.map_err(|error| {
                let advice = format!("to retry safely, add --id {id}");
                Failure::new(format!("run the workflow in {}", file.display()), error).if_unknown(advice)
            })?;
            run.output.text(
                json!({ "id": begun.id.to_string(), "existed": begun.existed }),
                &begun.id.to_string(),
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
            let jobs = client.retry_workflow(id).await;
            let jobs = jobs.map_err(|error| {
                let advice = "check `muster workflow get` before you retry";
                Failure::new(format!("retry workflow {id}"), error).if_unknown(advice)
            })?;
            let text = format!("{} job(s) will run again", human::count(jobs.into()));
            run.output.text(json!({ "id": id, "jobs": jobs }), &text);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_has_the_options_of_jobs_and_their_parents() {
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
        "#;
        assert_eq!(read(good).map(drop), Ok(()));
        for (wrong, told) in [
            ("", "job"),
            ("[job.a]\nafter = [\"b\"]", "KIND"),
            ("[job.a]\nkind = \"k\"\nafter = [\"b:died\"]", "NAME:failed"),
            ("[job.a]\nkind = \"k\"\nqueu = \"q\"", "--queu"),
            ("[job.a]\nkind = \"k\"\nwait = true", "wait"),
            ("[jobs.a]\nkind = \"k\"", "jobs"),
        ] {
            let refused = read(wrong).unwrap_err();
            assert!(refused.contains(told), "{wrong}: {refused}");
        }
    }
}
