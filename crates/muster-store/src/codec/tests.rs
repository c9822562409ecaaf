//! Tests of round trips, format versions and malformed input.

use muster_core::*;
use proptest::prelude::*;

use super::*;
use crate::{Error, samples};

#[test]
fn every_sample_round_trips() {
    let batch = samples::batch();
    assert_eq!(decode_batch(&encode_batch(&batch).unwrap()).unwrap(), batch);
    for (name, row) in samples::rows() {
        assert_eq!(decode_row(&encode_row(&row).unwrap()).unwrap(), row, "{name}");
        assert_eq!(decode_key(&encode_key(&row.key())).unwrap(), row.key(), "{name}");
    }
    let job = samples::job(1, 2);
    assert_eq!(decode_job(&encode_job(&job).unwrap()).unwrap(), job);
}

#[test]
fn only_large_batches_are_compressed() {
    let packed = encode_batch(&samples::batch()).unwrap();
    assert_eq!(packed[1], 1);
    let small = CommandBatch {
        stamped_at: 1,
        commands: vec![Command::Tick],
        memory: None,
    };
    assert_eq!(encode_batch(&small).unwrap()[1], 0);
}

#[test]
fn encoded_batch_has_little_spare_capacity() {
    // A compressed batch must not keep its worst-case buffer, and a plain batch must not keep a buffer that grew by
    // doubling.
    let plain = CommandBatch {
        stamped_at: 1,
        commands: vec![Command::Tick; 600],
        memory: None,
    };
    for batch in [samples::batch(), plain] {
        let bytes = encode_batch(&batch).unwrap();
        let counted = bytes.len();
        let taken = Vec::from(bytes).capacity();
        assert!(taken <= counted + counted / 4, "{taken} bytes for {counted}");
    }
}

#[test]
fn unknown_version_error_reports_both_versions() {
    let mut bytes = encode_batch(&samples::batch()).unwrap().to_vec();
    bytes[0] = 9;
    assert!(matches!(
        decode_batch(&bytes),
        Err(Error::UnknownVersion {
            found: 9,
            newest: 2,
            ..
        })
    ));
    let mut bytes = encode_job(&samples::job(1, 2)).unwrap();
    bytes[0] = 3;
    assert!(matches!(
        decode_job(&bytes),
        Err(Error::UnknownVersion {
            found: 3,
            newest: 2,
            ..
        })
    ));
    let row = &samples::rows()[0].1;
    let mut bytes = encode_row(row).unwrap();
    bytes[0] = 0;
    assert!(matches!(decode_row(&bytes), Err(Error::Damaged { .. })));
}

#[test]
fn decompression_bomb_is_rejected_before_allocation() {
    let mut bytes = vec![2, 1];
    bytes.extend(u32::MAX.to_le_bytes());
    bytes.extend([0; 40]);
    assert!(matches!(decode_batch(&bytes), Err(Error::TooLarge { .. })));
    // Two fields, the second of which claims 2^60 commands.
    let mut bytes = vec![2, 0, 2, 0, 253];
    bytes.extend((1_u64 << 60).to_le_bytes());
    assert!(matches!(decode_batch(&bytes), Err(Error::Damaged { .. })));
}

#[test]
fn truncated_or_extended_batch_is_rejected() {
    let plain = CommandBatch {
        stamped_at: 5,
        commands: vec![Command::Enqueue(Box::new(samples::spec(1)))],
        memory: None,
    };
    for batch in [samples::batch(), plain] {
        let bytes = encode_batch(&batch).unwrap();
        for cut in 0..bytes.len() {
            assert!(decode_batch(&bytes[..cut]).is_err(), "cut at {cut}");
        }
        let mut longer = bytes.to_vec();
        longer.push(0);
        assert!(decode_batch(&longer).is_err());
    }
}

fn name() -> impl Strategy<Value = Name> {
    ".{0,12}".prop_map(|text| Name::from(text.as_str()))
}

/// Generates short names from characters that could be confused with a name's terminator.
fn short() -> impl Strategy<Value = Name> {
    "[\u{0}a\u{ff}]{0,4}".prop_map(|text| Name::from(text.as_str()))
}

fn level() -> impl Strategy<Value = LimitLevel> {
    (0..LimitLevel::ALL.len()).prop_map(|at| LimitLevel::ALL[at])
}

