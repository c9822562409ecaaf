//! The name and schema of an outbox table.

use std::str::FromStr;

use crate::Error;

/// Maximum length of an outbox table's name. It leaves space for the suffixes of related objects within PostgreSQL's
/// limit of 63 bytes.
const NAME_BYTES_MAX: usize = 50;

/// The name of an outbox table, optionally qualified by a schema.
#[derive(Clone, Debug)]
pub struct Table {
    schema: Option<String>,
    name: String,
}

impl FromStr for Table {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (schema, name) = text
            .split_once('.')
            .map_or((None, text), |(schema, name)| (Some(schema), name));
        let is_valid = |part: &str| {
            part.len() <= NAME_BYTES_MAX
                && part.starts_with(|first: char| !first.is_ascii_digit())
                && part
                    .bytes()
                    .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'))
        };
        if !is_valid(name) || !schema.is_none_or(is_valid) {
            return Err(format!(
                "expected NAME or SCHEMA.NAME, each of 1 to {NAME_BYTES_MAX} lowercase letters, digits and underscores and not \
                 starting with a digit"
            ));
        }
        Ok(Self {
            schema: schema.map(str::to_owned),
            name: name.to_owned(),
        })
    }
}

impl Table {
    /// Returns the SQL that creates the outbox. Rows that do not specify a tenant belong to `tenant`.
    pub fn schema(&self, tenant: &str) -> Result<String, Error> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
        if !(1..=128).contains(&tenant.len()) || !tenant.bytes().all(is_allowed) {
            return Err(Error::Invalid(format!(
                "the tenant must be 1 to 128 letters, digits, '.', '_' or '-', got {tenant:?}"
            )));
        }
        Ok(self.sql(include_str!("schema.sql")).replace("{tenant}", tenant))
    }

    /// Replaces placeholders such as `{table}` in an SQL template with the quoted names of this outbox's database
    /// objects.
    pub(crate) fn sql(&self, template: &str) -> String {
        let qualified = |suffix: &str| match &self.schema {
            Some(schema) => format!("\"{schema}\".\"{}{suffix}\"", self.name),
            None => format!("\"{}{suffix}\"", self.name),
        };
        template
            .replace("{table}", &qualified(""))
            .replace("{claims}", &qualified("_claims"))
            .replace("{relayed}", &qualified("_relayed"))
            .replace("{notify}", &qualified("_notify"))
            .replace("{name}", &self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_would_need_escaping_are_rejected() {
        for name in [
            "",
            ".",
            "a.",
            ".a",
            "a.b.c",
            "1a",
            "Jobs",
            "a b",
            "a\"",
            &"a".repeat(51),
        ] {
            assert!(name.parse::<Table>().is_err(), "{name}");
        }
        let table: Table = "app.order".parse().unwrap();
        assert_eq!(table.sql("{table} {claims}"), r#""app"."order" "app"."order_claims""#);
        assert!(table.schema("o'brien").is_err());
    }
}
