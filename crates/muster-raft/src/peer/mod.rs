//! The transport between nodes.
//!
//! Transfers have no overall deadline, because links can be slow and entries and snapshots large. `muster-net` closes a
//! connection when no data moves, which ends its streams. Only short requests have deadlines.

mod attempts;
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

pub(crate) use attempts::request_session_attempts;
pub use attempts::{AbandonedAttempt, SessionAttempts};
pub(crate) use channels::{Channels, Client, Lane};
pub(crate) use client::Network;
pub(crate) use guard::{Caller, Guard};
pub(crate) use hello::{Hello, MemberStatus, REQUEST_TIMEOUT, hello};
pub(crate) use joins::{own_progress, request_hand_over, request_progress};
pub(crate) use pacing::Followers;
pub(crate) use server::{PeerServer, Running, session_out};

/// The maximum size of a message between nodes: an entry with the largest command, plus a margin.
pub(crate) const MESSAGE_BYTES_MAX: usize = 32 << 20;

/// The HTTP/2 flow control window: the bytes that may be in flight before the receiver acknowledges any. A concurrent
/// request waits behind at most this much data, regardless of the message size or of any buffers on the path.
pub(crate) const WINDOW: u32 = 1 << 20;

/// The idle time after which an incoming peer connection is closed. A keepalive ping is sent after a third of this
/// time.
pub(crate) const SILENCE: Duration = Duration::from_secs(6);

/// The id of the only Raft group.
pub(crate) const GROUP: u32 = 1;
