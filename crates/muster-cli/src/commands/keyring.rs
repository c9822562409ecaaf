//! `muster keyring …`: keys for secret payloads, in files on this machine.

use std::path::PathBuf;

use clap::Subcommand;
use muster_client::Keyring;
use serde_json::json;

use crate::failure::Failure;
use crate::output::Output;

/// What to do with a keyring.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Make a file with a first key
    Create {
        /// The file; there must be none yet
        file: PathBuf,
    },
    /// Add a key to a file, which encrypts from now on; the older ones stay for reading
    Rotate {
        /// The file
        file: PathBuf,
    },
}

pub(super) fn run(output: Output, verb: Verb) -> Result<(), Failure> {
    let (action, made, file) = match verb {
        Verb::Create { file } => ("create", Keyring::create(&file), file),
        Verb::Rotate { file } => ("rotate", Keyring::rotate(&file), file),
    };
    let file = file.display();
    let key = made.map_err(|error| Failure::new(format!("{action} keyring {file}"), error))?;
    let text = format!("{file}: key {key} encrypts. Give the file to your workers first, then to your producers");
    output.text(json!({ "file": file.to_string(), "current": key }), &text);
    Ok(())
}
