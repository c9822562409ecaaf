//! The persistent connections of an `http` worker. An application can close one just as a job is sent, in which case it
//! has not received the job.

use std::collections::HashSet;
use std::error::Error;
use std::io::ErrorKind;
use std::net::SocketAddr;

use hyper_util::client::legacy;
use hyper_util::client::legacy::connect::HttpInfo;
use parking_lot::Mutex;

/// Tracks which of an HTTP worker's connections have already delivered a response, by local address, to recognise
/// failures of reused connections. The number of ports bounds the size of the set.
#[derive(Default)]
pub(super) struct Connections(Mutex<HashSet<SocketAddr>>);

impl Connections {
    /// Records that a connection delivered a response.
    pub(super) fn note_response(&self, response: &reqwest::Response) {
        if let Some(info) = response.extensions().get::<HttpInfo>() {
            self.0.lock().insert(info.local_addr());
        }
    }

    /// Returns whether a request failed because a reused connection was closed without a response. Returns true only
    /// once per connection.
    pub(super) fn was_closed(&self, error: &reqwest::Error) -> bool {
        let causes = || std::iter::successors(error.source(), |&cause| cause.source());
        if !causes().any(is_closing) {
            return false;
        }
        let connection = causes()
            .find_map(|cause| cause.downcast_ref::<legacy::Error>())
            .and_then(legacy::Error::connect_info);
        let mut extras = hyper::http::Extensions::new();
        if let Some(connection) = connection {
            connection.get_extras(&mut extras);
        }
        let address = extras.get::<HttpInfo>().map(HttpInfo::local_addr);
        address.is_some_and(|address| self.0.lock().remove(&address))
    }
}

fn is_closing(cause: &(dyn Error + 'static)) -> bool {
    let io = cause.downcast_ref::<std::io::Error>().map(std::io::Error::kind);
    let http = cause.downcast_ref::<hyper::Error>();
    http.is_some_and(hyper::Error::is_incomplete_message)
        || matches!(
            io,
            Some(ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::UnexpectedEof)
        )
}
