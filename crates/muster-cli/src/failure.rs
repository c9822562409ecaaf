//! Formats command errors: the action that failed, the cause, and a hint about what to do next.

use muster_client::{Code, Error, JobId, JobState};
use serde_json::{Value, json};

use crate::exit;
use crate::input::global::Format;

/// The error of a failed command.
#[derive(Debug)]
pub(crate) struct Failure {
    /// The action that failed, with its object: `enqueue a job of kind "mail"`.
    action: String,
    cause: Cause,
    /// The next step for the user, if it does not follow from the cause.
    hint: Option<String>,
    /// The job that the failure concerns.
    job: Option<JobId>,
    /// Whether the cluster had accepted the command's job before the failure, for example if only waiting for the job
    /// failed.
    accepted: bool,
    /// A machine-readable error reason for the JSON output, if the failure was not reported by the cluster.
    reason: Option<&'static str>,
}

#[derive(Debug)]
enum Cause {
    Call(Box<Error>),
    /// An argument or a local file is invalid, and no request was sent.
    Usage(String),
    /// An operation on the local machine failed.
    Local {
        message: String,
        exit_code: u8,
    },
    /// The command started a change in the cluster, but the change did not take effect.
    NotApplied(String),
}

/// The hint that an error shows when the client does not trust the certificate authority of the nodes.
const UNTRUSTED_CA_HINT: &str =
    "pass the cluster's ca.pem with --ca FILE, or save it with muster context set NAME --ca FILE";

impl Failure {
    pub(crate) fn new(action: impl Into<String>, error: Error) -> Self {
        Self::of(action, Cause::Call(Box::new(error)))
    }

    /// Creates the failure of an idempotent change, which is safe to retry if its outcome is unknown.
    pub(crate) fn idempotent(action: impl Into<String>, error: Error) -> Self {
        Self::new(action, error).if_unknown("it is safe to retry the command")
    }

    pub(crate) fn usage(action: impl Into<String>, message: impl Into<String>) -> Self {
        Self::of(action, Cause::Usage(message.into()))
    }

    /// Creates the failure of a local operation, such as one on data directories or backups, that has changed nothing.
    pub(crate) fn local(action: impl Into<String>, message: impl Into<String>, exit_code: u8) -> Self {
        let message = message.into();
        Self::of(action, Cause::Local { message, exit_code })
    }

    /// Creates the failure of a change that was started but did not take effect.
    pub(crate) fn not_applied(action: impl Into<String>, message: impl Into<String>) -> Self {
        Self::of(action, Cause::NotApplied(message.into()))
    }

    fn of(action: impl Into<String>, cause: Cause) -> Self {
        Self {
            action: action.into(),
            cause,
            hint: None,
            job: None,
            accepted: false,
            reason: None,
        }
    }

    /// Sets the advice that is printed after the error message, replacing the default hint for the cause.
    pub(crate) fn with_hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// Sets the machine-readable `reason` of the error's JSON output.
    pub(crate) fn with_reason(mut self, reason: &'static str) -> Self {
        self.reason = Some(reason);
        self
    }

    /// Sets the job id for the JSON output. The id is omitted there if the job was definitely not created.
    pub(crate) fn with_job(mut self, id: JobId) -> Self {
        self.job = Some(id);
        self
    }

    /// Records that the cluster accepted job `id` before the command failed, so that the exit code does not suggest
    /// enqueueing it again.
    pub(crate) fn accepted(mut self, id: JobId) -> Self {
        self.accepted = true;
        self.with_job(id)
    }

    /// Sets the advice to print if the call failed because the cluster is unreachable. An untrusted certificate keeps
    /// its own hint.
    pub(crate) fn if_unreachable(mut self, hint: impl Into<String>) -> Self {
        let is_unreachable = self.call().and_then(Error::code) == Some(Code::Unavailable);
        if is_unreachable && self.default_hint() != Some(UNTRUSTED_CA_HINT) {
            self.hint = Some(hint.into());
        }
        self
    }

    /// Sets the advice to print if it is unknown whether the failed call took effect.
    pub(crate) fn if_unknown(mut self, hint: impl Into<String>) -> Self {
        if self.call().is_some_and(Error::is_unknown) {
            self.hint = Some(hint.into());
        }
        self
    }

    /// Returns the client error, if a call caused the failure.
    fn call(&self) -> Option<&Error> {
        match &self.cause {
            Cause::Call(error) => Some(error),
            Cause::Usage(_) | Cause::Local { .. } | Cause::NotApplied(_) => None,
        }
    }

