//! The public identifiers of dead-job groups, which collect the dead jobs of one kind that failed with the same error.

use muster_core::{GroupId, OTHER_GROUP};

/// The public name of [`OTHER_GROUP`], which collects dead jobs once a tenant has reached its daily limit of groups.
pub(crate) const OTHER: &str = "other";

/// Returns the public name of a group of dead jobs with the same error, or an empty string for the id 0, which means no
/// group.
pub(crate) fn group_name(id: GroupId) -> String {
    match id {
        0 => String::new(),
        OTHER_GROUP => OTHER.to_owned(),
        id => format!("{id:016x}"),
    }
}
