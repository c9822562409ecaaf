//! `muster cluster clock …`: resets the cluster's clock to the nodes' system time.

use std::time::Duration;

use clap::Subcommand;
use serde_json::json;

use crate::commands::Run;
use crate::failure::Failure;
use crate::output::human;

/// Subcommands for the cluster's clock.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Reset the cluster's clock to the nodes' system time, provided that a majority of their clocks agree
    Reset,
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    let Verb::Reset = verb;
    let ahead = run.client.reset_clock().await;
    let ahead = ahead.map_err(|error| Failure::new("reset the cluster's clock", error))?;
    run.output.text(json!({ "ahead_ms": ahead }), &describe_reset(ahead));
    Ok(())
}

fn describe_reset(ahead: i64) -> String {
    let by = human::duration(Duration::from_millis(ahead.unsigned_abs()));
    match ahead {
        0 => "the cluster's clock is correct; nothing was changed\n".to_owned(),
        1.. => format!("the cluster's clock was {by} ahead and has been corrected\n"),
        _ => format!("the cluster's clock was {by} behind and has been corrected\n"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_reports_clock_offset() {
        assert!(describe_reset(0).contains("nothing was changed"));
        assert!(describe_reset(3_600_000).contains("was 1h ahead"));
        assert!(describe_reset(-90_000).contains("was 1m30s behind"));
    }
}