    /// Returns the process exit code.
    pub(crate) fn exit_code(&self) -> u8 {
        if let Cause::Local { exit_code, .. } = self.cause {
            return exit_code;
        }
        match self.call() {
            Some(Error::JobEnded { .. }) => exit::NOT_SUCCEEDED,
            Some(Error::StillLive { .. }) => exit::NOT_ENDED,
            _ if self.accepted => exit::NOT_ENDED,
            None if matches!(self.cause, Cause::NotApplied(_)) => exit::FAILED,
            None | Some(Error::Invalid { .. } | Error::Encode { .. }) => exit::USAGE,
            Some(Error::Unknown(_)) => exit::UNKNOWN,
            Some(Error::NotDone(reason)) => match reason.code {
                Code::NotFound => exit::NOT_FOUND,
                Code::Unavailable | Code::DeadlineExceeded => exit::UNAVAILABLE,
                Code::InvalidArgument => exit::USAGE,
                _ => exit::FAILED,
            },
            Some(_) => exit::FAILED,
        }
    }

    fn outcome(&self) -> &'static str {
        if matches!(self.exit_code(), exit::NOT_SUCCEEDED | exit::NOT_ENDED) {
            "accepted"
        } else if self.exit_code() == exit::UNKNOWN {
            "unknown"
        } else {
            "not_done"
        }
    }

    /// Returns the state of the job that the command waited for, if the error reports it.
    fn state(&self) -> Option<JobState> {
        match self.call()? {
            Error::JobEnded { state, .. } | Error::StillLive { state, .. } => Some(*state),
            _ => None,
        }
    }

    /// Returns a stable, machine-readable identifier for the cause of the failure, such as `JOB_NOT_SUCCEEDED`.
    fn reason(&self) -> Option<&str> {
        if self.reason.is_some() {
            return self.reason;
        }
        match self.call()? {
            Error::JobEnded { .. } => Some("JOB_NOT_SUCCEEDED"),
            Error::StillLive { .. } => Some("JOB_NOT_ENDED"),
            error => error.reason().map(|reason| reason.reason.as_str()),
        }
    }

    /// Returns the text that describes the cause of the failure, without the failed action and the hint.
    pub(crate) fn message(&self) -> String {
        match &self.cause {
            Cause::Call(error) => match &**error {
                Error::NotDone(reason) => reason.to_string(),
                Error::StillLive { state, .. } => format!("timed out while the job was still {state}"),
                error => error.to_string(),
            },
            Cause::Usage(message) | Cause::Local { message, .. } | Cause::NotApplied(message) => message.clone(),
        }
    }

    fn hint(&self) -> Option<String> {
        if let Some(hint) = &self.hint {
            return Some(hint.clone());
        }
        if let (exit::NOT_ENDED, Some(id)) = (self.exit_code(), self.job) {
            return Some(format!(
                "the job remains enqueued; to keep waiting: muster job wait {id}; to see why it is not running: \
                 muster job explain {id}"
            ));
        }
        self.default_hint().map(str::to_owned)
    }

    /// Returns advice for the user based on the call's error reason or status code. It is printed if the command sets
    /// no hint of its own.
    fn default_hint(&self) -> Option<&'static str> {
        let error = self.call()?;
        if error.is_unknown() {
            return Some("the operation may have succeeded; check before you retry");
        }
        if error.reason().is_some_and(|reason| reason.reason == "QUOTA_EXCEEDED") {
            return Some(
                "check usage with muster tenant show; wait for jobs to finish, or raise the quota with muster tenant set",
            );
        }
        if error.reason().is_some_and(|reason| reason.reason == "MEMORY_FULL") {
            return Some(
                "check memory usage with muster cluster status and muster tenant list; memory is freed as jobs finish",
            );
        }
        if error.reason().is_some_and(|reason| reason.reason == "BACKLOG_FULL") {
            return Some(
                "check the backlog with muster cluster status and muster tenant list; backlog_limit is in the [raft] table of each node's configuration",
            );
        }
        if let Some(reason) = error.reason().filter(|reason| reason.reason == "KEY_REQUIRED") {
            return Some(if reason.facts.contains_key("issuer") {
                "log in with muster login --oidc, or enter an API key with muster login"
            } else {
                "enter your API key with muster login; to create the first key, run muster admin init on a node's machine"
            });
        }
        if error
            .reason()
            .is_some_and(|reason| reason.message.contains("not trusted here"))
        {
            return Some(UNTRUSTED_CA_HINT);
        }
        if error.reason().is_some_and(|reason| reason.reason == "NODE_NOT_FOUND") {
            return Some("see muster cluster status");
        }
        if error.reason().is_some_and(|reason| reason.reason == "TENANT_NOT_FOUND") {
            return Some("see muster tenant list, or create the tenant with muster tenant create");
        }
        if error.reason().is_some_and(|reason| reason.reason == "SIGNAL_CONFLICT") {
            return Some("to send a different signal, use another --signal-id");
        }
        if error.reason().is_some_and(|reason| reason.reason == "JOB_FINISHED") {
            return Some("see muster job get; if you redrive the job, the new job receives the signals for this id");
        }
        if error
            .reason()
            .is_some_and(|reason| reason.message.contains("muster cluster upgrade"))
        {
            // The message contains the remedy.
            return None;
        }
        Some(match error.code()? {
            Code::Unavailable => {
                "check --address or the context (muster context list), and that a majority of the nodes are running \
                 (muster cluster status)"
            }
            Code::NotFound => "check the name or id, and --tenant",
            Code::ResourceExhausted => "try again later",
            Code::Unimplemented => "check that this is a node's api address rather than its peer address",
            _ => return None,
        })
    }

    /// Formats the failure for standard error, as one line or as a JSON object.
    pub(crate) fn render(&self, format: Format) -> String {
        match format {
            Format::Table => {
                let hint = self.hint().map_or_default(|hint| format!(" ({hint})"));
                format!("error: cannot {}: {}{hint}", self.action, self.message()).replace('\n', " ")
            }
            Format::Json => self.json().to_string(),
        }
    }

    fn json(&self) -> Value {
        let reason = self.call().and_then(Error::reason);
        let message = match self.call() {
            Some(Error::NotDone(reason)) => reason.message.clone(),
            _ => self.message(),
        };
        json!({
            "error": {
                "action": self.action,
                "outcome": self.outcome(),
                "code": reason.map(|reason| code_name(reason.code)),
                "reason": self.reason(),
                "message": message,
                "field": reason.and_then(|reason| reason.field.as_ref()),
                "retry_after_ms": reason.and_then(|reason| reason.retry_after).map(|after| after.as_millis() as u64),
                "facts": reason.map(|reason| &reason.facts),
                "hint": self.hint(),
                "exit_code": self.exit_code(),
                "id": self.job.filter(|_| self.outcome() != "not_done").map(|id| id.to_string()),
                "state": self.state().map(JobState::as_str),
            }
        })
    }
}

