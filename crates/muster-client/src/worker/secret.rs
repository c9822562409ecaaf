//! Encrypts the results, errors, progress messages and checkpoints that a worker reports.

use bytes::Bytes;
use muster_proto::v1;
use muster_proto::v1::attempt_report::Outcome;

use super::context::Context;
use super::handler::check_size;
use crate::encryption::codec::Codec;

/// Maximum length of a progress message before encryption. The encrypted message must fit into the 512 bytes that the
/// cluster stores.
const PROGRESS_BYTES_MAX: usize = 256;

/// Encrypts the result or error in an attempt's outcome, if the client has a keyring. `job` is the job's ID, and
/// `owner` is its tenant and kind.
pub(super) fn seal(codec: &Codec, owner: (&str, &str), limit_keys: &[String], job: &str, outcome: Outcome) -> Outcome {
    if !codec.encrypts() {
        return outcome;
    }
    let (tenant, kind) = owner;
    let encrypt = |error: Option<v1::JobError>| {
        error.map(|error| v1::JobError {
            message: codec.seal_error(tenant, kind, error.message),
            details: codec.seal_details(tenant, kind, error.details),
            ..error
        })
    };
    match outcome {
        // Encryption makes the result larger, so check its size again.
        Outcome::Succeeded(done) => match check_size(codec.seal_result(tenant, kind, job, done.result)) {
            Ok(result) => Outcome::Succeeded(v1::Succeeded { result, ..done }),
            Err(error) => error.into_outcome(limit_keys),
        },
        Outcome::Failed(failed) => Outcome::Failed(v1::Failed {
            error: encrypt(failed.error),
            ..failed
        }),
        Outcome::Snoozed(snoozed) => Outcome::Snoozed(v1::Snoozed {
            error: encrypt(snoozed.error),
            ..snoozed
        }),
        Outcome::Throttled(throttled) => Outcome::Throttled(v1::Throttled {
            error: encrypt(throttled.error),
            ..throttled
        }),
        // The payload of a continuation is already encrypted.
        other @ (Outcome::Cancelled(_) | Outcome::Preempted(_) | Outcome::Suspended(_) | Outcome::Continued(_)) => {
            other
        }
    }
}

/// Encrypts the checkpoint and the progress message in an update from a running attempt.
pub(super) fn seal_note(codec: &Codec, context: &Context, mut note: v1::JobNote) -> v1::JobNote {
    let (tenant, kind) = (context.tenant(), context.kind());
    note.checkpoint = note
        .checkpoint
        .map(|state| codec.seal_result(tenant, kind, &note.job_id, state));
    if let Some(progress) = &mut note.progress {
        let mut message = std::mem::take(&mut progress.message);
        message.truncate(message.floor_char_boundary(PROGRESS_BYTES_MAX));
        progress.message = codec.seal_error(tenant, kind, message);
    }
    note
}

/// Takes and decrypts the checkpoint that an earlier attempt saved. If it cannot be decrypted, returns an empty
/// checkpoint, so that the job starts from the beginning.
pub(super) fn open_checkpoint(codec: &Codec, job: &mut v1::LeasedJob) -> Bytes {
    let state = std::mem::take(&mut job.checkpoint);
    codec
        .open_result(&job.tenant, &job.kind, state)
        .unwrap_or_else(|error| {
            tracing::warn!(job = job.id, %error, "cannot read the checkpoint; the job starts from the beginning");
            Bytes::new()
        })
}
