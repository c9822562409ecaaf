//! Proposals that depend on a search of the history.
//!
//! The core remembers only live and recently finished jobs. A proposal therefore carries the log index up to which the history was searched,
//! and the core rejects it with [`Refusal::SearchHistoryAgain`] if it has forgotten jobs that finished after that index.

use std::ops::ControlFlow;

use muster_core::{LogIndex, Refusal};
use tokio::time::Instant;

use crate::api::Api;
use crate::bounds::SEARCHES_MAX;
use crate::errors::Error;

impl Api {
    /// Repeats `attempt`, which searches the history of finished jobs and then proposes a command, until the state
    /// machine accepts its search as recent enough. It receives its state and the applied index from before the search,
    /// and returns `Continue` with the state for the next attempt if the search was stale.
    pub(crate) async fn search_and_propose<S, T, F>(
        &self,
        deadline: Instant,
        mut state: S,
        attempt: impl Fn(S, LogIndex) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<ControlFlow<T, S>, Error>>,
    {
        for _ in 0..SEARCHES_MAX {
            let applied = self.raft().read(|core| core.meta().applied);
            match attempt(state, applied).await? {
                ControlFlow::Break(done) => return Ok(done),
                ControlFlow::Continue(next) => state = next,
            }
            self.linearize(deadline).await?;
        }
        Err(Error::NotDone("the history changed while it was searched".to_owned()))
    }
}

/// Converts the result of a stateless attempt for [`Api::search_and_propose`]. A rejection because the history search
/// was outdated becomes `Continue`, which repeats the attempt.
pub(crate) fn unless_stale<T>(result: Result<T, Error>) -> Result<ControlFlow<T>, Error> {
    match result {
        Err(Error::Refused(Refusal::SearchHistoryAgain { .. })) => Ok(ControlFlow::Continue(())),
        other => other.map(ControlFlow::Break),
    }
}
