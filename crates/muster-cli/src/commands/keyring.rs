//! `muster keyring …`: manages local files of payload encryption keys.

use std::path::PathBuf;

use clap::Subcommand;
use muster_client::Keyring;
use serde_json::json;

use crate::failure::Failure;
use crate::output::Output;

/// Subcommands for a keyring.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Create a keyring file with one key
    Create {
        /// The file to create; it must not exist
        file: PathBuf,
    },
    /// Add a new encryption key; older keys remain for decryption
    Rotate {
        /// The keyring file
        file: PathBuf,
        /// Also replace the digest key (use this if it has leaked). Retries of calls made before the rotation then fail as conflicts
        #[arg(long)]
        digest: bool,
    },
}

pub(super) fn run(output: Output, verb: Verb) -> Result<(), Failure> {
    let (action, result, file) = match verb {
        Verb::Create { file } => ("create", Keyring::create(&file), file),
        Verb::Rotate { file, digest: false } => ("rotate", Keyring::rotate(&file), file),
        Verb::Rotate { file, digest: true } => ("rotate", Keyring::rotate_with_digest(&file), file),
    };
    let file = file.display();
    let key = result.map_err(|error| Failure::new(format!("{action} keyring {file}"), error))?;
    let text = format!(
        "{file}: key {key} is now the current key. Deploy the file to your workers first, then to your producers"
    );
    output.text(json!({ "file": file.to_string(), "current": key }), &text);
    Ok(())
}
