//! Tests that the values and defaults in `docs/reference/configuration.md` match the code.

use std::fmt::Write;

use crate::ServerConfig;

const PAGE: &str = include_str!("../../../docs/reference/configuration.md");

/// The minimal configuration to which the tested keys are added.
const REQUIRED: &str = r#"
cluster = "c"
[[node]]
id = 1
api = "127.0.0.1:7001"
peer = "127.0.0.1:7101"
data = "data"
"#;

/// One configuration key as documented in a table of `docs/reference/configuration.md`.
#[derive(Debug)]
struct Row {
    /// The TOML table header, such as `[raft]` or `[[server.http_worker]]`.
    table: &'static str,
    key: &'static str,
    /// The default, if the page gives it as a single value.
    default: Option<&'static str>,
    /// All quoted values in the row, including the default.
    values: Vec<&'static str>,
}

fn rows() -> Vec<Row> {
    let mut table = "";
    let mut rows = Vec::new();
    for line in PAGE.lines() {
        if line.starts_with('#') {
            table = line.split('`').nth(1).unwrap_or_default();
        }
        let cells: Vec<_> = line.split(" | ").collect();
        let [key, default, meaning] = cells[..] else { continue };
        let Some(key) = key.strip_prefix("| `").and_then(|key| key.strip_suffix('`')) else {
            continue;
        };
        let code = |cell: &'static str| cell.split('`').skip(1).step_by(2);
        rows.push(Row {
            table,
            key,
            default: default.strip_prefix('`').and_then(|rest| rest.strip_suffix('`')),
            values: code(default)
                .chain(code(meaning))
                .filter(|value| value.starts_with('"'))
                .collect(),
        });
    }
    rows
}

/// Returns the TOML for the required keys of a configuration table. For `[backup]`, these are the keys that enable
/// validation of the others.
fn context(table: &str) -> &'static str {
    match table {
        "[[server.http_worker]]" => {
            "name = \"hook\"\nkinds = [\"call\"]\nurl = \"https://example.com/\"\nsecret = \"s\"\n"
        }
        "[[server.webhook]]" => "name = \"ops\"\nurl = \"https://example.com/\"\nsecret = \"s\"\n",
        "[tracing]" => "endpoint = \"http://localhost:4318\"\n",
        "[identity.provider]" => "issuer = \"https://login.example.com\"\naudience = \"muster\"\nroles = []\n",
        "[backup]" => "url = \"/backups\"\nunsigned = true\n",
        _ => "",
    }
}

#[test]
fn documented_defaults_match_actual_defaults() {
    let (mut explicit, mut implicit) = (REQUIRED.to_owned(), REQUIRED.to_owned());
    let mut table = "";
    let mut count = 0;
    for row in rows() {
        let context = context(row.table);
        let Some(default) = row.default.filter(|_| !context.contains(row.key)) else {
            continue;
        };
        if row.table != table {
            table = row.table;
            for text in [&mut explicit, &mut implicit] {
                let _ = write!(text, "\n{table}\n{context}");
            }
        }
        let _ = writeln!(explicit, "{} = {default}", row.key);
        count += 1;
    }
    assert!(count > 30, "only {count} defaults were found");
    let read = |text: &str| match ServerConfig::parse(text) {
        Ok(config) => format!("{config:#?}"),
        Err(error) => panic!("{error}\n{text}"),
    };
    assert_eq!(read(&explicit), read(&implicit));
}

#[test]
fn every_documented_value_is_accepted() {
    for row in rows().iter().filter(|row| row.table.starts_with('[')) {
        for value in &row.values {
            let (table, key) = (row.table, row.key);
            let text = format!("{REQUIRED}\n{table}\n{}{key} = {value}\n", context(table));
            let read = ServerConfig::parse(&text);
            assert!(read.is_ok(), "{table} {key} = {value}: {}", read.unwrap_err());
        }
    }
}
