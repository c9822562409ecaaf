//! Tests for the conversion of enqueue options to the wire format.

use serde::Deserialize;

use super::*;
use crate::jobs::definition::{decode_output, encode_output};

#[derive(Serialize, Deserialize)]
struct Resize {
    width: u32,
}

impl Job for Resize {
    const KIND: &'static str = "resize";
    const QUEUE: &'static str = "images";
    const VERSION: u32 = 3;
    type Output = Option<u32>;

    fn options() -> Enqueue {
        Enqueue::new()
            .max_attempts(5)
            .priority(Priority::Low)
            .metadata("a", "1")
    }
}

#[test]
fn enqueue_options_override_defaults_of_kind() {
    let (id, spec) = Enqueue::new()
        .priority(Priority::High)
        .metadata("b", "2")
        .typed(&Resize { width: 7 })
        .unwrap();
    assert_eq!(spec.id, id.to_string());
    assert_eq!(
        (spec.kind.as_str(), spec.queue.as_str(), spec.schema_version),
        ("resize", "images", 3)
    );
    assert_eq!((spec.max_attempts, spec.priority), (5, Priority::High.to_proto()));
    assert_eq!(spec.metadata.len(), 2);
    assert_eq!(&spec.payload.unwrap().data[..], br#"{"width":7}"#);
}

#[test]
fn limit_keys_cost_and_ordering_are_sent() {
    let (_, spec) = Enqueue::new()
        .limit_key("a")
        .limit_key_costing("b", 3)
        .cost(2)
        .ordered("account:7", OrderingPolicy::Strict)
        .raw(RawJob::new("k", "x"))
        .unwrap();
    let mut keys: Vec<_> = spec.limit_keys.iter().map(|key| (key.key.as_str(), key.cost)).collect();
    keys.sort_unstable();
    assert_eq!((keys, spec.cost), (vec![("a", 1), ("b", 3)], 2));
    assert_eq!(spec.ordering_policy(), v1::OrderingPolicy::Strict);
    let (_, plain) = Enqueue::new().raw(RawJob::new("k", "x")).unwrap();
    assert_eq!((plain.cost, plain.ordering_policy), (0, 0));
}

#[test]
fn tags_are_merged_and_deduplicated() {
    let options = Enqueue::new().metadata("tags", "old").tag("vip").tag("vip");
    let (_, spec) = options
        .or(Enqueue::new().tag("mail"))
        .raw(RawJob::new("k", "x"))
        .unwrap();
    assert_eq!(spec.metadata["tags"], "old,mail,vip");
}

#[test]
fn delay_replaces_run_at() {
    let options = Enqueue::new().run_at(SystemTime::now()).delay(Duration::from_secs(1));
    let (_, spec) = options.raw(RawJob::new("k", "x")).unwrap();
    assert!(spec.run_at.is_none() && spec.delay.is_some());
}

#[test]
fn values_that_cluster_would_read_as_unset_are_rejected() {
    let check = |options: Enqueue, expected: &str| match options.raw(RawJob::new("k", "x")) {
        Err(Error::Invalid { field, .. }) => assert_eq!(field, expected),
        other => panic!("{expected}: {other:?}"),
    };
    let new = Enqueue::new;
    check(new().delay(Duration::MAX), "delay");
    check(new().expires_in(Duration::MAX), "expires_in");
    check(new().attempt_timeout(Duration::MAX), "attempt_timeout");
    check(new().heartbeat_timeout(Duration::MAX), "heartbeat_timeout");
    check(new().job_deadline(Duration::MAX), "job_deadline");
    check(new().backoff(Backoff::Fixed(Duration::MAX)), "backoff.delay");
    check(new().max_attempts(0), "max_attempts");
    check(new().max_crashes(0), "max_crashes");
    check(new().slots(0), "slots");
    check(new().cost(0), "cost");
    check(new().limit_key_costing("k", 0), "limit_key.cost");
    check(new().tenant(""), "tenant");
    check(new().queue(""), "queue");
    check(new().idempotency_key(""), "idempotency_key");
    check(new().ordering_key(""), "ordering_key");
    check(new().unique(""), "unique.key");
    check(new().tag(""), "tag");
    check(new().tag("a,b"), "tag");
    check((0..17).fold(new(), |options, tag| options.tag(tag.to_string())), "tag");
}

#[test]
fn null_outputs_are_empty() {
    #[cfg(feature = "worker")]
    assert!(encode_output(&()).unwrap().is_empty());
    assert!(decode_output::<Resize>(b"").unwrap().is_none());
    assert_eq!(decode_output::<Resize>(b"4").unwrap(), Some(4));
    assert!(matches!(
        decode_output::<Resize>(b"x"),
        Err(Error::Decode { kind: "resize", .. })
    ));
}

#[test]
fn each_enqueue_has_distinct_nonce() {
    let nonce = || Enqueue::new().raw(RawJob::new("mail", "{}")).unwrap().1.nonce;
    assert_ne!(nonce(), nonce());
}
