//! The job handlers of a chaos run.

use std::future::Future;
use std::time::Duration;

use muster_sim::history::{How, Id, WorkerLog};

use crate::chaos::load::CALM;
use crate::chaos::world::World;

/// The job kinds that the workers of a chaos run handle. Workers that use the client library also run durable functions.
pub(super) const KINDS: [&str; 8 + CALM.len()] = [
    "work", "long", "flaky", "moody", "fatal", "doomed", "stuck", "overdue", CALM[0], CALM[1], CALM[2], CALM[3],
];
/// The delay of a job that is snoozed or throttled.
pub(super) const SNOOZE: Duration = Duration::from_millis(200);

/// An attempt that a worker has received.
#[derive(Clone, Debug)]
pub(super) struct Attempt {
    pub(super) job: Id,
    pub(super) fence: u64,
    pub(super) number: u32,
    pub(super) kind: String,
    /// The number at the start of the payload: the milliseconds to work or the number of attempts that fail, depending
    /// on the job's kind.
    pub(super) argument: u32,
}

impl Attempt {
    /// Parses the number at the start of a payload.
    pub(super) fn argument(payload: &[u8]) -> u32 {
        let text = std::str::from_utf8(payload).ok();
        let first = text.and_then(|text| text.split(' ').next());
        first.and_then(|number| number.parse().ok()).unwrap_or(0)
    }

    /// Runs the attempt and returns its outcome. At the start and at the end, it writes to a simulated external
    /// resource that checks fencing tokens. `stop` completes when cancellation is requested.
    pub(super) async fn run(&self, world: &World, log: &WorkerLog, stop: impl Future<Output = ()>) -> How {
        log.started(self.job, self.fence, self.number);
        self.write(world, log);
        let time = match self.kind.as_str() {
            "work" | "overdue" => u64::from(self.argument),
            // Only the first attempts are long. Some workers send no heartbeats, so the job could otherwise time out on
            // every attempt.
            "long" if self.number <= 2 => u64::from(self.argument),
            "stuck" => 60_000,
            _ => 10,
        };
        // Some attempts ignore cancellation, so that the grace period expires.
        let ignores_cancel = self.kind != "stuck" && (self.fence >> 24).is_multiple_of(3);
        tokio::select! {
            () = tokio::time::sleep(Duration::from_millis(time)) => {}
            () = stop, if !ignores_cancel => return How::Cancelled,
        }
        self.write(world, log);
        match self.kind.as_str() {
            "flaky" if self.number <= self.argument => How::Failed {
                retry_after_ms: if self.number == 1 { 250 } else { 0 },
            },
            // Each attempt has a different fencing token, so the job is not postponed forever.
            "moody" => match (self.fence >> 24) % 3 {
                0 => How::Succeeded,
                1 => How::Snoozed,
                _ => How::Throttled,
            },
            // The next attempt receives its checkpoint and its steps.
            "long" if self.number == 1 => How::Failed { retry_after_ms: 0 },
            "fatal" => How::FailedForGood,
            "doomed" => How::Failed { retry_after_ms: 0 },
            _ => How::Succeeded,
        }
    }

    fn write(&self, world: &World, log: &WorkerLog) {
        let note = |accepted| log.wrote(self.job, self.fence, accepted);
        world.resource.write(self.job, self.fence, note);
    }
}
