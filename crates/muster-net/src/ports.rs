//! Reserves loopback ports for the temporary clusters of tests, benchmarks and the demo.
//!
//! A process reserves a TCP port by keeping the UDP port of the same number bound, so the reservation holds while a
//! node is down and ends when the process exits. The Python and JavaScript tests use the same protocol.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;

use parking_lot::Mutex;

/// These ports are below the ephemeral range, so that no outgoing connection takes the port of a restarting node.
const PORTS: Range<u16> = 10_000..32_000;
const ATTEMPTS_MAX: u32 = 1_000;
/// A process keeps only this many of its latest reservations, so that it can start any number of clusters in sequence.
const RESERVED_MAX: usize = 2_000;

static RESERVED: Mutex<VecDeque<UdpSocket>> = Mutex::new(VecDeque::new());

/// Reserves `count` unused ports.
pub fn free_ports(count: usize) -> io::Result<Vec<u16>> {
    (0..count).map(|_| free_base_port(&[0])).collect()
}

/// Chooses a base port, and reserves the unused port at each of the `offsets` from it. Raises the process's open file
/// limit, because each reservation is a socket.
pub fn free_base_port(offsets: &[u16]) -> io::Result<u16> {
    crate::files::raise_limit();
    let random = RandomState::new();
    for attempt in 0..ATTEMPTS_MAX {
        let base = PORTS.start + (random.hash_one(attempt) % u64::from(PORTS.end - PORTS.start)) as u16;
        let ports = offsets.iter().map(|offset| base.saturating_add(*offset));
        if !ports.clone().all(|port| PORTS.contains(&port)) {
            continue;
        }
        match ports.map(reserve).collect::<io::Result<Vec<_>>>() {
            Ok(sockets) => {
                let mut reserved = RESERVED.lock();
                reserved.extend(sockets);
                let excess = reserved.len().saturating_sub(RESERVED_MAX);
                reserved.drain(..excess);
                return Ok(base);
            }
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
            Err(error) => return Err(io::Error::new(error.kind(), format!("cannot reserve a port: {error}"))),
        }
    }
    Err(io::Error::other(format!("found no free port in {PORTS:?}")))
}

fn reserve(port: u16) -> io::Result<UdpSocket> {
    let reservation = UdpSocket::bind((Ipv4Addr::LOCALHOST, port))?;
    TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
    Ok(reservation)
}
