//! Validates job filters, and converts job origins for filters and responses.

use muster_core::{JobFilter, Origin};
use muster_proto::v1;

use crate::bounds::METADATA_BYTES_MAX;
use crate::convert::groups::{OTHER, group_name};
use crate::errors::Error;
use crate::errors::Reason;
use crate::errors::Violation;
use crate::validate;
use muster_core::{GroupId, Name, OTHER_GROUP};

/// Builds a job filter from the request fields `batch`, `parent` and `origin`.
pub(crate) fn filter(batch: &str, parent: &str, origin: i32) -> Result<JobFilter, Violation> {
    let origin = match v1::JobOrigin::try_from(origin) {
        Ok(v1::JobOrigin::Unspecified) => None,
        Ok(v1::JobOrigin::Api) => Some(Origin::Api),
        Ok(v1::JobOrigin::Redrive) => Some(Origin::Redrive),
        Ok(v1::JobOrigin::Cancel) => Some(Origin::Cancel),
        Ok(v1::JobOrigin::Schedule) => Some(Origin::Schedule),
        Ok(v1::JobOrigin::Parent) => Some(Origin::Parent),
        Ok(v1::JobOrigin::Callback) => Some(Origin::Callback),
        Ok(v1::JobOrigin::Event) => Some(Origin::Event),
        Ok(v1::JobOrigin::Replay) => Some(Origin::Replay),
        Ok(v1::JobOrigin::Alert) => Some(Origin::Alert),
        Err(_) => {
            return Err(Violation::new(
                Reason::EnumInvalid,
                "origin",
                origin.to_string(),
                "1 (api) to 9 (alert)",
            ));
        }
    };
    Ok(JobFilter {
        batch: validate::optional_id("batch", batch)?,
        parent: validate::optional_id("parent", parent)?,
        origin,
        ..JobFilter::default()
    })
}

/// Parses the id of a group of dead jobs, as shown by `muster dead groups`. An empty string yields 0.
pub(crate) fn group_id(field: &str, name: &str) -> Result<GroupId, Violation> {
    match name {
        "" => return Ok(0),
        OTHER => return Ok(OTHER_GROUP),
        _ => {}
    }
    let id = GroupId::from_str_radix(name, 16)
        .ok()
        .filter(|id| group_name(*id) == name.to_ascii_lowercase());
    id.ok_or_else(|| {
        let allowed = "a group id from `muster dead groups`";
        Violation::new(Reason::IdInvalid, field, validate::shown(name), allowed)
    })
}

/// Parses the trailing hexadecimal digits of a job id, by which jobs can be searched, into their value and number of
/// bits. Returns `None` if `digits` is empty.
pub(crate) fn id_suffix(digits: &str) -> Result<Option<(u64, u32)>, Violation> {
    let is_valid = (6..=12).contains(&digits.len()) && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    match u64::from_str_radix(digits, 16) {
        _ if digits.is_empty() => Ok(None),
        Ok(value) if is_valid => Ok(Some((value, 4 * digits.len() as u32))),
        _ => Err(Violation::new(
            Reason::IdInvalid,
            "id_suffix",
            validate::shown(digits),
            "6 to 12 hexadecimal digits",
        )),
    }
}

/// Validates an optional search text.
pub(crate) fn optional_text(field: &str, value: &str) -> Result<Option<Name>, Error> {
    let text = validate::text(field, value, METADATA_BYTES_MAX)?;
    Ok(Some(text).filter(|text| !text.is_empty()))
}

/// Validates an optional name.
pub(crate) fn optional_name(field: &str, value: &str) -> Result<Option<Name>, Error> {
    if value.is_empty() {
        return Ok(None);
    }
    Ok(Some(validate::name(field, value)?))
}
