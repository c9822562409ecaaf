//! Remembers recent administrative requests, so that a duplicate receives the original reply and has no effect.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

use crate::protocol::hash::FixedState;
use crate::protocol::ids::{LogIndex, RequestId};
use crate::protocol::reply::Reply;
use crate::storage::rows::{Rows, Stored};

/// The number of recent administrative requests that are remembered, so that a retry is recognised.
const REQUESTS_MAX: usize = 4_096;

/// An administrative request that was applied, and its reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestRow {
    /// The log index of the entry that applied the request.
    pub index: LogIndex,
    /// The position of this request among the administrative requests of the same log entry.
    pub position: u32,
    /// The request's id.
    pub request: RequestId,
    /// The command's fingerprint, which distinguishes a retry from a different command with the same id.
    pub fingerprint: u64,
    /// The reply to the original request, which a retry also receives.
    pub reply: Reply,
}

#[derive(Debug, Default)]
pub(crate) struct Requests {
    pub(crate) rows: Rows<RequestRow>,
    places: HashMap<RequestId, (LogIndex, u32), FixedState>,
}

impl Requests {
    pub(crate) fn find(&self, request: RequestId) -> Option<&RequestRow> {
        self.rows.get(self.places.get(&request)?)
    }

    /// Returns the log index from which administrative requests are still remembered, or 0 if none has been forgotten.
    pub(crate) fn floor(&self) -> LogIndex {
        if self.rows.len() < REQUESTS_MAX {
            return 0;
        }
        self.rows.iter().next().map_or(0, |row| row.index)
    }

    pub(crate) fn remember(&mut self, row: RequestRow) {
        while self.rows.len() >= REQUESTS_MAX
            && let Some(oldest) = self.rows.remove_first()
        {
            self.places.remove(&oldest.request);
        }
        self.places.insert(row.request, row.key());
        self.rows.insert(row);
    }

    pub(crate) fn restore(&mut self, row: RequestRow) -> Result<(), String> {
        if self.places.insert(row.request, row.key()).is_some() {
            return Err(format!("request {:032x} is stored twice", row.request.0));
        }
        self.rows.restore(row)
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        if self.rows.len() != self.places.len() || self.rows.len() > REQUESTS_MAX {
            return Err(format!(
                "{} requests are stored and {} are indexed by id; the limit is {REQUESTS_MAX}",
                self.rows.len(),
                self.places.len()
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::row::Changes;

    #[test]
    fn evicting_oldest_requests_raises_floor() {
        let mut requests = Requests::default();
        let row = |number: u64| RequestRow {
            index: number / 2,
            position: (number % 2) as u32,
            request: RequestId(u128::from(number)),
            fingerprint: number,
            reply: Reply::Done,
        };
        for number in 0..REQUESTS_MAX as u64 {
            assert_eq!(requests.floor(), 0, "nothing is forgotten yet");
            requests.remember(row(number));
        }
        let mut changes = Changes::default();
        requests.rows.take_changes(&mut changes);
        assert_eq!((changes.put.len(), changes.delete.len()), (REQUESTS_MAX, 0));
        for number in 0..3 {
            requests.remember(row(REQUESTS_MAX as u64 + number));
        }
        assert_eq!(requests.floor(), 1);
        assert!(requests.find(RequestId(2)).is_none());
        assert_eq!(requests.find(RequestId(3)).map(|row| row.fingerprint), Some(3));
        let mut changes = Changes::default();
        requests.rows.take_changes(&mut changes);
        assert_eq!((changes.put.len(), changes.delete.len()), (3, 3));
        requests.check().unwrap();
    }
}
