//! TCP proxies that add a fixed delay in both directions, like a network between zones.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use std::{io, thread};

use anyhow::{Context, Result};

/// The number of delayed reads in one direction at which a proxy stops reading.
const READS_MAX: usize = 4_096;
const READ_BYTES: usize = 256 << 10;

/// A set of proxies. Dropping it closes their listeners. They use threads, because Tokio's timers are too coarse.
#[derive(Debug, Default)]
pub struct SlowNetwork {
    delay: Duration,
    /// Each listener's address. Its thread stops when the value has been dropped.
    listeners: Vec<Arc<SocketAddr>>,
}

impl SlowNetwork {
    /// Creates a network that adds `delay` each way.
    pub fn new(delay: Duration) -> Self {
        let listeners = Vec::new();
        Self { delay, listeners }
    }

    /// Returns a loopback port that leads to `port` with the delay. Without a delay, that is `port` itself.
    pub fn route_to(&mut self, port: u16) -> Result<u16> {
        if self.delay.is_zero() {
            return Ok(port);
        }
        self.forward(0, (Ipv4Addr::LOCALHOST, port).into())
    }

    /// Forwards the connections of a loopback port to `target`, and returns that port. 0 selects a free one.
    pub fn forward(&mut self, port: u16, target: SocketAddr) -> Result<u16> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).context("opening a proxy's port")?;
        let (address, delay) = (Arc::new(listener.local_addr()?), self.delay);
        let (port, owner) = (address.port(), Arc::downgrade(&address));
        self.listeners.push(address);
        thread::spawn(move || {
            for near in listener.incoming().take_while(|_| owner.strong_count() > 0) {
                // The caller sees a closed connection if the target is not listening yet.
                let _ = near.and_then(|near| connect(&near, target, delay));
            }
        });
        Ok(port)
    }
}

impl Drop for SlowNetwork {
    fn drop(&mut self) {
        for address in self.listeners.drain(..).map(Arc::unwrap_or_clone) {
            // This wakes the listener's thread.
            let _ = TcpStream::connect(address);
        }
    }
}

fn connect(near: &TcpStream, target: SocketAddr, delay: Duration) -> io::Result<()> {
    let far = TcpStream::connect(target)?;
    for (from, to) in [(near, &far), (&far, near)] {
        to.set_nodelay(true)?;
        copy_delayed(from.try_clone()?, to.try_clone()?, delay);
    }
    Ok(())
}

fn copy_delayed(mut from: TcpStream, mut to: TcpStream, delay: Duration) {
    let (sender, reads) = mpsc::sync_channel(READS_MAX);
    thread::spawn(move || {
        let mut buffer = vec![0; READ_BYTES];
        while let Ok(count @ 1..) = from.read(&mut buffer)
            && sender.send((Instant::now() + delay, buffer[..count].to_vec())).is_ok()
        {}
    });
    thread::spawn(move || {
        let _closed = reads.iter().try_for_each(|(due, bytes): (Instant, Vec<u8>)| {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            to.write_all(&bytes)
        });
        let _closed = to.shutdown(Shutdown::Both);
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trip_takes_at_least_twice_the_delay() {
        let (listener, delay) = (TcpListener::bind("127.0.0.1:0").unwrap(), Duration::from_millis(20));
        let mut network = SlowNetwork::new(delay);
        let port = network.route_to(listener.local_addr().unwrap().port()).unwrap();
        let mut near = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
        let (mut far, _) = listener.accept().unwrap();
        let (start, mut bytes, mut response) = (Instant::now(), [0; 4], String::new());
        near.write_all(b"ping").unwrap();
        far.read_exact(&mut bytes).unwrap();
        far.write_all(&bytes).unwrap();
        drop(far);
        near.read_to_string(&mut response).unwrap();
        assert!(response == "ping" && start.elapsed() >= 2 * delay, "{response}");
    }
}
