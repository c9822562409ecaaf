//! Drops packets in the kernel. A proxy cannot simulate this, because the sender's TCP stack still receives
//! acknowledgements. With real loss, connection attempts get no response, retransmissions back off, and neither end
//! learns that the other is gone.

use std::fmt::Write as _;
use std::io::{self, Write};
use std::net::IpAddr;
use std::process::{Command, Stdio};

use super::own;

const TABLE: &str = "muster_chaos";

/// The links on which packets are dropped, identified by the addresses of their proxies.
pub(super) struct LossyLinks {
    /// Packets to these proxies are dropped. They belong to connections that the sending node opened.
    pub(super) to: Vec<IpAddr>,
    /// Packets from these proxies are dropped. They belong to connections that the receiving node opened.
    pub(super) from: Vec<IpAddr>,
}

/// A guard that keeps the packet loss active until it is dropped.
pub(crate) struct PacketLoss {
    table: &'static str,
}

impl PacketLoss {
    /// Starts dropping a random `percent` percent of the packets on `links`.
    pub(super) fn begin(port: u16, links: &LossyLinks, percent: u32) -> io::Result<Self> {
        if !own::in_private_namespace() {
            return Err(io::Error::other("packets are lost in a network of one's own alone"));
        }
        let passing = 100 - percent.clamp(1, 100);
        let mut rules = format!(
            "create table ip {TABLE}
            add counter ip {TABLE} lost
            add chain ip {TABLE} input {{ type filter hook input priority 0; }}"
        );
        for (end, addresses) in [("d", &links.to), ("s", &links.from)] {
            for address in addresses {
                // Writing to a string cannot fail.
                let _ = write!(
                    rules,
                    "\nadd rule ip {TABLE} input ip {end}addr {address} tcp {end}port {port} \
                     numgen random mod 100 >= {passing} counter name lost drop"
                );
            }
        }
        nft(&rules)?;
        Ok(Self { table: TABLE })
    }

    /// Returns the number of packets that have been dropped so far.
    pub(crate) fn count(&self) -> io::Result<u64> {
        let counter = nft(&format!("list counter ip {} lost", self.table))?;
        let mut words = counter.split_whitespace().skip_while(|word| *word != "packets").skip(1);
        let packets = words.next().and_then(|packets| packets.parse().ok());
        packets.ok_or_else(|| io::Error::other(format!("nft counted {counter:?}")))
    }
}

impl Drop for PacketLoss {
    fn drop(&mut self) {
        // If the deletion fails, the next packet loss fails to start and reports the error.
        let _ = nft(&format!("delete table ip {}", self.table));
    }
}

fn nft(input: &str) -> io::Result<String> {
    let mut command = Command::new("nft");
    command
        .args(["-f", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(input.as_bytes())?;
    }
    let output = child.wait_with_output()?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    Err(io::Error::other(format!("nft {input:?}: {stderr}")))
}
