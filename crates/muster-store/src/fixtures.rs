//! Tests that the data written by each release can still be decoded.
//!
//! `fixtures/NAME-2.bin` contains the current samples. `MUSTER_WRITE_FIXTURES=1` regenerates a fixture, which is
//! allowed only until it has been released. `NAME-1.bin` is from release 0.1, and `format-1.txt` records its expected
//! values.

use std::collections::BTreeSet;
use std::fmt::{Debug, Write};
use std::path::Path;

use xxhash_rust::xxh3::xxh3_64;

use crate::samples::cluster;
use muster_core::{Command, Reply};

use crate::codec::*;
use crate::identity::{self, FORMAT, Identity};
use crate::log::fixture as log_fixture;
use crate::samples;
use crate::samples::functions;
use crate::samples::leases;
use crate::samples::operations;
use crate::samples::patterns;
use crate::samples::sqs;
use crate::samples::steps;
use crate::samples::suspects;
use crate::state::{Posting, generation, pack};

fn check<T: PartialEq + Debug>(name: &str, value: &T, encoded: &[u8], decode: impl Fn(&[u8]) -> T) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("fixtures")
        .join(format!("{name}.bin"));
    if std::env::var_os("MUSTER_WRITE_FIXTURES").is_some_and(|set| set == "1") {
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, encoded).unwrap();
    }
    let stored = std::fs::read(&path).unwrap_or_else(|err| panic!("{}: {err}", path.display()));
    assert_eq!(decode(&stored), *value, "{name}: old bytes are read otherwise");
    let is_same = if name.starts_with("batch-") {
        uncompressed_batch(&stored).unwrap() == uncompressed_batch(encoded).unwrap()
    } else {
        stored == encoded
    };
    assert!(
        is_same,
        "{name}: the encoding changed; a stored type grows at its end only, and not in what a release wrote"
    );
}

