//! Tests port reservations. They belong to the whole process, so this file has only one test.

use std::net::{TcpListener, UdpSocket};

use muster_net::ports::{free_base_port, free_ports};

#[test]
fn ports_are_reserved_and_never_exhausted() {
    // The range has fewer ports than this.
    free_ports(23_000).unwrap();
    let base = free_base_port(&[0, 400]).unwrap();
    for port in [base, base + 400] {
        assert!(UdpSocket::bind(("127.0.0.1", port)).is_err(), "{port} is not reserved");
        TcpListener::bind(("127.0.0.1", port)).unwrap();
    }
    assert!(free_base_port(&[u16::MAX]).is_err());
}