fn key() -> impl Strategy<Value = RowKey> {
    prop_oneof![
        Just(RowKey::Meta),
        any::<u64>().prop_map(|id| RowKey::Tenant(TenantId(id))),
        (any::<u64>(), name()).prop_map(|(id, name)| RowKey::Queue(TenantId(id), name)),
        any::<u128>().prop_map(|id| RowKey::Job(JobId(id))),
        any::<u128>().prop_map(|id| RowKey::Session(SessionId(id))),
        any::<u64>().prop_map(RowKey::Ended),
        (any::<u64>(), name()).prop_map(|(id, name)| RowKey::KindCost(TenantId(id), name)),
        (level(), short(), short(), any::<bool>()).prop_map(|(level, tenants, names, shared)| RowKey::Limit(
            LimitSelector {
                level,
                tenants,
                names,
                shared
            }
        )),
        (level(), 0..3_u64, short()).prop_map(|(level, id, name)| RowKey::Gate(level, TenantId(id), name)),
        (0..3_u64, short(), short()).prop_map(|(id, queue, key)| RowKey::Order(TenantId(id), queue, key)),
        any::<u64>().prop_map(RowKey::Fleet),
        any::<u64>().prop_map(RowKey::Node),
        (any::<u64>(), any::<[u8; 32]>()).prop_map(|(node, hash)| RowKey::JoinToken(node, hash)),
        Just(RowKey::Changes),
        (any::<u64>(), any::<u32>()).prop_map(|(index, position)| RowKey::Request(index, position)),
        any::<u64>().prop_map(RowKey::Key),
        (0..3_u64, level(), short()).prop_map(|(id, level, name)| RowKey::Grace(TenantId(id), level, name)),
    ]
}

