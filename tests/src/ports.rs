//! Reserves ports, so that a node keeps them while it is down.

use std::fs::File;
use std::net::TcpListener;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU16, Ordering};

/// Below the range from which the system picks ports for outgoing connections: one of those could take the place of a
/// node that is being restarted.
const FIRST: u16 = 10_000;
/// Ports of one test process.
const COUNT: u16 = 1_000;
/// Test processes that may run at the same time on this machine.
const RANGES: u16 = 20;

/// This process's range. Tests run side by side, and a port that is free now may be that of another test's node which is
/// about to start. So each process keeps a range of its own; the lock ends with it.
static RANGE: LazyLock<(u16, File)> = LazyLock::new(|| {
    let mut ranges = (0..RANGES).filter_map(|range| {
        let lock = std::env::temp_dir().join(format!("muster-ports-{range}"));
        let lock = File::create(lock).ok()?;
        lock.try_lock().is_ok().then_some((FIRST + range * COUNT, lock))
    });
    ranges.next().expect("a free range of ports")
});

static NEXT: AtomicU16 = AtomicU16::new(0);

/// So many ports on which nobody listens now.
pub fn free_ports(count: usize) -> Vec<u16> {
    let first = RANGE.0;
    let mut held = Vec::new();
    for _ in 0..COUNT {
        let port = first + NEXT.fetch_add(1, Ordering::Relaxed) % COUNT;
        if let Ok(listener) = TcpListener::bind(("127.0.0.1", port)) {
            held.push((port, listener));
        }
        if held.len() == count {
            return held.into_iter().map(|(port, _)| port).collect();
        }
    }
    panic!("{count} ports are not free from {first} on")
}
