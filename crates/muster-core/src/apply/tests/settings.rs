//! Tests of the validation of tenant settings.

use super::refused;
use crate::testing::*;
use crate::*;

#[test]
fn settings_are_validated_and_tenant_names_are_unique() {
    let mut bed = Harness::new();
    for (settings, expected) in [
        (
            TenantSettings {
                weight: 0,
                ..Default::default()
            },
            "weight",
        ),
        (
            TenantSettings {
                weight: 10_001,
                ..Default::default()
            },
            "weight",
        ),
        (
            TenantSettings {
                payload_bytes_max: 0,
                ..Default::default()
            },
            "payload_bytes_max",
        ),
        (
            TenantSettings {
                payload_bytes_max: (8 << 20) + 1,
                ..Default::default()
            },
            "payload_bytes_max",
        ),
        (
            TenantSettings {
                aging: 31 * 86_400_000 + 1,
                ..Default::default()
            },
            "aging",
        ),
    ] {
        let Refusal::OutOfRange { field, .. } = refused(bed.set_tenant("t", settings)) else {
            panic!()
        };
        assert_eq!(&*field, expected);
    }
    assert_eq!(
        bed.set_tenant("t", TenantSettings::default()),
        Reply::Tenant(TenantId(3))
    );
    let create = Command::SetTenant {
        name: "t".into(),
        settings: TenantSettings::default(),
        create_only: true,
    };
    assert_eq!(refused(bed.one(create)), Refusal::TenantExists("t".into()));
    assert_eq!(
        bed.one(Command::Bootstrap {
            cluster: 5,
            history: None
        }),
        Reply::Done
    );
    let other = bed.one(Command::Bootstrap {
        cluster: 6,
        history: None,
    });
    assert_eq!(refused(other), Refusal::OtherCluster { expected: 6, actual: 5 });
}

#[test]
fn range_boundaries_are_allowed() {
    let mut bed = Harness::new();
    let most = TenantSettings {
        weight: 10_000,
        aging: 31 * 86_400_000,
        payload_bytes_max: 8 << 20,
        guaranteed_slots: 1_000_000,
        ..TenantSettings::default()
    };
    assert_eq!(bed.set_tenant("default", most), Reply::Tenant(TenantId(1)));
    let mut spec = job(1);
    spec.options.backoff = Backoff::Exponential {
        base: 1,
        cap: 1,
        jitter_percent: 100,
    };
    spec.options.slots = *ranges::SLOTS.end();
    bed.enqueue(spec);
}
