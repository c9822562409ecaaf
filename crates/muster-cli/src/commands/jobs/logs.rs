//! `muster job logs`: prints or follows the log lines that a job's handler wrote.

use std::collections::HashMap;

use futures::StreamExt;
use muster_client::{AttemptInfo, JobId, JobInfo, LogLine};
use serde_json::{Value, json};

use crate::commands::Run;
use crate::failure::Failure;
use crate::output::json::instant;
use crate::views::jobs::timeline;

/// The number of a job's log lines already printed for each attempt, by the attempt's fencing token.
#[derive(Default)]
struct PrintedLines(HashMap<u64, u64>);

/// The log lines of one attempt that have not been printed yet.
struct NewLines<'a> {
    attempt: &'a AttemptInfo,
    /// The number of log lines before `lines` that the cluster discarded before they could be printed.
    left_out: u64,
    lines: &'a [LogLine],
}

impl PrintedLines {
    /// Returns the log lines of each of the job's attempts that have not been printed yet, and marks them as printed.
    /// If `number` is given, only attempts with that number are included.
    fn take_new<'a>(&mut self, job: &'a JobInfo, number: Option<u32>) -> Vec<NewLines<'a>> {
        let wanted = |attempt: &&AttemptInfo| number.is_none_or(|number| attempt.number == number);
        let mut new_lines = Vec::new();
        for attempt in job.attempt_history.iter().filter(wanted) {
            let seen = self.0.entry(attempt.fence).or_default();
            let known = usize::try_from(seen.saturating_sub(attempt.log_left_out)).unwrap_or(usize::MAX);
            let lines = attempt.log.get(known..).unwrap_or_default();
            let left_out = attempt.log_left_out.saturating_sub(*seen);
            if !lines.is_empty() || left_out > 0 {
                *seen = attempt.log_left_out.saturating_add(attempt.log.len() as u64);
                new_lines.push(NewLines {
                    attempt,
                    left_out,
                    lines,
                });
            }
        }
        new_lines
    }
}

impl NewLines<'_> {
    fn json(&self) -> Value {
        json!({
            "attempt": self.attempt.number,
            "fence": self.attempt.fence,
            "left_out": self.left_out,
            "lines": self.lines.iter().map(timeline::log_line).collect::<Value>(),
        })
    }

    /// Formats each line like `2026-03-05T10:14:02.120Z  attempt 1  page 3 is long`.
    fn text(&self) -> String {
        let number = self.attempt.number;
        let omitted = (self.left_out > 0).then(|| timeline::omitted_lines(self.left_out));
        let omitted = omitted.map(|omitted| format!("{:24}  attempt {number}  {omitted}", ""));
        let lines = self.lines.iter().map(|line| {
            let at = instant(line.at).unwrap_or_default();
            format!("{at:24}  attempt {number}  {}", timeline::log_text(line))
        });
        omitted.into_iter().chain(lines).collect::<Vec<_>>().join("\n")
    }
}

pub(crate) async fn run(run: &Run, id: JobId, follow: bool, number: Option<u32>) -> Result<(), Failure> {
    let action = format!("show the log of job {id}");
    if follow {
        return tail(run, id, number, &action).await;
    }
    let job = run.client.get(id).await;
    let job = job.map_err(|error| Failure::new(&action, error))?;
    if let Some(number) = number {
        check(&job, number).map_err(|message| Failure::usage(&action, message))?;
    }
    let new_lines = PrintedLines::default().take_new(&job, number);
    if new_lines.is_empty() {
        run.output
            .remark("no log lines: the job logged nothing, or its log is no longer retained");
    }
    let value: Value = new_lines.iter().map(NewLines::json).collect();
    let text: Vec<String> = new_lines.iter().map(NewLines::text).collect();
    if !text.is_empty() || run.output.format == crate::input::global::Format::Json {
        run.output.text(value, &text.join("\n"));
    }
    Ok(())
}

/// Prints a job's new log lines as they arrive, until the job finishes or an attempt later than `number` starts.
async fn tail(run: &Run, id: JobId, number: Option<u32>, action: &str) -> Result<(), Failure> {
    let mut seen = PrintedLines::default();
    let mut changes = Box::pin(run.client.watch(id));
    while let Some(change) = changes.next().await {
        let job = change.map_err(|error| Failure::new(action, error))?;
        for new_lines in seen.take_new(&job, number) {
            run.output.text(new_lines.json(), &new_lines.text());
        }
        if muster_print::reader_is_gone() || number.is_some_and(|number| job.attempts > number) {
            return Ok(());
        }
    }
    Ok(())
}

fn check(job: &JobInfo, number: u32) -> Result<(), String> {
    let mut known = job.attempt_history.iter().map(|attempt| attempt.number);
    if known.any(|known| known == number) {
        return Ok(());
    }
    let last = job.attempt_history.last().map_or(0, |attempt| attempt.number);
    Err(match last {
        0 => format!("--attempt {number}: the job has not started yet"),
        last if number > last => format!("--attempt {number}: the job's latest attempt is {last}"),
        _ => format!("--attempt {number}: this attempt is no longer retained"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::views::jobs::tests::dead_job;

    fn attempt(number: u32, left_out: u64, texts: &[&str]) -> AttemptInfo {
        let mut attempt = AttemptInfo::default();
        attempt.number = number;
        attempt.fence = u64::from(number) << 24;
        attempt.log_left_out = left_out;
        let line = |text: &&str| LogLine {
            at: None,
            text: (*text).to_owned(),
        };
        attempt.log = texts.iter().map(line).collect();
        attempt
    }

    #[test]
    fn prints_each_line_once() {
        let mut job = dead_job();
        let mut seen = PrintedLines::default();
        let mut shown = |job: &JobInfo, number| {
            let new_lines = seen.take_new(job, number);
            let text: Vec<String> = new_lines.iter().map(NewLines::text).collect();
            text.join("\n").replace(&format!("{:24}  ", ""), "")
        };
        job.attempt_history = vec![attempt(1, 0, &["a", "b"])];
        assert_eq!(shown(&job, None), "attempt 1  a\nattempt 1  b");
        assert_eq!(shown(&job, None), "");
        job.attempt_history = vec![attempt(1, 5, &["f\u{1b}[31m"]), attempt(2, 0, &["g"])];
        let expected = "attempt 1  (3 lines omitted)\nattempt 1  f\\u001b[31m\nattempt 2  g";
        assert_eq!(shown(&job, None), expected);
        job.attempt_history.push(attempt(3, 0, &["h"]));
        assert_eq!(shown(&job, Some(2)), "");
        assert_eq!(shown(&job, Some(3)), "attempt 3  h");
    }

    #[test]
    fn missing_attempt_is_rejected() {
        let mut job = dead_job();
        job.attempt_history.clear();
        assert_eq!(check(&job, 1).unwrap_err(), "--attempt 1: the job has not started yet");
        job.attempt_history = vec![attempt(1, 0, &[]), attempt(9, 0, &[])];
        assert_eq!(
            check(&job, 10).unwrap_err(),
            "--attempt 10: the job's latest attempt is 9"
        );
        assert_eq!(
            check(&job, 3).unwrap_err(),
            "--attempt 3: this attempt is no longer retained"
        );
        assert_eq!(check(&job, 9), Ok(()));
    }
}
