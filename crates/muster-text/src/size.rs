//! Parses sizes with units, such as `64MiB`. In configuration types, use
//! `#[serde(deserialize_with = "muster_text::size::deserialize")]`.

use serde::Deserializer;

use crate::ParseVisitor;

const UNITS: [(&str, u64); 5] = [
    ("TiB", 1 << 40),
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
    ("B", 1),
];

const EXPECTED_FORMAT: &str = "a quoted size such as 512KiB, 64MiB or 2GiB";

/// Parses an integer followed by a unit, and returns the size in bytes.
pub fn parse(text: &str) -> Result<u64, String> {
    let read = || {
        let (number, unit) = UNITS
            .iter()
            .find_map(|(suffix, unit)| Some((text.trim().strip_suffix(suffix)?, unit)))?;
        number.trim().parse::<u64>().ok()?.checked_mul(*unit)
    };
    read().ok_or_else(|| {
        format!(
            "{text:?} is not a size; expected a whole number followed by B, KiB, MiB, GiB or TiB, such as 512KiB, \
             64MiB or 2GiB"
        )
    })
}

/// Deserializes a size from a string in a configuration file.
pub fn deserialize<'de, D: Deserializer<'de>, T: TryFrom<u64>>(deserializer: D) -> Result<T, D::Error> {
    deserializer.deserialize_str(ParseVisitor {
        parse: |text| {
            let bytes = parse(text)?;
            T::try_from(bytes).map_err(|_| format!("{text:?} exceeds the address space of this machine"))
        },
        form: EXPECTED_FORMAT,
    })
}

/// Deserializes a size into `Some`, for optional configuration keys.
pub fn deserialize_some<'de, D: Deserializer<'de>, T: TryFrom<u64>>(deserializer: D) -> Result<Option<T>, D::Error> {
    deserialize(deserializer).map(Some)
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn sizes_require_integer_and_binary_unit() {
        let check = |text, expected| assert_eq!(parse(text), Ok(expected), "{text:?}");
        check("64MiB", 64 << 20);
        check("1 GiB", 1 << 30);
        check("2TiB", 2 << 40);
        check("512B", 512);
        check("3KiB", 3 << 10);
        check("0B", 0);
        for wrong in ["", "64", "256MB", "64M", "-1MiB", "1.5MiB", "99999999999GiB", "MiB"] {
            let error = parse(wrong).unwrap_err();
            assert!(error.contains("such as 512KiB, 64MiB"), "{error}");
        }
    }
}
