//! Size and count limits of the public API, as documented in `proto/muster/v1`. The ranges of settings are in
//! `muster_core::ranges`.

use std::time::Duration;

use muster_core::Millis;
pub use muster_core::ranges::SPAN_MAX;

/// Bytes of a media type.
pub const CONTENT_TYPE_BYTES_MAX: usize = 128;
/// Bytes of an idempotency key.
pub const IDEMPOTENCY_KEY_BYTES_MAX: usize = 256;
/// Groups of jobs that no worker accepts, in one answer.
pub const UNROUTABLE_GROUPS_MAX: usize = 1_000;
/// The same, counted before the largest are chosen.
pub const UNROUTABLE_GROUPS_COUNTED: usize = 10_000;
/// Longest delay or time to expiry: 10,000 years, as far as a protobuf duration reaches.
pub const FAR_MAX: Millis = 315_576_000_000_000;
/// Labels of a worker, or that a job requires.
pub const LABELS_MAX: usize = 16;
/// Bytes of a label's key or value.
pub const LABEL_BYTES_MAX: usize = 128;
/// Metadata pairs of a job.
pub const METADATA_PAIRS_MAX: usize = 16;
/// Bytes of a job's metadata, keys and values together.
pub const METADATA_BYTES_MAX: usize = 1_024;
/// Bytes of a limit key.
pub const LIMIT_KEY_BYTES_MAX: usize = 128;
/// Bytes of an ordering key.
pub const ORDERING_KEY_BYTES_MAX: usize = 256;
/// Jobs of each sort that the explanation of a limit names.
pub const EXPLAINED_JOBS_MAX: usize = 100;
/// Jobs that hold a limit, as the explanation of a job names them.
pub const EXPLAINED_HOLDERS_MAX: usize = 20;
/// Jobs of one call or frame.
pub const JOBS_MAX: usize = 10_000;
/// Bytes of the jobs of one call or frame.
pub const JOBS_BYTES_MAX: usize = 16 << 20;
/// Jobs of one page.
pub const PAGE_SIZE_MAX: u32 = 1_000;
/// Jobs of one page when not said.
pub const PAGE_SIZE_DEFAULT: u32 = 100;
/// Bytes of a worker's name.
pub const WORKER_NAME_BYTES_MAX: usize = 128;
/// Kinds of one worker.
pub const WORKER_KINDS_MAX: usize = 1_000;
/// Tenants or queues that one worker names.
pub const WORKER_NAMES_MAX: usize = 1_000;
/// The largest message of a worker whose gRPC library was told nothing, and what it must take at least.
pub const WORKER_MESSAGE_BYTES_DEFAULT: u32 = 4 << 20;
/// See [`WORKER_MESSAGE_BYTES_DEFAULT`].
pub const WORKER_MESSAGE_BYTES_MIN: u32 = 64 << 10;
/// Credits of one frame.
pub const CREDITS_MAX: u32 = 10_000;
/// Shortest silence that loses a session.
pub const SESSION_TTL_MIN: Millis = 1_000;
/// Longest silence that loses a session.
pub const SESSION_TTL_MAX: Millis = 600_000;
/// Silence that loses a session when not said.
pub const SESSION_TTL_DEFAULT: Millis = 10_000;
/// Slots of a worker that asks for jobs by a call of its own.
pub const FETCH_SLOTS_MAX: u32 = 100;
/// Longest wait of such a call.
pub const FETCH_WAIT_MAX: Millis = 60_000;
/// The same when not said.
pub const FETCH_WAIT_DEFAULT: Millis = 20_000;
/// Bytes of a result.
pub const RESULT_BYTES_MAX: usize = 64 << 10;
/// Bytes of what an attempt leaves for the next one: 64 KiB, and what encryption adds.
pub const CHECKPOINT_BYTES_MAX: usize = (64 << 10) + 256;
/// Bytes of the unit in which progress is counted; longer ones are cut.
pub const PROGRESS_UNIT_BYTES_MAX: usize = 32;
/// Bytes of the line that comes with progress; longer ones are cut. Encrypted it takes more than what was written.
pub const PROGRESS_MESSAGE_BYTES_MAX: usize = 512;
/// Bytes of an error's class; longer ones are cut.
pub const ERROR_CLASS_BYTES_MAX: usize = 128;
/// Bytes of an error's message; longer ones are cut.
pub const ERROR_MESSAGE_BYTES_MAX: usize = 4 << 10;
/// The stack trace of an error; longer text is truncated.
pub const ERROR_DETAILS_BYTES_MAX: usize = 16 << 10;
/// Bytes of a line that a handler logs; longer ones are cut. Encrypted it takes more than what was written.
pub const LOG_LINE_BYTES_MAX: usize = 4 << 10;
/// Bytes of a note.
pub const NOTE_BYTES_MAX: usize = 1_024;
/// Period of a rate limit when not said.
pub const RATE_PERIOD_DEFAULT: Millis = 1_000;
/// Frames of one enqueue stream under way.
pub const STREAM_FRAMES_MAX: usize = 64;
/// Bytes of one message, with room above [`JOBS_BYTES_MAX`] for names and framing.
pub const MESSAGE_BYTES_MAX: usize = 20 << 20;
/// Longest wait of `WaitJob`.
pub const WAIT_MAX: Duration = Duration::from_mins(10);

/// Life of a join token.
pub(crate) const TOKEN_TTL_MIN: Millis = 60_000;
pub(crate) const TOKEN_TTL_MAX: Millis = 24 * 3_600_000;
pub(crate) const TOKEN_TTL_DEFAULT: Millis = 15 * 60_000;

/// Bytes of what people call a workflow or batch.
pub(crate) const TITLE_BYTES_MAX: usize = 128;
/// Bytes of an event's id.
pub(crate) const EVENT_ID_BYTES_MAX: usize = 128;
/// Bytes of its key.
pub(crate) const EVENT_KEY_BYTES_MAX: usize = 256;
/// How often the history is searched again for a call before its client is told to repeat it.
pub(crate) const SEARCHES_MAX: u32 = 3;
/// Tenants, queues or lanes that a list reads under one lock of the state.
pub(crate) const ROWS_PER_LOCK: usize = 1_000;
