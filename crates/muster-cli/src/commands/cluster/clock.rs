//! `muster cluster clock …`

use std::time::Duration;

use clap::Subcommand;
use serde_json::json;

use crate::commands::Run;
use crate::failure::Failure;
use crate::output::human;

/// What to do with the cluster's clock.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Set the cluster's time of day to that of its nodes, if the clocks of most of them agree
    Reset,
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    let Verb::Reset = verb;
    let ahead = run.client.reset_clock().await;
    let ahead = ahead.map_err(|error| Failure::new("set the cluster's clock", error))?;
    run.output.text(json!({ "ahead_ms": ahead }), &told(ahead));
    Ok(())
}

fn told(ahead: i64) -> String {
    let by = human::duration(Duration::from_millis(ahead.unsigned_abs()));
    match ahead {
        0 => "the cluster's clock is right, nothing was changed\n".to_owned(),
        1.. => format!("the cluster's clock was {by} ahead and is right now\n"),
        _ => format!("the cluster's clock was {by} behind and is right now\n"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_wrong_is_told() {
        assert!(told(0).contains("nothing was changed"));
        assert!(told(3_600_000).contains("was 1h ahead"));
        assert!(told(-90_000).contains("was 1m30s behind"));
    }
}
