//! Writes a test history from many tasks concurrently.
//!
//! Each task serialises its own record and appends it under a short lock. A channel and writer thread would be no
//! faster, and could lose records in flight when the process exits.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use muster_core::Name;

use crate::*;

/// Appends the records of a test run to a history file. Clones share the file.
#[derive(Clone)]
pub struct Recorder {
    shared: Arc<Shared>,
}

struct Shared {
    started_at: Instant,
    processes: AtomicU32,
    output: Mutex<Output>,
}

struct Output {
    file: BufWriter<File>,
    records: u64,
    /// The first write error. Nothing is written after it.
    failed: Option<io::Error>,
}

impl Recorder {
    /// Creates the file, writes the header and starts the recording clock at 0.
    pub fn create(path: &Path, header: &Header) -> io::Result<Self> {
        let started_at = Instant::now();
        let mut file = BufWriter::with_capacity(1 << 20, File::create(path)?);
        serde_json::to_writer(&mut file, header)?;
        file.write_all(b"\n")?;
        let output = Output {
            file,
            records: 0,
            failed: None,
        };
        Ok(Self {
            shared: Arc::new(Shared {
                started_at,
                processes: AtomicU32::new(0),
                output: Mutex::new(output),
            }),
        })
    }

    /// Returns the microseconds since the recording started.
    pub fn now(&self) -> Micros {
        u64::try_from(self.shared.started_at.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    /// Appends a record. An error is saved and later returned by [`Recorder::finish`].
    pub fn record(&self, record: &Record) {
        let text = serde_json::to_vec(record).map(|mut text| {
            text.push(b'\n');
            text
        });
        let mut output = self.shared.output.lock().unwrap_or_else(PoisonError::into_inner);
        if output.failed.is_some() {
            return;
        }
        match text
            .map_err(io::Error::from)
            .and_then(|text| output.file.write_all(&text))
        {
            Ok(()) => output.records += 1,
            Err(fault) => output.failed = Some(fault),
        }
    }

    /// Returns a handle that records the calls of a new test client.
    pub fn process(&self) -> Process {
        Process {
            recorder: self.clone(),
            number: self.shared.processes.fetch_add(1, Ordering::Relaxed),
            calls: 0,
        }
    }

    /// Returns a handle that records the activity of the worker with this name.
    pub fn worker(&self, name: impl Into<Name>) -> WorkerLog {
        WorkerLog {
            recorder: self.clone(),
            name: name.into(),
        }
    }

    /// Marks the start of a fault, and returns the handle that records its end.
    pub fn fault(&self, kind: FaultKind, target: impl Into<String>) -> FaultLog {
        FaultLog {
            start: self.now(),
            recorder: self.clone(),
            kind,
            target: target.into(),
        }
    }

    /// Flushes the buffer, and returns the number of records written or the first error.
    pub fn finish(&self) -> io::Result<u64> {
        let mut output = self.shared.output.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(fault) = output.failed.take() {
            return Err(fault);
        }
        output.file.flush()?;
        Ok(output.records)
    }
}

/// Records the calls of one test client, which makes one call at a time.
pub struct Process {
    recorder: Recorder,
    number: u32,
    calls: u32,
}

impl Process {
    /// Records the start of a call. The caller must send the request afterwards.
    pub fn invoke(&mut self, operation: Operation) -> CallLog {
        self.calls += 1;
        let call = CallLog {
            recorder: self.recorder.clone(),
            process: self.number,
            call: self.calls,
        };
        self.recorder.record(&Record::Invoke(Invoke {
            at: self.recorder.now(),
            process: call.process,
            call: call.call,
            operation,
        }));
        call
    }
}

/// Records the outcome of a test client's call in flight. If it is dropped without being completed, the outcome counts
/// as unknown.
pub struct CallLog {
    recorder: Recorder,
    process: u32,
    call: u32,
}

impl CallLog {
    /// Records that the call succeeded. See [`Complete::index`] for `index`.
    pub fn ok(self, answer: Answer, index: Option<u64>) {
        self.complete(Outcome::Ok(answer), index);
    }

    /// Records that the call failed without any effect.
    pub fn fail(self, why: impl Into<String>) {
        self.complete(Outcome::Fail(why.into()), None);
    }

    /// Records that the call's outcome is unknown.
    pub fn info(self, why: impl Into<String>) {
        self.complete(Outcome::Info(why.into()), None);
    }

    /// Records a job change that this call, which is a watch, delivered.
    pub fn watched(&self, job: Id, state: JobState, index: u64) {
        self.recorder.record(&Record::Watched(Watched {
            at: self.recorder.now(),
            process: self.process,
            call: self.call,
            job,
            state,
            index,
        }));
    }

    fn complete(self, outcome: Outcome, index: Option<u64>) {
        self.recorder.record(&Record::Complete(Complete {
            at: self.recorder.now(),
            process: self.process,
            call: self.call,
            outcome,
            index,
        }));
    }
}

/// Records an injected fault when it ends. If it is dropped without being ended, the fault does not appear in the test
/// history.
pub struct FaultLog {
    recorder: Recorder,
    kind: FaultKind,
    target: String,
    start: Micros,
}

impl FaultLog {
    /// Records that the fault has ended. See [`Fault::took_effect`] for `took_effect`.
    pub fn over(self, took_effect: bool) {
        self.recorder.record(&Record::Fault(Fault {
            kind: self.kind,
            target: self.target,
            start: self.start,
            end: self.recorder.now(),
            took_effect,
        }));
    }
}

/// Records the activity of one worker.
#[derive(Clone)]
pub struct WorkerLog {
    recorder: Recorder,
    name: Name,
}

impl WorkerLog {
    /// Records that a handler has started.
    pub fn started(&self, job: Id, fence: u64, attempt: u32) {
        self.recorder.record(&Record::Started(Started {
            at: self.recorder.now(),
            worker: self.name.clone(),
            job,
            fence,
            attempt,
        }));
    }

    /// Records that a handler has finished. Call this before sending the report, and again before each retry.
    pub fn ended(&self, job: Id, fence: u64, how: How) {
        self.recorder.record(&Record::Ended(Ended {
            at: self.recorder.now(),
            worker: self.name.clone(),
            job,
            fence,
            how,
        }));
    }

    /// Records whether the cluster accepted the worker's report of an attempt's outcome.
    pub fn answered(&self, job: Id, fence: u64, accepted: bool) {
        self.recorder.record(&Record::Answered(Answered {
            at: self.recorder.now(),
            worker: self.name.clone(),
            job,
            fence,
            accepted,
        }));
    }

    /// Records that the handler wrote to the test resource that checks fencing tokens, and whether the write was
    /// accepted.
    pub fn wrote(&self, job: Id, fence: u64, accepted: bool) {
        self.recorder.record(&Record::Wrote(Wrote {
            at: self.recorder.now(),
            job,
            fence,
            accepted,
        }));
    }
}
