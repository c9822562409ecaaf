//! The tenants, queues, job kinds and limits from which the chaos test's workload is generated.

use std::ops::Range;

use muster_core::LimitLevel;
use muster_sim::workload::{DURABLE, Kind, Profile, SHARED};

use super::tenants::API;

/// The job kinds that the random workload never pauses. A dedicated client pauses and resumes them at known log
/// indexes.
pub(crate) const CALM: [&str; 4] = ["calm-1", "calm-2", "calm-3", "calm-4"];

/// Defines a job kind of the workload. `argument` is the range of the number in a job's payload: the milliseconds to
/// work, or the number of attempts that fail.
const fn kind(name: &'static str, weight: u64, argument: Range<u64>, attempts: u64) -> Kind {
    Kind {
        name,
        weight,
        argument,
        attempts: attempts..attempts,
        timeout: 4_000..4_000,
        heartbeat_timeout: 0,
        fail_on_timeout: false,
        limit_key: None,
    }
}

pub(crate) static PROFILE: Profile = Profile {
    tenants: &["heavy", "narrow", "slow", "heavy", "heavy", "heavy", "heavy", "narrow"],
    // The first tenant keeps its whole history, so that the final scan can be checked exactly.
    managed_tenants: &["narrow", "slow"],
    queues: &["q0", "q1", "q2", "q3"],
    paused_queues: &["q3"],
    kinds: &[
        kind("work", 75, 0..80, 15),
        kind("work", 3, 300..1_500, 15),
        kind("flaky", 10, 1..4, 15),
        kind("fatal", 3, 0..0, 5),
        kind("doomed", 2, 0..0, 2),
        kind(DURABLE, 3, 0..0, 15),
        Kind {
            heartbeat_timeout: 2_000,
            ..kind("long", 1, 500..3_000, 15)
        },
        Kind {
            limit_key: Some(API),
            ..kind("moody", 4, 0..20, 15)
        },
        Kind {
            timeout: 700..700,
            ..kind("stuck", 2, 0..0, 2)
        },
        // About half of these jobs exceed their timeout.
        Kind {
            timeout: 700..700,
            fail_on_timeout: true,
            ..kind("overdue", 2, 0..1_400, 15)
        },
    ],
    paused_kinds: &["moody"],
    limit_keys: &["account:1", "account:2", "account:3", "account:4", "account:5", API],
    // The rules in `tenants.rs` never change, so that they can also be checked against what workers observed.
    limits: &[
        (LimitLevel::Queue, "*", "q1"),
        (LimitLevel::Queue, "narrow", "q2"),
        (LimitLevel::Kind, "*", "flaky"),
        (LimitLevel::Queue, SHARED, "q2"),
    ],
    ordering_keys: &["order-0", "order-1", "order-2", "order-3", "order-4", "order-5"],
    // Workers are killed often, so only a few jobs come close enough to their limit to be isolated.
    crashes: 2..20,
    time_scale: 4,
    load_scale: 10,
    payload_bytes: 2_000,
};