#[test]
fn fixtures_decode_and_encode_unchanged() {
    let batch = samples::batch();
    check("batch-2", &batch, &encode_batch(&batch).unwrap(), |bytes| {
        assert_eq!(batch_stamp(bytes).unwrap(), batch.stamped_at);
        decode_batch(bytes).unwrap()
    });
    let cluster = muster_core::CommandBatch {
        commands: cluster::commands(),
        ..batch.clone()
    };
    check("batch-cluster-2", &cluster, &encode_batch(&cluster).unwrap(), |bytes| {
        decode_batch(bytes).unwrap()
    });
    let leases = leases::batch();
    check("batch-leases-2", &leases, &encode_batch(&leases).unwrap(), |bytes| {
        decode_batch(bytes).unwrap()
    });
    let operations = operations::batch();
    check(
        "batch-operations-2",
        &operations,
        &encode_batch(&operations).unwrap(),
        |bytes| decode_batch(bytes).unwrap(),
    );
    let (records, stats) = operations::records();
    check("batch-records-2", &records, &encode_batch(&records).unwrap(), |bytes| {
        decode_batch(bytes).unwrap()
    });
    check("row-stats-records-2", &stats, &encode_row(&stats).unwrap(), |bytes| {
        decode_row(bytes).unwrap()
    });
    let replies = leases::replies();
    check(
        "replies-leases-2",
        &replies,
        &encode_replies(&replies).unwrap(),
        |bytes| decode_replies(bytes).unwrap(),
    );
    let small = muster_core::CommandBatch {
        commands: vec![Command::Tick],
        ..batch
    };
    check("batch-plain-2", &small, &encode_batch(&small).unwrap(), |bytes| {
        decode_batch(bytes).unwrap()
    });
    assert_eq!(batch_stamp(&encode_batch(&small).unwrap()).unwrap(), small.stamped_at);
    for (name, row) in samples::rows()
        .into_iter()
        .chain(operations::rows())
        .chain(steps::rows())
        .chain(sqs::rows())
        .chain(patterns::rows())
    {
        check(&format!("{name}-2"), &row, &encode_row(&row).unwrap(), |bytes| {
            decode_row(bytes).unwrap()
        });
        let key = row.key();
        let name = name.replace("row", "key");
        check(&format!("{name}-1"), &key, &encode_key(&key), |bytes| {
            decode_key(bytes).unwrap()
        });
    }
    let job = samples::job(1, 60);
    check("job-2", &job, &encode_job(&job).unwrap(), |bytes| {
        decode_job(bytes).unwrap()
    });
    let known = samples::known();
    check("known-2", &known, &encode_known(&known).unwrap(), |bytes| {
        decode_known(bytes).unwrap()
    });
    let posting = Posting::sample();
    check("posting-2", &posting, &encode_posting(&posting).unwrap(), |bytes| {
        decode_posting(bytes).unwrap()
    });
    let group = samples::dead_group();
    check("dead-group-2", &group, &encode_group(&group).unwrap(), |bytes| {
        decode_group(bytes).unwrap()
    });
    let record = samples::audit_record();
    check("audit-2", &record, &encode_audit(&record).unwrap(), |bytes| {
        decode_audit(bytes).unwrap()
    });
    let meta = Meta {
        applied: Some(samples::log_entry().position),
        membership: bytes::Bytes::from_static(b"voters"),
    };
    check("checkpoint-2", &meta, &encode_meta(&meta).unwrap(), |bytes| {
        decode_meta(bytes).unwrap()
    });
    let identity = Identity {
        cluster: 0xabcd,
        node: 2,
        format: FORMAT,
        created: 1_700_000_000_000,
        predecessor: None,
        instance: 0,
    };
    check(
        "identity-2",
        &identity,
        &identity::encode(&identity).unwrap(),
        |bytes| identity::decode(bytes).unwrap(),
    );
    // A packed snapshot, with dummy files in place of a database.
    let dir = tempfile::tempdir().unwrap();
    let (from, to) = (dir.path().join("from"), dir.path().join("to"));
    std::fs::create_dir(&from).unwrap();
    std::fs::write(from.join("000012.sst"), [7; 3_000]).unwrap();
    std::fs::write(from.join("CURRENT"), "MANIFEST-000005\n").unwrap();
    let mut packed = Vec::new();
    pack::pack(&from, &meta, &mut packed).unwrap();
    check("snapshot-2", &meta, &packed, |bytes| {
        let file = dir.path().join("packed");
        std::fs::write(&file, bytes).unwrap();
        let found = pack::unpack(&file, &to).unwrap();
        assert_eq!(std::fs::read(to.join("000012.sst")).unwrap(), [7; 3_000]);
        assert_eq!(std::fs::read(to.join("CURRENT")).unwrap(), b"MANIFEST-000005\n");
        found
    });
    let pointer = generation::encode_pointer(12);
    check("state-pointer-1", &12, &pointer, |bytes| {
        generation::decode_pointer(bytes).unwrap()
    });
    let replies = samples::replies();
    check("replies-2", &replies, &encode_replies(&replies).unwrap(), |bytes| {
        decode_replies(bytes).unwrap()
    });
    for (name, value, encoded, decode) in log_fixture::all(samples::log_entry()) {
        check(name, &value, &encoded, decode);
    }
}

#[test]
fn resumption_encoding_is_stable() {
    let (batch, replies) = leases::resumption();
    check("batch-resumption-2", &batch, &encode_batch(&batch).unwrap(), |bytes| {
        decode_batch(bytes).unwrap()
    });
    let encoded = encode_replies(&replies).unwrap();
    check("replies-resumption-2", &replies, &encoded, |bytes| {
        decode_replies(bytes).unwrap()
    });
}

#[test]
fn suspect_encoding_is_stable() {
    let batch = suspects::batch();
    check("batch-suspects-2", &batch, &encode_batch(&batch).unwrap(), |bytes| {
        decode_batch(bytes).unwrap()
    });
    let replies = suspects::replies();
    let encoded = encode_replies(&replies).unwrap();
    check("replies-suspects-2", &replies, &encoded, |bytes| {
        decode_replies(bytes).unwrap()
    });
    let job = suspects::job();
    check("job-suspect-2", &job, &encode_job(&job).unwrap(), |bytes| {
        decode_job(bytes).unwrap()
    });
}

