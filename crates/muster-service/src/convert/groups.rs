//! The public identifiers of dead-job groups.

use muster_core::{GroupId, OTHER_GROUP};

/// The name of [`OTHER_GROUP`].
pub(crate) const OTHER: &str = "other";

/// Returns the public name of a group, or an empty string for the id 0, which means no group.
pub(crate) fn group_name(id: GroupId) -> String {
    match id {
        0 => String::new(),
        OTHER_GROUP => OTHER.to_owned(),
        id => format!("{id:016x}"),
    }
}
