//! Handles JSON values that arrive as protobuf messages.

use prost_types::value::Kind;
use serde_json::{Number, Value};

/// The limit up to which a double represents every integer exactly.
const WHOLE_MAX: f64 = 9_007_199_254_740_992.0;

/// Converts a protobuf value to JSON. Protobuf stores all numbers as doubles, so whole numbers are converted to
/// integers.
pub(super) fn json(value: prost_types::Value) -> Value {
    match value.kind {
        None | Some(Kind::NullValue(_)) => Value::Null,
        Some(Kind::BoolValue(value)) => value.into(),
        Some(Kind::StringValue(text)) => text.into(),
        Some(Kind::NumberValue(number)) if number.fract() == 0.0 && number.abs() <= WHOLE_MAX => (number as i64).into(),
        // NaN and the infinities have no JSON form and become null.
        Some(Kind::NumberValue(number)) => Number::from_f64(number).map_or(Value::Null, Value::Number),
        Some(Kind::ListValue(list)) => list.values.into_iter().map(json).collect(),
        Some(Kind::StructValue(fields)) => fields
            .fields
            .into_iter()
            .map(|(name, value)| (name, json(value)))
            .collect(),
    }
}
