//! Tracks whether a run is waiting for the response to a request that stores or opens a step.
//!
//! Later outcomes must wait for such a response however late it is, because the step may precede them. However, a
//! handler can stop polling a step call, for example in a stream that it is not reading, and that call never returns. A
//! request therefore counts only from a poll until its waker is woken.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Weak};

use super::probe::Probe;
use super::waits::{Waits, is_in_step_function};

#[derive(Debug, Default)]
pub(super) struct Requests {
    /// The wakers with which requests have been polled. Woken ones are removed lazily.
    polls: Vec<Weak<Probe>>,
    was_waiting: bool,
}

impl Requests {
    fn add(&mut self, poll: &Arc<Probe>) {
        self.remove_woken();
        self.polls.push(Arc::downgrade(poll));
    }

    fn remove_woken(&mut self) {
        let is_woken = |poll: &mut Weak<Probe>| poll.upgrade().is_none_or(|poll| poll.is_woken());
        while self.polls.pop_if(is_woken).is_some() {}
    }

    /// Returns true if a request is waiting, or was at the previous call. Its branch may not have been polled since.
    pub(super) fn take_has_waited(&mut self) -> bool {
        self.remove_woken();
        let is_waiting = !self.polls.is_empty();
        std::mem::replace(&mut self.was_waiting, is_waiting) || is_waiting
    }
}

/// A guard for the latest poll of a request. The transport can retain a waker that it will never wake.
struct LatestPoll(Arc<Probe>);

impl Drop for LatestPoll {
    fn drop(&mut self) {
        self.0.mark_woken();
    }
}

impl Waits {
    /// Sends a request that stores or opens a step. A nested step is unordered, so no outcome waits for its request.
    pub(in crate::worker) async fn send<F: Future>(&self, request: F) -> F::Output {
        let (mut request, mut latest) = (pin!(request), None);
        poll_fn(|cx| {
            let (output, probe) = Probe::poll(cx.waker(), request.as_mut(), drop);
            if output.is_pending() && !is_in_step_function() {
                self.lock().requests.add(&probe);
            }
            latest.replace(LatestPoll(probe));
            output
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::sync::oneshot;

    use super::super::Linger;
    use super::*;

    #[test]
    fn request_stops_counting_if_its_response_is_not_read() {
        let waits = Waits::new(&[], Vec::new(), Linger::default());
        let has_waited = || [(); 2].map(|()| waits.lock().requests.take_has_waited());
        let (respond, response) = oneshot::channel();
        let mut request = pin!(waits.send(response));
        assert!(request.as_mut().now_or_never().is_none());
        assert_eq!(has_waited(), [true, true]);
        respond.send(()).unwrap();
        assert_eq!(has_waited(), [true, false]);
    }

    #[test]
    fn dropped_request_does_not_count_although_its_waker_is_retained() {
        let waits = Waits::new(&[], Vec::new(), Linger::default());
        let (_respond, mut response) = oneshot::channel::<()>();
        assert!(waits.send(&mut response).now_or_never().is_none());
        assert!(!waits.lock().requests.take_has_waited());
    }
}