#[test]
fn step_encoding_is_stable() {
    for (name, batch, replies, job) in [
        ("steps", steps::batch(), steps::replies(), steps::job()),
        ("functions", functions::batch(), functions::replies(), functions::job()),
    ] {
        check(
            &format!("batch-{name}-2"),
            &batch,
            &encode_batch(&batch).unwrap(),
            |bytes| decode_batch(bytes).unwrap(),
        );
        let encoded = encode_replies(&replies).unwrap();
        check(&format!("replies-{name}-2"), &replies, &encoded, |bytes| {
            decode_replies(bytes).unwrap()
        });
        check(&format!("job-{name}-2"), &job, &encode_job(&job).unwrap(), |bytes| {
            decode_job(bytes).unwrap()
        });
    }
}

#[test]
fn sqs_encoding_is_stable() {
    let batch = sqs::batch();
    check("batch-sqs-2", &batch, &encode_batch(&batch).unwrap(), |bytes| {
        decode_batch(bytes).unwrap()
    });
    let replies = sqs::replies();
    let encoded = encode_replies(&replies).unwrap();
    check("replies-sqs-2", &replies, &encoded, |bytes| {
        decode_replies(bytes).unwrap()
    });
}

#[test]
fn tenant_pattern_encoding_is_stable() {
    let batch = patterns::batch();
    check("batch-patterns-2", &batch, &encode_batch(&batch).unwrap(), |bytes| {
        decode_batch(bytes).unwrap()
    });
}

#[test]
fn rollout_fallback_encoding_is_stable() {
    let (row, batch) = operations::rollout_with_fallback();
    check("row-rollout-fallback-2", &row, &encode_row(&row).unwrap(), |bytes| {
        decode_row(bytes).unwrap()
    });
    check(
        "batch-rollout-fallback-2",
        &batch,
        &encode_batch(&batch).unwrap(),
        |bytes| decode_batch(bytes).unwrap(),
    );
}

#[test]
fn extended_alert_encoding_is_stable() {
    for (name, row) in operations::extended_alerts() {
        check(name, &row, &encode_row(&row).unwrap(), |bytes| {
            decode_row(bytes).unwrap()
        });
    }
}

/// Values stored by release 0.1 must keep their meaning. Fields that were added later decode as zero and take no space,
/// so re-encoding such a value always produces the same bytes. `format-1.txt` lists their hashes.
#[test]
fn first_release_data_keeps_its_meaning() {
    type Read = fn(&[u8]) -> Vec<u8>;
    let kinds: [(&str, Read); 5] = [
        ("batch", |bytes| {
            uncompressed_batch(&encode_batch(&decode_batch(bytes).unwrap()).unwrap()).unwrap()
        }),
        ("row", |bytes| encode_row(&decode_row(bytes).unwrap()).unwrap()),
        ("job", |bytes| encode_job(&decode_job(bytes).unwrap()).unwrap()),
        ("replies", |bytes| {
            encode_replies(&decode_replies(bytes).unwrap()).unwrap().to_vec()
        }),
        ("checkpoint", |bytes| encode_meta(&decode_meta(bytes).unwrap()).unwrap()),
    ];
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures");
    let names = std::fs::read_dir(&dir)
        .unwrap()
        .map(|file| file.unwrap().file_name().into_string().unwrap());
    let mut found = String::new();
    for name in names.filter(|name| name.ends_with("-1.bin")).collect::<BTreeSet<_>>() {
        let kind = kinds.iter().find(|(kind, _)| name.split('-').next() == Some(kind));
        let Some((_, read)) = kind else { continue };
        let again = read(&std::fs::read(dir.join(&name)).unwrap());
        writeln!(found, "{name} {:016x}", xxh3_64(&again)).unwrap();
    }
    let known = std::fs::read_to_string(dir.join("format-1.txt")).unwrap();
    assert_eq!(found, known);
}

