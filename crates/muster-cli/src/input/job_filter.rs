//! The options with which several commands select jobs.

use std::time::SystemTime;

use clap::Args;
use muster_client::{JobSearch, JobState};

use crate::input::parse;

/// A job filter. A job must match every given option.
#[derive(Args, Debug)]
pub struct JobFilter {
    /// Select jobs in this queue
    #[arg(long)]
    queue: Option<String>,
    /// Select jobs of this kind
    #[arg(long)]
    kind: Option<String>,
    /// Select jobs in any of these states, e.g. scheduled,retrying
    #[arg(long, value_delimiter = ',')]
    state: Vec<JobState>,
    /// Select jobs with this tag
    #[arg(long)]
    tag: Option<String>,
    /// Select jobs with this correlation id
    #[arg(long, value_name = "ID")]
    correlation_id: Option<String>,
}

impl JobFilter {
    /// The clap ids of the filter's arguments, for declaring conflicts and groups. Clap does not derive the members of
    /// a group whose struct flattens another.
    pub(crate) const ARGS: [&str; 5] = ["queue", "kind", "state", "tag", "correlation_id"];

    pub(crate) fn search(self) -> JobSearch {
        let mut jobs = JobSearch::default();
        (jobs.queue, jobs.kind, jobs.states) = (self.queue, self.kind, self.state);
        (jobs.tag, jobs.correlation_id) = (self.tag, self.correlation_id);
        jobs
    }
}

/// The period in which the selected jobs finished.
#[derive(Args, Clone, Copy, Debug)]
pub struct FinishTime {
    /// Select jobs that finished at or after this time: a timestamp such as 2026-01-31T08:00:00Z, or an age such as 2h
    #[arg(long, value_parser = parse::past)]
    ended_after: Option<SystemTime>,
    /// Select jobs that finished before this time: a timestamp or an age
    #[arg(long, value_parser = parse::past)]
    ended_before: Option<SystemTime>,
}

impl FinishTime {
    /// The clap ids of the arguments.
    pub(crate) const ARGS: [&str; 2] = ["ended_after", "ended_before"];

    pub(crate) fn restrict(self, jobs: &mut JobSearch) {
        (jobs.ended_from, jobs.ended_before) = (self.ended_after, self.ended_before);
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use clap::error::ErrorKind;

    const ID: &str = "01900000-0000-7000-8000-000000000001";
    const FILTERS: [&str; 5] = ["--queue=q", "--kind=k", "--state=dead", "--tag=t", "--correlation-id=c"];

    #[derive(Parser)]
    struct Muster {
        #[command(subcommand)]
        command: crate::Command,
    }

    fn error(line: &str) -> Option<ErrorKind> {
        let parsed = Muster::try_parse_from(format!("muster {line}").split_whitespace());
        parsed.err().map(|error| error.kind())
    }

    #[test]
    fn a_command_requires_either_a_filter_or_its_alternative() {
        for (command, alternative) in [
            ("job cancel", ID),
            ("job run-now", ID),
            ("job redrive", ID),
            ("job replay", ID),
            ("history purge", "--all"),
        ] {
            assert!(error(command).is_some(), "{command}");
            assert_eq!(error(&format!("{command} {alternative}")), None, "{command}");
            for filter in FILTERS {
                assert_eq!(error(&format!("{command} {filter}")), None, "{command} {filter}");
                let both = error(&format!("{command} {filter} {alternative}"));
                assert_eq!(both, Some(ErrorKind::ArgumentConflict), "{command} {filter}");
            }
        }
    }

    #[test]
    fn redrive_accepts_only_unsuccessful_states() {
        assert_eq!(error("job redrive --state=dead,expired"), None);
        assert_eq!(error("job redrive --state=succeeded"), Some(ErrorKind::ValueValidation));
    }
}
