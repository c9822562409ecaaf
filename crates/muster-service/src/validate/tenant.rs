//! Validates tenant settings.

use muster_core::{AGING_STRICT, Millis, Name, Quota, RateLimit, TenantChanges, TenantSettings};
use muster_proto::v1;

use super::field;
use super::limit::rate_limit;
use crate::bounds::SPAN_MAX;
use crate::errors::Reason;
use crate::errors::Violation;
use crate::validate::retention::retention_rules;

/// Validates a new tenant.
pub(crate) fn create_tenant(tenant: Option<v1::Tenant>) -> Result<(Name, TenantSettings), Violation> {
    let Some(tenant) = tenant else {
        return Err(field::required("tenant", "a tenant with a name"));
    };
    let name = tenant_name("tenant.name", &tenant.name)?;
    let defaults = TenantSettings::default();
    let settings = TenantSettings {
        weight: field::or_default_if_zero(tenant.weight, defaults.weight),
        aging: aging("tenant.", tenant.priority_order, tenant.aging.as_ref())?,
        payload_bytes_max: payload_bytes(tenant.payload_bytes_max),
        quota: match &tenant.quota {
            Some(quota) => Quota {
                jobs_max: quota.jobs_max,
                bytes_max: quota.bytes_max,
                enqueue_rate: enqueue_rate("tenant.quota", quota.enqueue_rate.as_ref())?,
                schedules_max: quota.schedules_max,
            },
            None => Quota::default(),
        },
        guaranteed_slots: tenant.guaranteed_slots,
        retention: retention_rules("tenant.", &tenant.retention.unwrap_or_default())?,
    };
    settings
        .check()
        .map_err(|fault| Violation::from(fault).within("tenant"))?;
    Ok((name, settings))
}

/// Validates the changes to a tenant.
pub(crate) fn update_tenant(request: &v1::UpdateTenantRequest) -> Result<TenantChanges, Violation> {
    let order = request.priority_order.is_some() || request.aging.is_some();
    let order = order.then(|| aging("", request.priority_order.unwrap_or_default(), request.aging.as_ref()));
    let changes = TenantChanges {
        weight: request.weight,
        aging: order.transpose()?,
        payload_bytes_max: request.payload_bytes_max.map(payload_bytes),
        jobs_max: request.jobs_max,
        bytes_max: request.bytes_max,
        enqueue_rate: request.enqueue_rate.as_ref().map(rate_or_none).transpose()?,
        guaranteed_slots: request.guaranteed_slots,
        retention: request
            .retention
            .as_ref()
            .map(|rules| retention_rules("", rules))
            .transpose()?,
        schedules_max: request.schedules_max,
    };
    // Check the changes against the default settings, because the unchanged settings are already in range.
    changes.on(&TenantSettings::default()).check()?;
    Ok(changes)
}

/// Validates a tenant's new enqueue rate quota, where a count of 0 removes the quota. The other fields are still
/// validated, and a burst without a count is rejected as a likely mistake.
fn rate_or_none(rate: &v1::RateLimit) -> Result<Option<RateLimit>, Violation> {
    let none = rate.count == 0 && rate.burst == 0;
    let shown = v1::RateLimit {
        count: if none { 1 } else { rate.count },
        ..*rate
    };
    let rate = rate_limit("enqueue_rate", &shown)?;
    Ok((!none).then_some(rate))
}

fn enqueue_rate(path: &str, rate: Option<&v1::RateLimit>) -> Result<Option<RateLimit>, Violation> {
    rate.map(|rate| rate_limit("enqueue_rate", rate).map_err(|violation| violation.within(path)))
        .transpose()
}

/// Validates the name of a new tenant, which must not be reserved.
pub(crate) fn tenant_name(path: &str, value: &str) -> Result<Name, Violation> {
    let name = field::name(path, value)?;
    if name.starts_with('_') {
        let allowed = "a name that does not start with _, which is reserved for system tenants";
        return Err(Violation::new(Reason::NameReserved, path, field::shown(value), allowed));
    }
    Ok(name)
}

