//! Reserves ports, so that a node keeps them while it is down.

use std::fs::File;
use std::net::TcpListener;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU16, Ordering};

/// The lowest port that tests reserve for nodes. All reserved ports are below the ephemeral port range, because an
/// outgoing connection could otherwise take the port of a restarting node.
const FIRST: u16 = 10_000;
/// The number of ports reserved for each test process.
const COUNT: u16 = 1_000;
/// The number of separate port ranges, and therefore of test processes that can run concurrently on one machine.
const RANGES: u16 = 20;

/// The first port of this process's reserved port range, and the file lock that holds the range until the process
/// exits. Tests run concurrently, so without separate ranges a free port could belong to another test's node that is
/// about to start.
static RANGE: LazyLock<(u16, File)> = LazyLock::new(|| {
    let mut ranges = (0..RANGES).filter_map(|range| {
        let lock = std::env::temp_dir().join(format!("muster-ports-{range}"));
        let lock = File::create(lock).ok()?;
        lock.try_lock().is_ok().then_some((FIRST + range * COUNT, lock))
    });
    ranges.next().expect("a free range of ports")
});

static NEXT: AtomicU16 = AtomicU16::new(0);

/// Returns `count` ports that are currently not in use.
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
