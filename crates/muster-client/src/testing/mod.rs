//! Tools for testing applications that use Muster. `docs/guides/testing.md` is the guide.
//!
//! | Type | Use it to | Needs |
//! |---|---|---|
//! | [`TestContext`] | Call a handler, supply the outcomes of its waits, and inspect its progress, steps and children | Nothing |
//! | [`Recorder`] | Assert on the jobs that your code enqueues, or run them inline | Nothing |
//! | [`TestServer`] | Run jobs on a real cluster, advance its clock and inject faults | The `muster` binary |

mod control;
mod recorded;
mod recorder;
mod server;

pub use control::{Fault, FaultStatus, Status, Wait};
pub use recorded::{RecordedEvent, RecordedJob};
pub(crate) use recorded::{lease, next_fence};
pub use recorder::Recorder;
pub use server::{TestServer, TestServerBuilder, TestServerError};

pub use crate::worker::TestContext;
