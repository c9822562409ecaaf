//! Payloads and results as plain JSON.
//!
//! Their text is moved as it stands, so that no digit changes, large numbers stay whole, and a large payload is never taken apart.

use std::collections::HashSet;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};
use serde_json::value::RawValue;

use crate::errors::reason::Reason;
use crate::errors::{Error, Violation};
use crate::json_fields::Fields;

/// Bytes that are shown as JSON where they are JSON.
struct Shown {
    message: &'static str,
    bytes: &'static str,
    /// The field that stands for them.
    json: &'static str,
}

const SHOWN: [Shown; 6] = [
    Shown {
        message: "muster.v1.ParentResult",
        bytes: "result",
        json: "result_json",
    },
    Shown {
        message: "muster.v1.Payload",
        bytes: "data",
        json: "json",
    },
    Shown {
        message: "muster.v1.Job",
        bytes: "result",
        json: "result_json",
    },
    Shown {
        message: "muster.v1.LeasedJob",
        bytes: "checkpoint",
        json: "checkpoint_json",
    },
    Shown {
        message: "muster.v1.JobNote",
        bytes: "checkpoint",
        json: "checkpoint_json",
    },
    Shown {
        message: "muster.v1.Succeeded",
        bytes: "result",
        json: "result_json",
    },
];

/// To the bytes, or from them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Way {
    In,
    Out,
}

/// A text whose payloads were moved.
#[derive(Default)]
pub(super) struct Moved {
    pub(super) text: String,
    /// Length of the payloads in it.
    pub(super) payloads: usize,
}

/// Names of the messages that lead to bytes which are shown. Maps have none.
pub(super) fn holders(pool: &DescriptorPool) -> HashSet<String> {
    let mut found: HashSet<String> = SHOWN.iter().map(|shown| shown.message.to_owned()).collect();
    loop {
        let leads = |field: &FieldDescriptor| match field.kind() {
            Kind::Message(kind) => !field.is_map() && found.contains(kind.full_name()),
            _ => false,
        };
        let more = pool
            .all_messages()
            .filter(|kind| kind.fields().any(|field| leads(&field)));
        let more: Vec<String> = more.map(|kind| kind.full_name().to_owned()).collect();
        let before = found.len();
        found.extend(more);
        if found.len() == before {
            return found;
        }
    }
}

/// Writes a message anew, with its payloads moved. What is not as the message has it stays as it is, for the reader to refuse.
pub(super) fn walk(
    holders: &HashSet<String>,
    way: Way,
    kind: &MessageDescriptor,
    text: &RawValue,
) -> Result<Moved, Error> {
    let mut walk = Walk {
        holders,
        way,
        moved: Moved::default(),
    };
    walk.message(kind, text)?;
    Ok(walk.moved)
}

struct Walk<'a> {
    holders: &'a HashSet<String>,
    way: Way,
    moved: Moved,
}

impl Walk<'_> {
    fn push(&mut self, text: &str) {
        self.moved.text.push_str(text);
    }

    fn name(&mut self, name: &str) {
        self.push(&serde_json::Value::from(name).to_string());
        self.push(":");
    }

    fn message(&mut self, kind: &MessageDescriptor, text: &RawValue) -> Result<(), Error> {
        let leads = self.holders.contains(kind.full_name());
        let Some(Fields(fields)) = leads.then(|| serde_json::from_str(text.get()).ok()).flatten() else {
            self.push(text.get());
            return Ok(());
        };
        let shown = SHOWN.iter().find(|shown| shown.message == kind.full_name());
        self.push("{");
        for (number, (name, value)) in fields.iter().enumerate() {
            if number > 0 {
                self.push(",");
            }
            let field = kind
                .get_field_by_json_name(name)
                .or_else(|| kind.get_field_by_name(name));
            if let (Some(shown), Some(field)) = (shown, &field)
                && self.moves(kind, shown, field, value, &fields)?
            {
                continue;
            }
            self.name(name);
            match field {
                Some(field) => self.field(&field, value)?,
                None => self.push(value.get()),
            }
        }
        self.push("}");
        Ok(())
    }

    fn field(&mut self, field: &FieldDescriptor, value: &RawValue) -> Result<(), Error> {
        let Kind::Message(kind) = field.kind() else {
            self.push(value.get());
            return Ok(());
        };
        if !field.is_list() {
            return self.message(&kind, value);
        }
        let items: Option<Vec<&RawValue>> = self
            .holders
            .contains(kind.full_name())
            .then(|| serde_json::from_str(value.get()).ok())
            .flatten();
        let Some(items) = items else {
            self.push(value.get());
            return Ok(());
        };
        self.push("[");
        for (number, item) in items.into_iter().enumerate() {
            if number > 0 {
                self.push(",");
            }
            self.message(&kind, item)?;
        }
        self.push("]");
        Ok(())
    }

    /// Writes a field in its other form, if it is one that has another.
    fn moves(
        &mut self,
        kind: &MessageDescriptor,
        shown: &Shown,
        field: &FieldDescriptor,
        value: &RawValue,
        fields: &[(String, &RawValue)],
    ) -> Result<bool, Error> {
        let given = |wanted: &str| {
            let wanted = kind.get_field_by_name(wanted);
            let named = |name: &str| {
                wanted
                    .as_ref()
                    .is_some_and(|field| [field.name(), field.json_name()].contains(&name))
            };
            fields
                .iter()
                .find(|(name, value)| named(name) && value.get() != "null")
                .map(|(_, value)| *value)
        };
        match self.way {
            Way::In if field.name() == shown.json && value.get() != "null" => {
                if given(shown.bytes).is_some() {
                    let both = format!("given beside {}", shown.bytes);
                    return Err(Violation::new(Reason::FieldsExclusive, shown.json, both, "one of the two").into());
                }
                self.name(shown.bytes);
                let data = BASE64_STANDARD.encode(value.get());
                self.moved.payloads += data.len();
                self.push("\"");
                self.push(&data);
                self.push("\"");
                if kind.get_field_by_name("content_type").is_some() && given("content_type").is_none() {
                    self.push(r#","contentType":"application/json""#);
                }
                Ok(true)
            }
            Way::In if field.name() == shown.bytes && value.get().starts_with('"') => {
                self.moved.payloads += value.get().len();
                Ok(false)
            }
            Way::Out if field.name() == shown.bytes => {
                let other = given("content_type").is_some_and(|kind| !kind.get().contains("json"));
                let text = (!other && given("encoding").is_none()).then(|| json(value)).flatten();
                let (Some(text), Some(json)) = (text, kind.get_field_by_name(shown.json)) else {
                    return Ok(false);
                };
                self.name(json.json_name());
                self.push(&text);
                Ok(true)
            }
            _ => Ok(false),
        }
    }
}

/// The text in bytes that are JSON, on one line.
fn json(bytes: &RawValue) -> Option<String> {
    let data: &str = serde_json::from_str(bytes.get()).ok()?;
    let text = String::from_utf8(BASE64_STANDARD.decode(data).ok()?).ok()?;
    serde_json::from_str::<&RawValue>(&text).ok()?;
    // Between its parts they mean as much as spaces, and inside of a text there are none.
    Some(text.replace(['\n', '\r'], " "))
}
