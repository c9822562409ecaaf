//! Splits a JSON object or array without parsing its values.

use std::fmt;

use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

/// The keys and unparsed values of a JSON object in their original order, including duplicates.
pub type Fields<'a> = Vec<(String, &'a RawValue)>;

/// Returns the first `limit` fields of an object, or `None` if the value is not an object.
pub fn fields_up_to(object: &RawValue, limit: usize) -> Option<Fields<'_>> {
    let mut parts = Parts::up_to(limit);
    let read = serde_json::Deserializer::from_str(object.get()).deserialize_map(&mut parts);
    // The parser reports an error if the visitor stops early.
    (read.is_ok() || parts.fields.len() == limit).then_some(parts.fields)
}

/// Returns the first `limit` items of an array, or `None` if the value is not an array.
pub fn items_up_to(array: &RawValue, limit: usize) -> Option<Vec<&RawValue>> {
    let mut parts = Parts::up_to(limit);
    let read = serde_json::Deserializer::from_str(array.get()).deserialize_seq(&mut parts);
    (read.is_ok() || parts.items.len() == limit).then_some(parts.items)
}

struct Parts<'a> {
    limit: usize,
    fields: Fields<'a>,
    items: Vec<&'a RawValue>,
}

impl Parts<'_> {
    fn up_to(limit: usize) -> Self {
        Self {
            limit,
            fields: Vec::new(),
            items: Vec::new(),
        }
    }
}

impl<'de> Visitor<'de> for &mut Parts<'de> {
    type Value = ();

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while self.fields.len() < self.limit
            && let Some(field) = map.next_entry()?
        {
            self.fields.push(field);
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while self.items.len() < self.limit
            && let Some(item) = items.next_element()?
        {
            self.items.push(item);
        }
        Ok(())
    }
}