fn row() -> impl Strategy<Value = Row> {
    let numbers = (any::<u64>(), any::<u64>(), any::<u128>(), any::<bool>(), name());
    let samples = [
        samples::rows(),
        samples::operations::rows(),
        samples::steps::rows(),
        samples::sqs::rows(),
        samples::patterns::rows(),
    ];
    let sample = proptest::sample::select(samples.concat());
    (sample, numbers, any::<proptest::sample::Index>()).prop_map(|((_, mut row), (a, b, c, flag, name), state)| {
        let states = [
            JobState::Scheduled,
            JobState::Running,
            JobState::Retrying,
            JobState::Succeeded,
            JobState::Expired,
        ];
        let state = *state.get(&states);
        match &mut row {
            Row::Meta(row) => (row.cluster, row.now, row.next_fleet) = (c, a, b),
            Row::Tenant(row) => (row.id, row.shares[0].tag, row.name) = (TenantId(a), b, name),
            Row::Queue(row) => (row.tenant, row.paused, row.queue) = (TenantId(a), flag, name),
            Row::Job(row) => {
                let row = std::sync::Arc::make_mut(row);
                (row.sequence, row.state, row.cancel_asked, row.ended_at) = (a, state, flag, b);
                let spec = std::sync::Arc::make_mut(&mut row.spec);
                (spec.id, spec.kind) = (JobId(c), name.clone());
                spec.idempotency_key = flag.then_some(name);
            }
            Row::Session(row) => (row.opened_at, row.credit_total, row.quiet, row.spec.worker) = (a, b, flag, name),
            Row::Ended(row) => {
                (row.index, row.at) = (a, b);
                (row.jobs[0].job, row.jobs[0].state) = (JobId(c), state);
            }
            Row::KindCost(row) => (row.tenant, row.mean, row.kind) = (TenantId(a), b, name),
            Row::Limit(row) => (row.selector.names, row.concurrency) = (name, a as u32),
            Row::Gate(row) => (row.tenant, row.arrival, row.shut_until, row.name) = (TenantId(a), c, b, name),
            Row::Order(row) => (row.tenant, row.sequence, row.key) = (TenantId(a), b, name),
            Row::Fleet(row) => (row.id, row.virtual_time) = (a, b),
            Row::Node(row) => (row.node, row.since, row.instance, row.note) = (a, b, c, name),
            Row::JoinToken(row) => (row.node, row.expires_at, row.peer) = (a, b, name),
            Row::Changes(row) => row.current = flag.then(|| row.last.clone().unwrap().change),
            Row::Key(row) => (row.id, row.used_at, row.name) = (a, b, name),
            Row::Request(row) => (row.index, row.request, row.fingerprint) = (a, RequestId(c), b),
            Row::History(row) => (row.retention[0].kind, row.bytes_max, row.stopped_at) = (name, a, b),
            Row::Said(row) => (row.job, row.progress.done, row.progress.unit) = (JobId(c), a, name),
            Row::JobCheckpoint(row) => (row.job, row.said_at) = (JobId(c), a),
            Row::Grace(row) => (row.tenant, row.grace, row.name) = (TenantId(a), b, name),
            Row::UniqueKey(row) => (row.tenant, row.until, row.key) = (TenantId(a), b, name),
            Row::DeadGroups(row) => (row.tenant, row.day, row.groups) = (TenantId(a), b, vec![a]),
            Row::Redrive(row) => (row.what.id, row.arrival, row.waits) = (a, c, name),
            Row::Schedule(row) => (row.id, row.revision, row.name) = (a, b, name),
            Row::Ticks(row) => (row.id, row.done, row.waiting[0].job) = (a, b, JobId(c)),
            Row::Calendar(row) => (row.tenant, row.name) = (TenantId(a), name),
            Row::Audit(row) => (row.last, row.bytes_max, row.keep) = (a, b, a),
            Row::Defaults(row) => (row.tenant, row.defaults.expires_in, row.name) = (TenantId(a), Some(b), name),
            Row::Lease(row) => (row.job, row.silence, row.until) = (JobId(c), a, b),
            Row::JobLog(row) => (row.job, row.lease, row.log.before) = (JobId(c), LeaseId::from_fence(a), b),
            Row::Workflow(row) => (row.id, row.created_at, row.name) = (JobId(c), a, name),
            Row::WorkflowParent(row) => (row.workflow, row.end.name) = (JobId(c), name),
            Row::Stats(row) => {
                (row.tenant, row.series[0].counts.stored_byte_seconds, row.series[0].kind) = (TenantId(a), c, name);
            }
            Row::Alert(row) => (row.tenant, row.revision, row.rule.name) = (TenantId(a), b, name),
            Row::Rollout(row) => (row.tenant, row.hold_until, row.automatic, row.name) = (TenantId(a), b, flag, name),
            Row::Debug(row) => (row.tenant, row.until, row.kind) = (TenantId(a), b, name),
            Row::Settings(row) => (row.prices.slot_hour, row.prices.currency) = (a, name),
            Row::Pause(row) => (row.tenant, row.at, row.name) = (TenantId(a), b, name),
            Row::HistoryQuota(row) => (row.tenant, row.added) = (TenantId(a), b),
            Row::Step(row) => (row.job, row.step.until, row.step.name) = (JobId(c), a, name),
            Row::Orphan(row) => row.job = JobId(c),
            Row::SqsQueue(row) => {
                let row = std::sync::Arc::make_mut(row);
                (row.generation, row.moves[0].arrival, row.name) = (a, c, name);
            }
            Row::SqsSweep(row) => (row.tenant, row.until, row.queue) = (TenantId(a), b, name),
            Row::Chart(row) => (row.until, row.all.waited, row.left_out) = (a, b, flag),
            Row::SharedGate(row) => (row.order.tokens, row.tenants) = (c, name),
            Row::Pattern(row) => row.tenants = name,
            Row::Batch(row) => (row.id, row.created_at, row.name) = (JobId(c), a, name),
            Row::KeptEvent(row) => (row.until, row.key) = (a, name),
            Row::EventRule(row) => (row.tenant.0, row.matched) = (a, b),
        }
        row
    })
}

proptest! {
    #[test]
    fn rows_and_keys_round_trip(row in row()) {
        prop_assert_eq!(decode_row(&encode_row(&row).unwrap()).unwrap(), row.clone());
        prop_assert_eq!(decode_key(&encode_key(&row.key())).unwrap(), row.key());
    }

    #[test]
    fn key_order_matches_byte_order(a in key(), b in key()) {
        prop_assert_eq!(decode_key(&encode_key(&a)).unwrap(), a.clone());
        prop_assert_eq!(a.cmp(&b), encode_key(&a).cmp(&encode_key(&b)));
    }

    /// Decoding must return an error or a value, and never panic.
    #[test]
    fn arbitrary_bytes_do_not_panic(mut bytes in proptest::collection::vec(any::<u8>(), 0..400), version in 0_u8..3) {
        drop((decode_batch(&bytes), decode_row(&bytes), decode_job(&bytes), decode_key(&bytes)));
        bytes.insert(0, version);
        drop((decode_batch(&bytes), decode_row(&bytes), decode_job(&bytes), decode_replies(&bytes)));
    }

    #[test]
    fn flipped_bit_does_not_panic(at in any::<proptest::sample::Index>(), bit in 0_u8..8) {
        let mut bytes = encode_batch(&samples::batch()).unwrap().to_vec();
        let at = at.index(bytes.len());
        bytes[at] ^= 1 << bit;
        drop(decode_batch(&bytes));
    }
}
