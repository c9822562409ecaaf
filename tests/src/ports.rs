//! Ports for the processes that tests start.

/// Calls [`muster_net::ports::free_ports`], and panics if it fails.
pub fn free_ports(count: usize) -> Vec<u16> {
    muster_net::ports::free_ports(count).expect("free ports")
}