/// Reports an error of the command-line parser, or prints the requested help, and returns the exit code. If the arguments include
/// `-o json`, a usage error is a JSON object like every other error.
pub fn report_usage(error: &clap::Error) -> u8 {
    let arguments: Vec<_> = std::env::args_os().take_while(|argument| argument != "--").collect();
    let wants_json = arguments
        .iter()
        .any(|one| one == "-ojson" || one == "-o=json" || one == "--output=json")
        || arguments
            .windows(2)
            .any(|pair| (pair[0] == "-o" || pair[0] == "--output") && pair[1] == "json");
    let text = error.to_string();
    if !error.use_stderr() {
        // Clap reports `--help` and `--version` as errors. Print that text, and ignore a closed pipe.
        let _ = error.print();
        return exit::OK;
    }
    if wants_json {
        let failure = Failure::usage("read the command line", first_paragraph(&text));
        muster_print::remark(failure.render(Format::Json));
    } else {
        muster_print::remark(text.trim_end());
    }
    exit::USAGE
}

/// Returns the first paragraph of a parser error, joined into one line.
pub(crate) fn first_paragraph(text: &str) -> String {
    let lines: Vec<_> = text
        .lines()
        .map(str::trim)
        .take_while(|line| !line.is_empty())
        .collect();
    lines.join(" ").trim_start_matches("error: ").to_owned()
}

