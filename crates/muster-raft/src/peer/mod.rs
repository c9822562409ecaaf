//! The transport between nodes.
//!
//! Transfers have no overall deadline, because links can be slow and entries and snapshots large. `muster-net` closes a
//! connection when no data moves, which ends its streams. Only short requests have deadlines.

mod acknowledgements;
mod channels;
mod client;
mod forwarded;
mod guard;
mod hello;
mod joins;
mod pacing;
mod server;
mod transfer;

use std::time::Duration;

pub(crate) use channels::{Channels, Client, Lane};
pub(crate) use client::Network;
pub(crate) use guard::{Caller, Guard};
pub(crate) use hello::{ASK, Hello, MemberStatus, hello};
pub(crate) use joins::{ask_hand_over, ask_progress, own_progress};
pub(crate) use pacing::Followers;
pub(crate) use server::{PeerServer, Running, session_out};

/// Largest message between nodes: one entry with the largest command, and some room.
pub(crate) const MESSAGE_BYTES_MAX: usize = 32 << 20;

/// Bytes of a message that may be on their way before the other side says that it took some. What is asked meanwhile waits behind no
/// more than that, however large the message and whatever lies in between.
pub(crate) const WINDOW: u32 = 1 << 20;

/// Silence after which a connection that another node made is given up. It is asked whether it lives after a third of it.
pub(crate) const SILENCE: Duration = Duration::from_secs(6);

/// The one Raft group of today.
pub(crate) const GROUP: u32 = 1;
