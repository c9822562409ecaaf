//! A fixed-rate ticker that is more precise than the runtime's timers.

use std::io;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;

/// Ticks at a fixed rate, from a thread of its own: timers of the runtime have steps of a millisecond, which is as long as what is measured.
#[derive(Debug)]
pub struct Clock(mpsc::Receiver<Instant>);

impl Clock {
    /// The first tick is due at once. `rate`: ticks a second, not 0.
    pub fn start(rate: u32) -> io::Result<Self> {
        let (ticks, receiver) = mpsc::channel(1_024);
        let begun = Instant::now();
        // Ends at the first tick after the clock was dropped.
        std::thread::Builder::new().name("clock".to_owned()).spawn(move || {
            for number in 0.. {
                let due = begun + Duration::from_nanos(number * 1_000_000_000 / u64::from(rate));
                std::thread::sleep(due.saturating_duration_since(Instant::now()));
                if ticks.blocking_send(due).is_err() {
                    return;
                }
            }
        })?;
        Ok(Self(receiver))
    }

    /// When the next tick was due. Ticks that nobody waited for come at once, one after the other.
    pub async fn tick(&mut self) -> Instant {
        self.0.recv().await.unwrap_or_else(Instant::now)
    }
}
