//! Parses and formats the options of unique jobs: `--unique document:17 --on-conflict debounce`.

use std::time::{Duration, SystemTime};

use clap::Args;
use muster_client::{Enqueue, JobState, OnConflict, Unique, UniqueKeyWait, UniqueUntil};
use serde_json::{Value, json};

use crate::output::human;

/// The uniqueness options of a job.
#[derive(Args, Debug)]
pub(crate) struct UniqueArgs {
    /// Allow only one job of this kind with this key; --on-conflict decides what happens to a duplicate
    #[arg(long, value_name = "KEY")]
    unique: Option<String>,
    /// How long the job holds the key: until it has finished or started, or for a duration such as 1h [default: finished]
    #[arg(long, requires = "unique", value_name = "finished|started|TIME", value_parser = until)]
    unique_until: Option<UniqueUntil>,
    /// What to do if another job holds the key: reject the new job, return-existing, replace the existing job's payload, debounce (replace
    /// the payload and restart the delay), or supersede the existing job [default: reject]
    #[arg(long, requires = "unique", value_name = "POLICY", value_parser = on_conflict)]
    on_conflict: Option<OnConflict>,
    /// With --on-conflict debounce, start the job at most this long after the first enqueue, e.g. 1m [default: no limit]
    #[arg(long, requires = "unique", value_name = "TIME", value_parser = crate::input::parse::duration)]
    debounce_max_wait: Option<Duration>,
}

impl UniqueArgs {
    pub(crate) fn add_to(self, mut options: Enqueue) -> Enqueue {
        if let Some(key) = self.unique {
            options = options.unique(key);
        }
        if let Some(until) = self.unique_until {
            options = options.unique_until(until);
        }
        if let Some(policy) = self.on_conflict {
            options = options.on_conflict(policy);
        }
        if let Some(max_wait) = self.debounce_max_wait {
            options = options.debounce_max_wait(max_wait);
        }
        options
    }
}

pub(crate) fn until(text: &str) -> Result<UniqueUntil, String> {
    match text {
        "finished" => Ok(UniqueUntil::Finished),
        "started" => Ok(UniqueUntil::Started),
        text => muster_text::duration::parse(text)
            .map(UniqueUntil::For)
            .map_err(|_| format!("expected finished, started or a duration like 1h, but got {text:?}")),
    }
}

pub(crate) fn on_conflict(text: &str) -> Result<OnConflict, String> {
    match text.replace('_', "-").as_str() {
        "reject" => Ok(OnConflict::Reject),
        "return-existing" => Ok(OnConflict::ReturnExisting),
        "replace" => Ok(OnConflict::Replace),
        "debounce" => Ok(OnConflict::Debounce),
        "supersede" => Ok(OnConflict::Supersede),
        _ => {
            let allowed = "reject, return-existing, replace, debounce or supersede";
            Err(format!("expected {allowed}, but got {text:?}"))
        }
    }
}

/// Formats how long a unique key is held, in command-line syntax.
pub(crate) fn show_until(until: UniqueUntil) -> String {
    match until {
        UniqueUntil::Finished => "finished".to_owned(),
        UniqueUntil::Started => "started".to_owned(),
        UniqueUntil::For(time) => muster_text::duration::show(time),
    }
}

/// Formats a job's unique key, how long the key is held and its conflict policy, as one line of the job's details.
pub(crate) fn line(unique: &Unique) -> String {
    let until = match unique.until {
        UniqueUntil::For(time) => format!("for {}", muster_text::duration::show(time)),
        until => format!("until {}", show_until(until)),
    };
    format!("{} {until}, on conflict {}", unique.key, unique.on_conflict.as_str())
}

pub(crate) fn json(unique: &Unique) -> Value {
    json!({
        "key": unique.key,
        "until": show_until(unique.until),
        "on_conflict": unique.on_conflict.as_str(),
    })
}

/// Describes the job that holds the unique key for which another job is waiting.
pub(crate) fn wait(wait: &UniqueKeyWait, now: SystemTime) -> String {
    let UniqueKeyWait { key, holder, .. } = wait;
    let free = wait.until.map_or_else(String::new, |at| {
        format!("; the key is released {} at the latest", human::relative(Some(at), now))
    });
    let state = wait.holder_state.map_or("succeeded", JobState::as_str);
    format!("job {holder} ({state}), which holds unique key {key}{free}")
}

pub(crate) fn wait_json(wait: &UniqueKeyWait) -> Value {
    json!({
        "reason": "unique_key",
        "key": wait.key,
        "holder": wait.holder,
        "holder_state": wait.holder_state.map(JobState::as_str),
        "until": wait.until.and_then(crate::output::json::rfc3339),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_and_formats_unique_until() {
        for (text, expected) in [
            ("finished", UniqueUntil::Finished),
            ("started", UniqueUntil::Started),
            ("90s", UniqueUntil::For(Duration::from_secs(90))),
        ] {
            assert_eq!(until(text), Ok(expected));
        }
        assert!(until("ended").is_err());
        let unique = Unique {
            key: "user:17".into(),
            until: UniqueUntil::For(Duration::from_hours(1)),
            on_conflict: OnConflict::ReturnExisting,
        };
        assert_eq!(line(&unique), "user:17 for 1h, on conflict return_existing");
    }

    #[test]
    fn conflict_policies_round_trip_through_text() {
        for policy in ["reject", "return_existing", "replace", "debounce", "supersede"] {
            assert_eq!(on_conflict(policy).map(OnConflict::as_str), Ok(policy));
        }
        assert!(on_conflict("ignore").unwrap_err().contains("return-existing"));
    }

    #[test]
    fn unique_key_wait_names_holder() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(100);
        let mut waits = UniqueKeyWait {
            key: "k".into(),
            holder: "a".into(),
            holder_state: Some(JobState::Running),
            until: None,
        };
        assert_eq!(wait(&waits, now), "job a (running), which holds unique key k");
        waits.until = Some(now + Duration::from_mins(1));
        waits.holder_state = None;
        assert_eq!(
            wait(&waits, now),
            "job a (succeeded), which holds unique key k; the key is released in 1m at the latest"
        );
    }
}
