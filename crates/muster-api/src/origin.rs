//! Where jobs come from, in answers and in filters.

use muster_core::{JobFilter, Origin};
use muster_proto::v1;

use crate::errors::Violation;
use crate::reason::Reason;
use crate::validate;

/// Its number in the proto.
pub(crate) fn shown(origin: Origin) -> i32 {
    match origin {
        Origin::Api => v1::JobOrigin::Api,
        Origin::Redrive => v1::JobOrigin::Redrive,
        Origin::Cancel => v1::JobOrigin::Cancel,
        Origin::Schedule => v1::JobOrigin::Schedule,
        Origin::Parent => v1::JobOrigin::Parent,
        Origin::Callback => v1::JobOrigin::Callback,
        Origin::Event => v1::JobOrigin::Event,
    }
    .into()
}

/// A filter of the fields that have these names.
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
        Err(_) => {
            return Err(Violation::new(
                Reason::EnumInvalid,
                "origin",
                origin.to_string(),
                "1 (api) to 7 (event)",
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
