//! `Eq` and `Hash` for generated types that had them in an earlier release.
//!
//! Prost does not derive these traits for a type that contains a list of messages. None of the types here contains a
//! floating-point number, so their derived `PartialEq` is an equivalence relation. Each `hash` names every field, so
//! that a new field is a compile error until it is hashed too.

use std::hash::{Hash, Hasher};

use crate::v1::backoff::Policy;
use crate::v1::{Backoff, ListBackoff, Redrive, RedriveJobResponse};

/// Implements `Eq` and `Hash` for a message, given all of its fields.
macro_rules! eq_and_hash {
    ($message:ident: $($field:ident),+) => {
        impl Eq for $message {}

        impl Hash for $message {
            fn hash<H: Hasher>(&self, state: &mut H) {
                let Self { $($field),+ } = self;
                $($field.hash(state);)+
            }
        }
    };
}

eq_and_hash!(Backoff: policy);
eq_and_hash!(ListBackoff: delays);
eq_and_hash!(Redrive: id, jobs, rate, limit, revived, not_revived, waits, begun_at, ended_at, stopped, skipped, replay,
    tenants, remaining_tenants, remaining_tenant_count, warnings);
eq_and_hash!(RedriveJobResponse: job, warnings);

impl Eq for Policy {}

impl Hash for Policy {
    fn hash<H: Hasher>(&self, state: &mut H) {
        std::mem::discriminant(self).hash(state);
        match self {
            Self::Fixed(fixed) => fixed.hash(state),
            Self::Linear(linear) => linear.hash(state),
            Self::Exponential(exponential) => exponential.hash(state),
            Self::List(list) => list.hash(state),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    fn assert_distinct_keys<T: Clone + Eq + Hash>(first: T, second: T) {
        assert_eq!(HashSet::from([first.clone(), second, first]).len(), 2);
    }

    #[test]
    fn backoff_policy_and_redrive_can_be_keys_of_a_set() {
        let list = |seconds| {
            let delays = vec![prost_types::Duration { seconds, nanos: 0 }];
            Policy::List(ListBackoff { delays })
        };
        assert_distinct_keys(list(1), list(2));
        assert_distinct_keys(Backoff { policy: Some(list(1)) }, Backoff::default());
        let stopped = Redrive {
            stopped: true,
            ..Redrive::default()
        };
        assert_distinct_keys(stopped, Redrive::default());
    }
}