/// Converts a tenant's priority order and aging interval to one value: how long a job must wait to gain one priority
/// level. `path` is the field prefix of the enclosing message.
fn aging(path: &str, order: i32, aging: Option<&prost_types::Duration>) -> Result<Millis, Violation> {
    let default = TenantSettings::default().aging;
    let without = match v1::PriorityOrder::try_from(order) {
        Ok(v1::PriorityOrder::Unspecified | v1::PriorityOrder::Aging) => {
            return field::span(&format!("{path}aging"), aging, 1, SPAN_MAX, default);
        }
        Ok(v1::PriorityOrder::Strict) => AGING_STRICT,
        Ok(v1::PriorityOrder::Fifo) => 0,
        Err(_) => {
            return Err(Violation::new(
                Reason::EnumInvalid,
                format!("{path}priority_order"),
                order.to_string(),
                "1 (aging), 2 (strict) or 3 (fifo)",
            ));
        }
    };
    if aging.is_some() {
        return Err(Violation::new(
            Reason::FieldsExclusive,
            format!("{path}aging"),
            "set together with an order that does not use aging",
            "only one of them",
        ));
    }
    Ok(without)
}

fn payload_bytes(given: u32) -> u32 {
    field::or_default_if_zero(given, TenantSettings::default().payload_bytes_max)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the settings that result from applying a request to `before`.
    fn update(request: &v1::UpdateTenantRequest, before: &TenantSettings) -> Result<TenantSettings, Violation> {
        update_tenant(request).map(|changes| changes.on(before))
    }

    fn tenant(change: impl FnOnce(&mut v1::Tenant)) -> Result<(Name, TenantSettings), (String, Reason)> {
        let mut tenant = v1::Tenant {
            name: "acme".into(),
            ..Default::default()
        };
        change(&mut tenant);
        create_tenant(Some(tenant)).map_err(|violation| (violation.field, violation.reason))
    }

    fn assert_rejected(change: impl FnOnce(&mut v1::Tenant), field: &str, reason: Reason) {
        assert_eq!(tenant(change).expect_err("out of bounds"), (field.to_owned(), reason));
    }

    #[test]
    fn new_tenant_has_default_settings() {
        assert_eq!(tenant(|_| {}).expect("valid").1, TenantSettings::default());
    }

    #[test]
    fn out_of_range_settings_are_rejected() {
        assert_rejected(|tenant| tenant.name.clear(), "tenant.name", Reason::NameInvalid);
        assert_rejected(
            |tenant| tenant.name = "_own".into(),
            "tenant.name",
            Reason::NameReserved,
        );
        assert_rejected(|tenant| tenant.weight = 10_001, "tenant.weight", Reason::OutOfRange);
        assert_rejected(
            |tenant| tenant.payload_bytes_max = (8 << 20) + 1,
            "tenant.payload_bytes_max",
            Reason::OutOfRange,
        );
        assert!(tenant(|tenant| tenant.payload_bytes_max = 8 << 20).is_ok());
        assert_rejected(
            |tenant| tenant.guaranteed_slots = 1_000_001,
            "tenant.guaranteed_slots",
            Reason::OutOfRange,
        );
        assert!(tenant(|tenant| tenant.guaranteed_slots = 1_000_000).is_ok());
        assert!(create_tenant(None).is_err());
        let rate = |count, burst| {
            let enqueue_rate = Some(v1::RateLimit {
                count,
                period: None,
                burst,
            });
            move |tenant: &mut v1::Tenant| {
                tenant.quota = Some(v1::Quota {
                    enqueue_rate,
                    ..Default::default()
                });
            }
        };
        assert_rejected(rate(0, 0), "tenant.quota.enqueue_rate.count", Reason::OutOfRange);
        assert_rejected(
            rate(1_000_000_001, 0),
            "tenant.quota.enqueue_rate.count",
            Reason::OutOfRange,
        );
        assert_rejected(
            rate(1, 1_000_000_001),
            "tenant.quota.enqueue_rate.burst",
            Reason::OutOfRange,
        );
    }

    #[test]
    fn priority_order_determines_aging() {
        use v1::PriorityOrder::{Aging, Fifo, Strict};
        let seconds = |seconds| Some(prost_types::Duration { seconds, nanos: 0 });
        let aging = |order: i32, aging| {
            let settings = tenant(|tenant| (tenant.priority_order, tenant.aging) = (order, aging));
            settings.map(|(_, settings)| settings.aging)
        };
        assert_eq!(aging(0, None), Ok(30_000));
        assert_eq!(aging(Aging.into(), seconds(5)), Ok(5_000));
        assert_eq!(aging(Strict.into(), None), Ok(AGING_STRICT));
        assert_eq!(aging(Fifo.into(), None), Ok(0));
        let refused = |field: &str, reason| Err((field.to_owned(), reason));
        assert_eq!(
            aging(Fifo.into(), seconds(5)),
            refused("tenant.aging", Reason::FieldsExclusive)
        );
        assert_eq!(aging(0, seconds(0)), refused("tenant.aging", Reason::OutOfRange));
        assert_eq!(aging(9, None), refused("tenant.priority_order", Reason::EnumInvalid));
        let strict = TenantSettings {
            aging: AGING_STRICT,
            ..TenantSettings::default()
        };
        let ordered = |order, aging| {
            let request = v1::UpdateTenantRequest {
                priority_order: order,
                aging,
                ..Default::default()
            };
            update(&request, &strict).expect("valid").aging
        };
        assert_eq!(ordered(None, None), AGING_STRICT, "it stays");
        assert_eq!(ordered(None, seconds(2)), 2_000);
        assert_eq!(ordered(Some(Aging.into()), None), 30_000);
        assert_eq!(ordered(Some(Fifo.into()), None), 0);
    }

    #[test]
    fn update_changes_only_given_fields() {
        let before = TenantSettings {
            payload_bytes_max: 4_096,
            ..TenantSettings::default()
        };
        let request = v1::UpdateTenantRequest {
            weight: Some(7),
            ..Default::default()
        };
        let after = update(&request, &before).expect("valid");
        assert_eq!(
            after,
            TenantSettings {
                weight: 7,
                ..before.clone()
            }
        );
        let quota = v1::UpdateTenantRequest {
            jobs_max: Some(9),
            enqueue_rate: Some(v1::RateLimit {
                count: 50,
                ..Default::default()
            }),
            ..Default::default()
        };
        let bounded = update(&quota, &before).expect("valid");
        let rate = RateLimit {
            count: 50,
            period: 1_000,
            burst: 50,
        };
        assert_eq!(
            bounded.quota,
            Quota {
                jobs_max: 9,
                enqueue_rate: Some(rate),
                ..Quota::default()
            }
        );
        let unbounded = v1::UpdateTenantRequest {
            jobs_max: Some(0),
            enqueue_rate: Some(v1::RateLimit::default()),
            ..Default::default()
        };
        assert_eq!(update(&unbounded, &bounded).expect("valid"), before);
        let meant = |seconds, burst| v1::UpdateTenantRequest {
            enqueue_rate: Some(v1::RateLimit {
                count: 0,
                period: Some(prost_types::Duration { seconds, nanos: 0 }),
                burst,
            }),
            ..Default::default()
        };
        assert!(update(&meant(1, 0), &bounded).is_ok());
        for (seconds, burst, field) in [(-5, 0, "enqueue_rate.period"), (1, 5, "enqueue_rate.count")] {
            let wrong = update(&meant(seconds, burst), &bounded).expect_err("not none, and no rate");
            assert_eq!(&*wrong.field, field);
        }
        let slots = |slots| v1::UpdateTenantRequest {
            guaranteed_slots: Some(slots),
            ..Default::default()
        };
        let sure = update(&slots(8), &before).expect("valid");
        assert_eq!(sure.guaranteed_slots, 8);
        assert_eq!(update(&request, &sure).expect("valid").guaranteed_slots, 8, "it stays");
        assert_eq!(update(&slots(0), &sure).expect("valid"), before);
        let many = update(&slots(1_000_001), &before).expect_err("too many");
        assert_eq!((&*many.field, many.reason), ("guaranteed_slots", Reason::OutOfRange));
        let zero = v1::UpdateTenantRequest {
            weight: Some(0),
            ..Default::default()
        };
        assert_eq!(update(&zero, &before).expect_err("0").reason, Reason::OutOfRange);
    }
}
