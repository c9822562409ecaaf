//! `muster audit verify FILE`: recomputes the hash chain of an exported audit log, as `docs/security/audit.md`
//! specifies it.

use std::path::Path;

use serde::Deserialize;
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::failure::Failure;
use crate::output::{Output, human};

/// The options for verifying an exported audit log.
pub(super) struct Rules {
    /// The number and hash of an audit record that the user saved earlier, and that must be in the exported file.
    pub(super) known: Option<(u64, String)>,
    pub(super) allow_gaps: bool,
    pub(super) skip_old: bool,
}

/// One audit record, as a line of an exported audit log. An unknown field would not be covered by the hash, so it is an
/// error.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Record {
    number: u64,
    at: String,
    caller: String,
    key_id: String,
    #[serde(default)]
    issuer: String,
    #[serde(default)]
    subject: String,
    address: String,
    action: String,
    tenant: String,
    object: String,
    refused: String,
    count: u32,
    request: String,
    request_id: String,
    log_index: u64,
    hash: String,
    #[serde(default)]
    previous_hash: String,
}

impl Record {
    /// Computes the audit record's SHA-256 hash from its fields and the previous record's hash. Returns `None` if `at`
    /// is not a timestamp.
    fn computed_hash(&self) -> Option<String> {
        let fields: [&str; 16] = [
            &self.previous_hash,
            &self.number.to_string(),
            &self.at.parse::<jiff::Timestamp>().ok()?.as_millisecond().to_string(),
            &self.caller,
            &self.key_id,
            &self.issuer,
            &self.subject,
            &self.address,
            &self.action,
            &self.tenant,
            &self.object,
            &self.refused,
            &self.count.to_string(),
            &self.request,
            &self.request_id,
            &self.log_index.to_string(),
        ];
        let mut hash = Sha256::new();
        for field in fields {
            hash.update(format!("{}:{field},", field.len()));
        }
        Some(hex::encode(hash.finalize()))
    }
}

#[derive(Default)]
struct Summary {
    verified: u64,
    skipped: u64,
    gaps: u64,
    /// The sequence number of the first audit record whose hash was verified.
    first: u64,
    /// The sequence number and hash of the last audit record that was read.
    last: (u64, String),
}

pub(super) fn verify(output: Output, path: &Path, rules: &Rules) -> Result<(), Failure> {
    let action = format!("verify {}", path.display());
    let text = muster_text::file::read(path).map_err(|error| Failure::usage(&action, error.to_string()))?;
    let summary = check(&text, rules).map_err(|why| Failure::not_applied(action, why))?;
    let Summary {
        verified,
        skipped,
        gaps,
        first,
        last: (last, hash),
    } = summary;
    let text = format!(
        "{} records from {first} to {last} match their hashes (gaps: {gaps}, older records skipped: {skipped}). Compare the last \
         record with a trusted copy:\n{last}:{hash}",
        human::count(verified)
    );
    let value =
        json!({ "records": verified, "first": first, "last": last, "hash": hash, "gaps": gaps, "skipped": skipped });
    output.text(value, &text);
    Ok(())
}

fn check(text: &str, rules: &Rules) -> Result<Summary, String> {
    let mut summary = Summary::default();
    let mut missing = rules.known.as_ref();
    for (line, text) in (1_u64..).zip(text.lines()).filter(|(_, text)| !text.trim().is_empty()) {
        let record: Record = serde_json::from_str(text)
            .map_err(|error| format!("line {line} is not a record of an export in the format jsonl: {error}"))?;
        let (number, (before, before_hash)) = (record.number, &summary.last);
        let fault = |what: &str| Err(format!("line {line}: record {number} {what}"));
        let is_old = record.previous_hash.is_empty();
        if number <= *before {
            return fault(&format!("comes after record {before}"));
        } else if is_old && summary.verified == 0 {
            if !rules.skip_old {
                return fault(
                    "has the hash of release 0.2, which only the cluster can verify; add --skip-old to check the rest",
                );
            }
            summary.skipped += 1;
        } else if record.computed_hash().as_ref() != Some(&record.hash) {
            return fault("was altered: it does not match its hash");
        } else if *before != 0 && number - 1 == *before && record.previous_hash != *before_hash {
            return fault(&format!("does not continue the chain from record {before}"));
        } else {
            if *before != 0 && number - 1 != *before {
                if !rules.allow_gaps {
                    return fault(&format!(
                        "follows record {before}, so records are missing; for a filtered export, add --allow-gaps"
                    ));
                }
                summary.gaps += 1;
            }
            if summary.verified == 0 {
                summary.first = number;
            }
            summary.verified += 1;
            missing = missing.filter(|(known, hash)| (*known, hash) != (number, &record.hash));
        }
        summary.last = (number, record.hash);
    }
    match missing {
        _ if summary.verified == 0 => Err("the file contains no record that can be verified".to_owned()),
        Some((known, _)) => Err(format!("the file does not contain record {known} with the given hash")),
        None => Ok(summary),
    }
}
