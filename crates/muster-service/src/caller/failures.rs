//! Throttles repeated authentication failures from one address by delaying the response.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// The number of authentication failures per address that are not delayed, and the window in which failures are
/// counted.
const UNDELAYED_FAILURES: u32 = 10;
const FAILURE_WINDOW: Duration = Duration::from_mins(1);
/// The delay added to the response to a failed authentication once its address has failed too often.
const RESPONSE_DELAY: Duration = Duration::from_secs(1);
/// The maximum number of addresses whose authentication failures are tracked. While the table is full, an untracked
/// address is delayed as if it had failed too often.
const ADDRESSES_MAX: usize = 10_000;
/// The maximum number of responses to failed authentications that are delayed concurrently. Further responses are sent
/// immediately, so that a flood cannot exhaust memory.
const WAITING_MAX: usize = 1_000;

pub(crate) struct Failures {
    tries: Mutex<HashMap<IpAddr, Tries>>,
    waiting: Semaphore,
}

struct Tries {
    since: Instant,
    count: u32,
}

impl Default for Failures {
    fn default() -> Self {
        Self {
            tries: Mutex::default(),
            waiting: Semaphore::new(WAITING_MAX),
        }
    }
}

impl Failures {
    /// Counts an authentication failure, and sleeps if the address has failed too often.
    pub(crate) async fn slow_down(&self, from: Option<IpAddr>) {
        if !from.is_some_and(|from| self.is_too_many(from, Instant::now())) {
            return;
        }
        if let Ok(_waits) = self.waiting.try_acquire() {
            tokio::time::sleep(RESPONSE_DELAY).await;
        }
    }

    fn is_too_many(&self, from: IpAddr, now: Instant) -> bool {
        let mut tries = self.tries.lock();
        let from = network(from);
        if tries.len() >= ADDRESSES_MAX && !tries.contains_key(&from) {
            tries.retain(|_, tries| now - tries.since < FAILURE_WINDOW);
            if tries.len() >= ADDRESSES_MAX {
                return true;
            }
        }
        let found = tries.entry(from).or_insert(Tries { since: now, count: 0 });
        if now - found.since >= FAILURE_WINDOW {
            *found = Tries { since: now, count: 0 };
        }
        found.count = found.count.saturating_add(1);
        if found.count == UNDELAYED_FAILURES + 1 {
            metrics::counter!("muster_callers_slowed_total").increment(1);
            tracing::warn!(
                address = %from,
                "too many failed authentication attempts from this address; delaying its responses"
            );
        }
        found.count > UNDELAYED_FAILURES
    }
}

/// Maps an IPv6 address to its /64 network, because one client typically controls the whole network.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn number(number: u32) -> IpAddr {
        std::net::Ipv4Addr::from_bits(number).into()
    }

    #[test]
    fn repeated_failures_are_delayed_until_window_expires() {
        let (failures, now) = (Failures::default(), Instant::now());
        for _ in 0..UNDELAYED_FAILURES {
            assert!(!failures.is_too_many(number(1), now));
        }
        assert!(failures.is_too_many(number(1), now));
        assert!(!failures.is_too_many(number(2), now));
        assert!(!failures.is_too_many(number(1), now + FAILURE_WINDOW));
    }

    #[test]
    fn tracked_addresses_are_bounded() {
        let (failures, now) = (Failures::default(), Instant::now());
        for from in 0..ADDRESSES_MAX as u32 {
            assert!(!failures.is_too_many(number(from), now));
        }
        assert!(failures.is_too_many(number(u32::MAX), now));
        assert_eq!(failures.tries.lock().len(), ADDRESSES_MAX);
        assert!(!failures.is_too_many(number(u32::MAX), now + FAILURE_WINDOW));
        assert_eq!(failures.tries.lock().len(), 1);
    }

    #[test]
    fn ipv6_addresses_are_grouped_by_network() {
        let of = |text: &str| network(text.parse().unwrap());
        assert_eq!(of("2001:db8::1"), of("2001:db8::2:0:0:1"));
        assert_ne!(of("2001:db8::1"), of("2001:db8:0:1::1"));
        assert_eq!(of("::ffff:192.0.2.1"), of("192.0.2.1"));
    }
}
