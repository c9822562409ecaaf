//! Size and count limits of the public API, as documented in `proto/muster/v1`. The ranges of settings are in
//! `muster_core::ranges`.

use std::time::Duration;

use muster_core::Millis;
pub use muster_core::ranges::SPAN_MAX;

/// Maximum length of a payload's media type, in bytes.
pub const CONTENT_TYPE_BYTES_MAX: usize = 128;
/// Maximum length of an idempotency key, in bytes.
pub const IDEMPOTENCY_KEY_BYTES_MAX: usize = 256;
/// Maximum number of groups of unroutable jobs, which no connected worker accepts, in one response.
pub const UNROUTABLE_GROUPS_MAX: usize = 1_000;
/// Maximum number of groups of unroutable jobs, which no connected worker accepts, that are counted before the largest
/// are selected for the response.
pub const UNROUTABLE_GROUPS_COUNTED: usize = 10_000;
/// Maximum delay or time to expiry of a job: 10,000 years, the range of a protobuf duration.
pub const DURATION_MAX: Millis = 315_576_000_000_000;
/// Maximum number of labels that a worker has or a job requires.
pub const LABELS_MAX: usize = 16;
/// Maximum length of a label's key or value, in bytes.
pub const LABEL_BYTES_MAX: usize = 128;
/// Maximum number of metadata pairs per job.
pub const METADATA_PAIRS_MAX: usize = 16;
/// Maximum total size of a job's metadata keys and values, in bytes.
pub const METADATA_BYTES_MAX: usize = 1_024;
/// Maximum length of a limit key, in bytes.
pub const LIMIT_KEY_BYTES_MAX: usize = 128;
/// Maximum length of an ordering key, in bytes.
pub const ORDERING_KEY_BYTES_MAX: usize = 256;
/// Maximum number of running jobs, and of waiting jobs, that `ExplainLimit` lists for one limit.
pub const EXPLAINED_JOBS_MAX: usize = 100;
/// Maximum number of running jobs that `ExplainJob` lists as occupying a concurrency limit that blocks the job.
pub const EXPLAINED_HOLDERS_MAX: usize = 20;
/// Maximum number of jobs in one call, or in one message of an enqueue stream.
pub const JOBS_MAX: usize = 10_000;
/// Maximum total size of the payloads in one call, or in one message of an enqueue stream, in bytes.
pub const JOBS_BYTES_MAX: usize = 16 << 20;
/// Maximum number of items per page.
pub const PAGE_SIZE_MAX: u32 = 1_000;
/// Default number of items per page.
pub const PAGE_SIZE_DEFAULT: u32 = 100;
/// Maximum length of a worker's name, in bytes.
pub const WORKER_NAME_BYTES_MAX: usize = 128;
/// Maximum number of kinds that one worker accepts.
pub const WORKER_KINDS_MAX: usize = 1_000;
/// Maximum number of abandoned attempts that a worker reports, and of running or abandoned attempts that a response
/// lists for one worker or job.
pub(crate) const WORKER_ATTEMPTS_MAX: usize = 100;
/// Maximum number of tenants or queues that one worker lists.
pub const WORKER_NAMES_MAX: usize = 1_000;
/// Default size limit for messages to a worker, which is the default receive limit of gRPC libraries.
pub const WORKER_MESSAGE_BYTES_DEFAULT: u32 = 4 << 20;
/// Minimum message size that a worker must accept. See [`WORKER_MESSAGE_BYTES_DEFAULT`].
pub const WORKER_MESSAGE_BYTES_MIN: u32 = 64 << 10;
/// Maximum number of free slots (credits) that a worker announces in one message.
pub const CREDITS_MAX: u32 = 10_000;
/// Minimum TTL of a worker session, the period of silence after which the session is considered lost.
pub const SESSION_TTL_MIN: Millis = 1_000;
/// Maximum TTL of a worker session, the period of silence after which the session is considered lost.
pub const SESSION_TTL_MAX: Millis = 600_000;
/// The maximum number of leases that a worker lists when it resumes.
pub(crate) const RESUMED_LEASES_MAX: usize = 100_000;
/// Default TTL of a worker session, the period of silence after which the session is considered lost.
pub const SESSION_TTL_DEFAULT: Millis = 10_000;
/// Maximum number of slots (concurrent jobs) of a worker that polls with `FetchJobs` instead of using a stream.
pub const FETCH_SLOTS_MAX: u32 = 100;
/// Maximum time that `OpenSteps` waits for a step to complete.
pub const STEPS_WAIT_MAX: Millis = 60_000;
/// Maximum size of a worker's description of a handler's work outside steps, in bytes. Longer text is truncated.
pub const BUSY_BYTES_MAX: usize = 256;
/// The label that the cluster gives to workers that report the signals that a handler has read, and requires of the
/// workers for the jobs that a signal starts.
pub const SIGNALS_LABEL: &str = "muster.reports-signals";
/// Maximum time that a fetch call waits for jobs.
pub const FETCH_WAIT_MAX: Millis = 60_000;
/// Default time that a fetch call waits for jobs.
pub const FETCH_WAIT_DEFAULT: Millis = 20_000;
/// Maximum size of a job's result, in bytes.
pub const RESULT_BYTES_MAX: usize = muster_core::ranges::RESULT_BYTES_MAX;
/// Maximum size of a job checkpoint: 64 KiB plus encryption overhead.
pub const CHECKPOINT_BYTES_MAX: usize = (64 << 10) + 256;
/// Maximum length of the name of the unit in which a job reports its progress, in bytes. Longer text is truncated.
pub const PROGRESS_UNIT_BYTES_MAX: usize = 32;
/// Maximum length of a progress message in bytes, including any encryption overhead. Longer text is truncated.
pub const PROGRESS_MESSAGE_BYTES_MAX: usize = 512;
/// Maximum length of the class (type name) of a failed attempt's error, in bytes. Longer text is truncated.
pub const ERROR_CLASS_BYTES_MAX: usize = 128;
/// Maximum length of an error's message, in bytes. Longer text is truncated.
pub const ERROR_MESSAGE_BYTES_MAX: usize = 4 << 10;
/// Maximum length of an error's stack trace, in bytes. Longer text is truncated.
pub const ERROR_DETAILS_BYTES_MAX: usize = 16 << 10;
/// Maximum length of a handler's log line in bytes, including any encryption overhead. Longer text is truncated.
pub const LOG_LINE_BYTES_MAX: usize = 4 << 10;
/// Maximum length of an operator's note, such as the reason for a pause, in bytes.
pub const NOTE_BYTES_MAX: usize = 1_024;
/// Default period of a rate limit.
pub const RATE_PERIOD_DEFAULT: Millis = 1_000;
/// Maximum number of unanswered request messages on one enqueue stream.
pub const STREAM_FRAMES_MAX: usize = 64;
/// Maximum size of a message of the public API, in bytes. It exceeds `JOBS_BYTES_MAX` to allow for names and framing.
pub const MESSAGE_BYTES_MAX: usize = 20 << 20;
/// Maximum time that `WaitJob` waits.
pub const WAIT_MAX: Duration = Duration::from_mins(10);
/// Maximum time between two messages of a watch or a backup. Proxies close silent streams despite HTTP/2 pings.
pub(crate) const STREAM_SILENCE_MAX: Duration = Duration::from_secs(15);

/// Minimum, maximum and default lifetime of a join token.
pub(crate) const TOKEN_TTL_MIN: Millis = 60_000;
pub(crate) const TOKEN_TTL_MAX: Millis = 24 * 3_600_000;
pub(crate) const TOKEN_TTL_DEFAULT: Millis = 15 * 60_000;

/// Maximum length of the display name of a workflow or batch, in bytes.
pub(crate) const TITLE_BYTES_MAX: usize = 128;
/// Maximum length of an event's id, in bytes.
pub(crate) const EVENT_ID_BYTES_MAX: usize = 128;
/// Maximum length of an event's key, in bytes.
pub(crate) const EVENT_KEY_BYTES_MAX: usize = 256;
/// Maximum length of a signal's id, in bytes.
pub(crate) const SIGNAL_ID_BYTES_MAX: usize = 256;
/// Maximum number of times that one call searches the history of finished jobs and finds the search outdated, after
/// which the client is asked to retry.
pub(crate) const SEARCHES_MAX: u32 = 3;
/// Maximum number of tenants, queues or lanes (groups of a tenant's jobs with the same routing and limits) that a list
/// call reads per acquisition of the state lock.
pub(crate) const ROWS_PER_LOCK: usize = 1_000;
