//! The public identifiers of dead-job groups.

use muster_core::{GroupId, OTHER_GROUP};

/// The name of [`OTHER_GROUP`].
pub(crate) const OTHER: &str = "other";

/// A group as people write it; 0 is none.
pub(crate) fn group_name(id: GroupId) -> String {
    match id {
        0 => String::new(),
        OTHER_GROUP => OTHER.to_owned(),
        id => format!("{id:016x}"),
    }
}
