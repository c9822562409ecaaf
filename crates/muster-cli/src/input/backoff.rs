//! Parses and formats retry backoff policies: `10s`, `linear:2s:1m`, `exponential:2s:1h:20%`, `list:1s,10s,5m`.

use std::time::Duration;

use muster_client::Backoff;
use muster_text::duration;
use serde_json::{Value, json};

use crate::output::json::millis;

/// The default jitter of an exponential retry backoff, which matches the cluster's default.
const JITTER_PERCENT: u32 = 20;

/// The retry backoff of a job as given on the command line: a policy, or an explicit list of delays.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum JobBackoff {
    Policy(Backoff),
    List(Vec<Duration>),
}

pub(crate) fn parse_for_job(text: &str) -> Result<JobBackoff, String> {
    let Some(delays) = text.strip_prefix("list:") else {
        return parse(text).map(JobBackoff::Policy);
    };
    let delays = delays.split(',').map(duration::parse).collect::<Result<_, _>>();
    delays
        .map(JobBackoff::List)
        .map_err(|_| format!("{text:?} is not a list of delays like list:1s,10s,5m"))
}

pub(crate) fn show_list(delays: &[Duration]) -> String {
    format!(
        "list:{}",
        delays.iter().copied().map(duration::show).collect::<Vec<_>>().join(",")
    )
}

pub(crate) fn parse(text: &str) -> Result<Backoff, String> {
    let wrong = || format!("{text:?} is not a backoff like 10s, linear:2s:1m or exponential:2s:1h:20%");
    let time = |part: &str| duration::parse(part).map_err(|_| wrong());
    let parts: Vec<&str> = text.split(':').collect();
    match parts[..] {
        ["list", _] => Err("the command line accepts a list of delays only for jobs, not as a default".to_owned()),
        [delay] => time(delay).map(Backoff::Fixed),
        ["linear", base, cap] => Ok(Backoff::Linear {
            base: time(base)?,
            cap: time(cap)?,
        }),
        ["exponential", base, cap] => exponential(time(base)?, time(cap)?, JITTER_PERCENT),
        ["exponential", base, cap, jitter] => {
            let percent = jitter.trim_end_matches('%').parse().map_err(|_| wrong())?;
            exponential(time(base)?, time(cap)?, percent)
        }
        _ => Err(wrong()),
    }
}

fn exponential(base: Duration, cap: Duration, jitter_percent: u32) -> Result<Backoff, String> {
    if jitter_percent > 100 {
        return Err(format!("jitter must be between 0% and 100%, but is {jitter_percent}%"));
    }
    Ok(Backoff::Exponential {
        base,
        cap,
        jitter_percent,
    })
}

/// Formats a backoff policy in the syntax that `parse` accepts.
pub(crate) fn show(backoff: Backoff) -> String {
    match backoff {
        Backoff::Fixed(delay) => duration::show(delay),
        Backoff::Linear { base, cap } => format!("linear:{}:{}", duration::show(base), duration::show(cap)),
        Backoff::Exponential {
            base,
            cap,
            jitter_percent,
        } => format!(
            "exponential:{}:{}:{jitter_percent}%",
            duration::show(base),
            duration::show(cap)
        ),
    }
}

pub(crate) fn json(backoff: Backoff) -> Value {
    match backoff {
        Backoff::Fixed(delay) => json!({ "policy": "fixed", "delay_ms": millis(delay) }),
        Backoff::Linear { base, cap } => {
            json!({ "policy": "linear", "base_ms": millis(base), "cap_ms": millis(cap) })
        }
        Backoff::Exponential {
            base,
            cap,
            jitter_percent,
        } => json!({
            "policy": "exponential",
            "base_ms": millis(base),
            "cap_ms": millis(cap),
            "jitter_percent": jitter_percent,
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn job_backoff_accepts_list_of_delays() {
        let delays = [1, 10, 300].map(Duration::from_secs);
        assert_eq!(parse_for_job("list:1s,10s,5m"), Ok(JobBackoff::List(delays.into())));
        assert_eq!(show_list(&delays), "list:1s,10s,5m");
        for invalid in ["list:", "list:1s,", "list:5"] {
            assert!(parse_for_job(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn backoff_round_trips_through_text() {
        for text in [
            "10s",
            "linear:2s:1m",
            "exponential:2s:1h:0%",
            "exponential:500ms:1h:20%",
        ] {
            assert_eq!(parse(text).map(show).as_deref(), Ok(text));
        }
        assert_eq!(parse("exponential:2s:1h"), parse("exponential:2s:1h:20%"));
        for wrong in [
            "",
            "10",
            "linear:2s",
            "exponential:2s:1h:x%",
            "exponential:2s:1h:101%",
            "quadratic:1s:2s",
        ] {
            assert!(parse(wrong).is_err(), "{wrong:?}");
        }
    }
}
