//! A fixed-rate ticker that is more precise than the runtime's timers.

use std::io;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;

/// Ticks at a fixed rate on a dedicated thread. The runtime's timers have a resolution of one millisecond, which is as
/// long as the latencies being measured.
#[derive(Debug)]
pub struct Clock(mpsc::Receiver<Instant>);

impl Clock {
    /// Starts a clock whose first tick is due immediately. `rate` is in ticks per second and must not be 0.
    pub fn start(rate: u32) -> io::Result<Self> {
        let (ticks, receiver) = mpsc::channel(1_024);
        let started = Instant::now();
        // The thread exits at the first tick after the clock is dropped.
        std::thread::Builder::new().name("clock".to_owned()).spawn(move || {
            for number in 0.. {
                let due = started + Duration::from_nanos(number * 1_000_000_000 / u64::from(rate));
                std::thread::sleep(due.saturating_duration_since(Instant::now()));
                if ticks.blocking_send(due).is_err() {
                    return;
                }
            }
        })?;
        Ok(Self(receiver))
    }

    /// Waits for the next tick, and returns the time at which it was due. Missed ticks are delivered immediately, one
    /// per call.
    pub async fn tick(&mut self) -> Instant {
        self.0.recv().await.unwrap_or_else(Instant::now)
    }
}