/// The samples must contain every variant, so that the fixtures do too. A new variant does not compile until it has a
/// number here, and the test fails until the variant is in the samples.
#[test]
fn samples_cover_every_command_and_reply() {
    let command = |command: &Command| match command {
        Command::Bootstrap { .. } => 0,
        Command::Enqueue(_) => 1,
        Command::EnqueueMany { .. } => 2,
        Command::Cancel { .. } => 3,
        Command::Redrive { .. } => 4,
        Command::OpenSession(_) => 5,
        Command::Report { .. } => 6,
        Command::QuietSession { .. } => 7,
        Command::CloseSession { .. } => 8,
        Command::LoseSession { .. } => 9,
        Command::Vouch { .. } => 10,
        Command::SetTenant { .. } => 11,
        Command::PauseQueue { .. } => 12,
        Command::Tick => 13,
        Command::SetLimit(_) => 14,
        Command::DeleteLimit(_) => 15,
        Command::OpenKey { .. } => 16,
        Command::ReleaseOrder { .. } => 17,
        Command::Once { .. } => 18,
        Command::Cluster(_) => 19,
        Command::SetLevel { .. } => 20,
        Command::PauseKind { .. } => 21,
        Command::SetPriority { .. } => 22,
        Command::SetQueueWeight { .. } => 23,
        Command::ChangeTenant { .. } => 24,
        Command::Identity(_) => 25,
        Command::History(_) => 26,
        Command::Notes { .. } => 27,
        Command::Cancelling(_) => 28,
        Command::KeepStep(_) => 29,
        Command::Dead(_) => 30,
        Command::Schedule(_) => 31,
        Command::Audited { .. } => 32,
        Command::Audit(_) => 33,
        Command::Tenancy(_) => 34,
        Command::SetDefaults(_) => 35,
        Command::Detach(_) => 36,
        Command::Operate(_) => 37,
        Command::Workflow(_) => 38,
        Command::Batch(_) => 39,
        Command::Event(_) => 40,
        Command::Lease(_) => 41,
        Command::Alert(_) => 42,
        Command::Rollout(_) => 43,
        Command::Debug(_) => 44,
        Command::Settings(_) => 45,
        Command::Step(_) => 46,
        Command::Sqs(_) => 47,
        Command::SqsHandles(_) => 48,
        Command::WriteRecord(_) => 49,
        Command::Pattern(_) => 50,
        Command::StoreRecords(_) => 51,
    };
    let reply = |reply: &Reply| match reply {
        Reply::Done => 0,
        Reply::Enqueued(_) => 1,
        Reply::EnqueuedMany(_) => 2,
        Reply::Cancelled(_) => 3,
        Reply::Reported(_) => 4,
        Reply::Tenant(_) => 5,
        Reply::Refused(_) => 6,
        Reply::JoinToken { .. } => 7,
        Reply::ChangeBegun { .. } => 8,
        Reply::Prioritised { .. } => 9,
        Reply::TenantChanged(_) => 10,
        Reply::Noted(_) => 11,
        Reply::CancelledEach(_) => 12,
        Reply::Left { .. } => 13,
        Reply::Purged(_) => 14,
        Reply::DefaultsSet(_) => 15,
        Reply::RunNow(_) => 16,
        Reply::WorkflowRun { .. } => 17,
        Reply::WorkflowCancelled { .. } => 18,
        Reply::WorkflowRetried { .. } => 19,
        Reply::Published(_) => 20,
        Reply::Fetched { .. } => 21,
        Reply::StartConfirmed { .. } => 22,
        Reply::Steps(_) => 23,
        Reply::Signalled { .. } => 24,
        Reply::Handled(_) => 25,
        Reply::LeaseEnds { .. } => 26,
        Reply::Resumed(_) => 27,
        Reply::SignalledHolder { .. } => 28,
    };
    let complete = |numbers: BTreeSet<usize>| numbers.iter().copied().eq(0..numbers.len());
    let commands = [
        samples::batch().commands,
        cluster::commands(),
        leases::batch().commands,
        operations::batch().commands,
        steps::batch().commands,
        sqs::batch().commands,
        operations::records().0.commands,
        patterns::batch().commands,
    ]
    .concat();
    let commands: BTreeSet<_> = commands.iter().map(command).collect();
    assert!(complete(commands.clone()) && commands.len() == 52, "{commands:?}");
    let replies: BTreeSet<_> = [
        samples::replies(),
        leases::replies(),
        leases::resumption().1,
        suspects::replies(),
        steps::replies(),
        functions::replies(),
        sqs::replies(),
    ]
    .concat()
    .iter()
    .map(reply)
    .collect();
    assert!(complete(replies.clone()) && replies.len() == 29, "{replies:?}");
}