/// Converts a status code to its gRPC name, such as `NotFound` to `NOT_FOUND`.
fn code_name(code: Code) -> String {
    let mut name = String::new();
    for letter in format!("{code:?}").chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    fn invalid() -> Failure {
        Failure::new(
            "get job x",
            Error::Invalid {
                field: "id",
                message: "\"x\" is not a UUID".into(),
            },
        )
    }

    #[test]
    fn error_line_contains_action_and_cause() {
        assert_eq!(
            invalid().render(Format::Table),
            "error: cannot get job x: id: \"x\" is not a UUID"
        );
        assert_eq!(invalid().exit_code(), exit::USAGE);
    }

    #[test]
    fn failure_after_acceptance_reports_job_as_accepted() {
        let id: JobId = "0190a5d2-0000-7000-8000-000000000001".parse().unwrap();
        let live = Error::StillLive {
            id: id.to_string(),
            state: JobState::Running,
        };
        let live = Failure::new("wait for job a", live).accepted(id);
        assert_eq!(
            live.render(Format::Table),
            "error: cannot wait for job a: timed out while the job was still running (the job remains enqueued; to keep waiting: \
             muster job wait 0190a5d2-0000-7000-8000-000000000001; to see why it is not running: \
             muster job explain 0190a5d2-0000-7000-8000-000000000001)"
        );
        let reported = &live.json()["error"];
        assert_eq!(
            (
                &reported["outcome"],
                &reported["reason"],
                &reported["state"],
                &reported["exit_code"]
            ),
            (
                &json!("accepted"),
                &json!("JOB_NOT_ENDED"),
                &json!("running"),
                &json!(7)
            )
        );
        assert_eq!(reported["id"], id.to_string());

        // An error while waiting for the job does not change the fact that it was accepted.
        let gone = muster_client::Client::builder().connect_lazy().unwrap_err();
        let gone = Failure::new("wait for job a", gone).accepted(id);
        assert_eq!((gone.exit_code(), gone.outcome()), (exit::NOT_ENDED, "accepted"));
    }

    #[test]
    fn json_format_renders_error_object() {
        let failure = Failure::usage("read the payload", "no such file\nor directory");
        assert_eq!(
            failure.render(Format::Table),
            "error: cannot read the payload: no such file or directory"
        );
        let json: Value = serde_json::from_str(&failure.render(Format::Json)).unwrap();
        assert_eq!(json["error"]["action"], "read the payload");
        assert_eq!(json["error"]["outcome"], "not_done");
        assert_eq!(json["error"]["exit_code"], exit::USAGE);
        assert_eq!(json["error"]["code"], Value::Null);
    }

    #[test]
    fn unsuccessful_job_has_distinct_exit_code() {
        let ended = Error::JobEnded {
            id: "a".into(),
            state: JobState::Dead,
            failure: None,
        };
        let failure = Failure::new("wait for job a", ended);
        assert_eq!(
            (failure.exit_code(), failure.outcome()),
            (exit::NOT_SUCCEEDED, "accepted")
        );
    }

    #[test]
    fn code_names_match_grpc() {
        assert_eq!(code_name(Code::NotFound), "NOT_FOUND");
        assert_eq!(code_name(Code::Unavailable), "UNAVAILABLE");
    }

    #[tokio::test]
    async fn unanswered_read_exits_as_unavailable() {
        let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = muster_client::Client::builder()
            .addresses([silent.local_addr().unwrap().to_string()])
            .deadline(std::time::Duration::from_millis(200))
            .connect_lazy()
            .unwrap();
        let failure = Failure::new("show the status", client.cluster_status().await.unwrap_err());
        assert_eq!(failure.exit_code(), exit::UNAVAILABLE, "{failure:?}");
    }

    #[tokio::test]
    async fn full_backlog_hint_names_the_setting() {
        // Only the client can construct a `Reason`, so take one from a call that fails.
        let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = muster_client::Client::builder()
            .addresses([silent.local_addr().unwrap().to_string()])
            .deadline(std::time::Duration::from_millis(50))
            .connect_lazy()
            .unwrap();
        let mut reason = client.queues().await.unwrap_err().reason().unwrap().clone();
        (reason.code, reason.reason) = (Code::ResourceExhausted, "BACKLOG_FULL".to_owned());
        let text = Failure::new("enqueue a job", Error::NotDone(Box::new(reason))).render(Format::Table);
        assert!(text.contains("backlog_limit is in the [raft] table"), "{text}");
    }

    #[tokio::test]
    async fn unreachable_cluster_exits_as_unavailable_with_hint() {
        let client = muster_client::Client::builder()
            .addresses(["http://127.0.0.1:1"])
            .deadline(std::time::Duration::from_millis(200))
            .connect_lazy()
            .unwrap();
        let failure = Failure::new("list queues", client.queues().await.unwrap_err()).if_unknown("x");
        assert_eq!(failure.exit_code(), exit::UNAVAILABLE);
        assert!(
            failure.render(Format::Table).ends_with("(muster cluster status))"),
            "{failure:?}"
        );
    }
}
