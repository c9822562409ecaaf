//! The wording of errors that the state machine stores in job rows, replies and audit records.
//!
//! Replicas must store identical text, so entries without [`Feature::RewordedErrors`] keep the wording of release 0.2.
//! The same applies to any later rewording.

use crate::core::Core;
use crate::level::Feature;
use crate::protocol::reply::Refusal;
use crate::tenants::quota::{Excess, QuotaBound};

/// Formats an error message with the wording of release 0.2 or the current wording, depending on the feature level of
/// `$core`, so that all replicas store the same text.
macro_rules! worded {
    ($core:expr, $old:literal, $new:literal $(, $argument:expr)* $(,)?) => {
        if !$crate::Feature::RewordedErrors.is_active_at($core.meta.level) {
            std::fmt::format(format_args!($old $(, $argument)*))
        } else {
            std::fmt::format(format_args!($new $(, $argument)*))
        }
    };
}

pub(crate) use worded;

impl Core {
    /// Returns the error message to store for a job that could not be enqueued, worded according to the cluster's
    /// feature level.
    pub(crate) fn refusal_text(&self, refusal: &Refusal) -> String {
        let old = (!self.has(Feature::RewordedErrors)).then(|| refusal_in_release_0_2(refusal));
        old.flatten().unwrap_or_else(|| refusal.to_string())
    }
}

/// Returns the message that release 0.2 used for this error, or `None` if it is the same as the current message.
fn refusal_in_release_0_2(refusal: &Refusal) -> Option<String> {
    Some(match refusal {
        Refusal::Conflict { first, what } => {
            format!(
                "job {first} was enqueued before under the same {what} with another kind, schema version or payload"
            )
        }
        Refusal::SearchHistoryAgain { searched, needed } => {
            format!(
                "the search of ended jobs reaches to log index {searched}, but must reach to {needed}; search again"
            )
        }
        Refusal::OutOfRange { field, value, allowed } => format!("{field} is {value}, allowed is {allowed}"),
        Refusal::QuotaExceeded { tenant, excess } => {
            format!("not accepted for tenant {tenant:?}: {}", excess_in_release_0_2(excess))
        }
        Refusal::UnknownBatch(id) => format!("batch {id} does not exist, or ended long ago"),
        Refusal::BatchSealed(id) => format!("batch {id} is sealed: only its own jobs can add to it"),
        Refusal::BatchCancelled(id) => format!("batch {id} was cancelled and takes no more jobs"),
        _ => return None,
    })
}

fn excess_in_release_0_2(excess: &Excess) -> String {
    let (what, value, limit) = (excess.bound.as_str(), excess.value, excess.limit);
    match excess.bound {
        QuotaBound::Jobs => format!("its quota {what} is {limit} live jobs, and this would be number {value}"),
        QuotaBound::Bytes => format!("its quota {what} is {limit}, and its live jobs would have {value} bytes"),
        QuotaBound::EnqueueRate => {
            format!("its quota {what} admits no more jobs yet: {value} would be in use of {limit} at once")
        }
        QuotaBound::Schedules => format!("its quota {what} is {limit} schedules, and this would be number {value}"),
    }
}
