//! Decodes the names that consecutive jobs usually share, without an allocation per job.

use std::cell::RefCell;
use std::fmt;

use serde::Deserializer;
use serde::de::{Error, Visitor};

use crate::protocol::ids::Name;

const CAPACITY: usize = 8;

thread_local! {
    /// The most recently decoded names, newest first, so that equal names can share one allocation. The cache has no
    /// other effect.
    static RECENT: RefCell<[Name; CAPACITY]> = RefCell::default();
}

/// Deserialises a name, reusing a recent allocation if possible. For use with `#[serde(deserialize_with)]`.
pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Name, D::Error> {
    deserializer.deserialize_str(RecentName)
}

struct RecentName;

impl Visitor<'_> for RecentName {
    type Value = Name;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a string")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Name, E> {
        Ok(RECENT.with_borrow_mut(|recent| {
            if let Some(name) = recent.iter().find(|name| ***name == *text) {
                return name.clone();
            }
            recent.rotate_right(1);
            recent[0] = text.into();
            recent[0].clone()
        }))
    }
}

#[cfg(test)]
mod tests {
    use serde::de::value::{Error, StrDeserializer};

    use super::*;

    fn decode(text: &str) -> Name {
        deserialize(StrDeserializer::<Error>::new(text)).unwrap()
    }

    #[test]
    fn repeated_name_is_shared_until_it_is_evicted() {
        let first = decode("mail");
        assert_eq!(&*decode("resize"), "resize");
        assert!(Name::ptr_eq(&first, &decode("mail")));
        for number in 0..CAPACITY {
            assert_eq!(*decode(&number.to_string()), number.to_string());
        }
        let again = decode("mail");
        assert!(again == first && !Name::ptr_eq(&first, &again));
    }
}
