//! Validates unique keys.

use muster_core::ranges::{UNIQUE_FOR, UNIQUE_KEY_BYTES};
use muster_core::{OnConflict, Start, Unique, Until};
use muster_proto::v1;

use super::field;
use crate::errors::Reason;
use crate::errors::Violation;

/// Validates a job's uniqueness options, if it has any.
pub(super) fn unique(unique: Option<v1::Unique>) -> Result<Option<Unique>, Violation> {
    let Some(unique) = unique else { return Ok(None) };
    if unique.key.is_empty() {
        return Err(field::required("unique.key", "a key of 1 to 256 bytes"));
    }
    // The policy may also come from the defaults of the job's kind or queue.
    let may_debounce = matches!(
        unique.on_conflict(),
        v1::OnConflict::Unspecified | v1::OnConflict::Debounce
    );
    let given = [("unique.max_wait", unique.max_wait.is_some() && !may_debounce)];
    field::absent(&given, "no value unless on_conflict is debounce")?;
    Ok(Some(Unique {
        key: field::text("unique.key", &unique.key, *UNIQUE_KEY_BYTES.end())?,
        until: until(
            unique.until,
            unique.hold_for.as_ref(),
            ["unique.until", "unique.hold_for"],
        )?
        .unwrap_or_default(),
        on_conflict: on_conflict("unique.on_conflict", unique.on_conflict)?,
        max_wait: field::span(
            "unique.max_wait",
            unique.max_wait.as_ref(),
            *UNIQUE_FOR.start(),
            *UNIQUE_FOR.end(),
            0,
        )?,
    }))
}

/// Rejects a unique key's `max_wait` that is shorter than the job's delay. An absolute `run_at` is checked by the state
/// machine instead, because this node's clock may lag.
pub(super) fn check_max_wait(unique: Option<&Unique>, start: Start) -> Result<(), Violation> {
    let Start::After(wait) = start else { return Ok(()) };
    match unique.map(|unique| unique.max_wait) {
        Some(max_wait) if max_wait != 0 && max_wait < wait => {
            let (given, allowed) = (
                format!("{max_wait} ms"),
                format!("at least the job's delay of {wait} ms"),
            );
            Err(Violation::new(Reason::OutOfRange, "unique.max_wait", given, allowed))
        }
        _ => Ok(()),
    }
}

/// Validates how long a job holds its unique key. Returns `None` if neither `until` nor `hold_for` is set. `fields` has
/// the names of those two fields, for errors.
pub(super) fn until(
    until: i32,
    hold_for: Option<&prost_types::Duration>,
    fields: [&str; 2],
) -> Result<Option<Until>, Violation> {
    let named = match v1::UniqueUntil::try_from(until) {
        Ok(v1::UniqueUntil::Unspecified) => None,
        Ok(v1::UniqueUntil::Finished) => Some(Until::Finished),
        Ok(v1::UniqueUntil::Started) => Some(Until::Started),
        Err(_) => {
            let given = until.to_string();
            let allowed = "1 (finished) or 2 (started)";
            return Err(Violation::new(Reason::EnumInvalid, fields[0], given, allowed));
        }
    };
    if hold_for.is_none() {
        return Ok(named);
    }
    if named.is_some() {
        let (given, allowed) = ("set together with until", "only one of the two");
        return Err(Violation::new(Reason::FieldsExclusive, fields[1], given, allowed));
    }
    let (least, most) = (*UNIQUE_FOR.start(), *UNIQUE_FOR.end());
    let time = field::span(fields[1], hold_for, least, most, most)?;
    Ok(Some(Until::For(time)))
}

pub(super) fn on_conflict(path: &str, number: i32) -> Result<OnConflict, Violation> {
    Ok(match v1::OnConflict::try_from(number) {
        Ok(v1::OnConflict::Unspecified | v1::OnConflict::Reject) => OnConflict::Reject,
        Ok(v1::OnConflict::ReturnExisting) => OnConflict::ReturnExisting,
        Ok(v1::OnConflict::Replace) => OnConflict::Replace,
        Ok(v1::OnConflict::Debounce) => OnConflict::Debounce,
        Ok(v1::OnConflict::Supersede) => OnConflict::Supersede,
        Err(_) => {
            let allowed = "1 (reject) to 5 (supersede)";
            return Err(Violation::new(Reason::EnumInvalid, path, number.to_string(), allowed));
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn omitted_options_get_defaults_and_invalid_ones_are_rejected() {
        let keyed = |change: fn(&mut v1::Unique)| {
            let mut given = v1::Unique {
                key: "k".to_owned(),
                ..Default::default()
            };
            change(&mut given);
            unique(Some(given))
        };
        let plain = keyed(|_| {}).unwrap().unwrap();
        assert_eq!((plain.until, plain.on_conflict), (Until::Finished, OnConflict::Reject));
        let hour = keyed(|unique| unique.hold_for = Some(crate::convert::millis(3_600_000)));
        assert_eq!(hour.unwrap().unwrap().until, Until::For(3_600_000));
        type Change = fn(&mut v1::Unique);
        let wrong: [(Change, Reason, &str); 6] = [
            (|unique| unique.key.clear(), Reason::FieldRequired, "unique.key"),
            (|unique| unique.key = "k".repeat(257), Reason::TooLong, "unique.key"),
            (|unique| unique.until = 3, Reason::EnumInvalid, "unique.until"),
            (
                |unique| unique.on_conflict = 6,
                Reason::EnumInvalid,
                "unique.on_conflict",
            ),
            (
                |unique| unique.hold_for = Some(Default::default()),
                Reason::OutOfRange,
                "unique.hold_for",
            ),
            (
                |unique| (unique.until, unique.hold_for) = (2, Some(crate::convert::millis(1))),
                Reason::FieldsExclusive,
                "unique.hold_for",
            ),
        ];
        for (change, reason, field) in wrong {
            let refused = keyed(change).expect_err(field);
            assert_eq!((refused.reason, refused.field.as_str()), (reason, field));
        }
    }
}
