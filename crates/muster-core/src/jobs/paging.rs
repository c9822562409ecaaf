//! Accounting for payloads that the node has moved to mapped files.
//!
//! The core reads all payloads in the same way, and counts paged bytes only to report memory usage. Paging differs
//! between nodes and is not replicated.

use std::sync::Arc;

use bytes::Bytes;

use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::jobs::job::JobSpec;
use crate::jobs::live::{Job, Persistence};

impl JobSpec {
    /// Returns a copy of this job specification that uses `payload`, which must contain the same bytes at a different
    /// memory location.
    #[must_use]
    pub fn with_payload_at(&self, payload: Bytes) -> Self {
        let mut moved = self.clone();
        moved.payload.data = payload;
        moved
    }
}

impl Job {
    /// Returns the size of the job's paged payload, unless the next checkpoint already has to read it.
    pub(crate) fn unread_payload(&self) -> u64 {
        if self.kept == Persistence::Paged && !self.dirty {
            self.spec.payload.data.len() as u64
        } else {
            0
        }
    }
}

impl Core {
    /// Returns the total size of the unfinished jobs in bytes, excluding payloads that have been moved to mapped files.
    pub fn in_memory(&self) -> u64 {
        self.job_bytes - self.paged
    }

    /// Returns the total size in bytes of the payloads that have been moved from memory to mapped files.
    pub fn paged(&self) -> u64 {
        self.paged
    }

    /// Moves a waiting job's payload to a mapped file, by replacing its specification `spec` with `moved`, which
    /// differs only in the location of the payload. The caller builds `moved` in advance to keep this call fast.
    ///
    /// Returns false if the job has changed since `spec` was read, or if it has no row on disk to fall back on.
    pub fn page(&mut self, spec: &Arc<JobSpec>, moved: Arc<JobSpec>) -> bool {
        let Some(number) = self.resident_number(spec.id) else {
            return false;
        };
        let job = &mut self.jobs[number];
        if job.kept != Persistence::Row || job.run.is_some() || !Arc::ptr_eq(&job.spec, spec) {
            return false;
        }
        self.paged += moved.payload.data.len() as u64;
        job.kept = Persistence::Paged;
        job.spec = moved;
        true
    }

    /// Records which payloads are stored in mapped files. Called after a restore.
    pub fn note_paged(&mut self, is_paged: impl Fn(&Bytes) -> bool) {
        let paged = self.jobs.iter().filter(|(_, job)| is_paged(&job.spec.payload.data));
        let paged: Vec<JobRef> = paged.map(|(number, _)| number).collect();
        for number in paged {
            let job = &mut self.jobs[number];
            job.kept = Persistence::Paged;
            self.paged += job.spec.payload.data.len() as u64;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::collections::refs::Position;
    use crate::jobs::job::Priority;
    use crate::protocol::command::Command;
    use crate::protocol::ids::JobId;
    use crate::storage::row::Row;
    use crate::testing::{Harness, job};

    fn with_payload(id: u128) -> JobSpec {
        let mut spec = job(id);
        spec.payload.data = Bytes::from(vec![7; 1_000]);
        spec
    }

    #[test]
    fn paged_payload_is_not_counted_as_memory() {
        let mut bed = Harness::new();
        bed.enqueue(with_payload(1));
        let spec = Arc::clone(&bed.core.jobs[JobRef::FIRST].spec);
        let elsewhere = || Arc::new(spec.with_payload_at(Bytes::from(vec![7; 1_000])));
        assert!(!bed.core.page(&spec, elsewhere()), "no row of it was taken");
        let rows = bed.core.take_changes().put;
        assert!(rows.iter().any(|row| matches!(row, Row::Job(_))));
        let moved = elsewhere();
        assert_ne!(moved.payload.data.as_ptr(), spec.payload.data.as_ptr());
        assert!(bed.core.page(&spec, moved.clone()));
        assert!(!bed.core.page(&spec, elsewhere()), "it moved already");
        assert_eq!(
            bed.core.jobs[JobRef::FIRST].spec.payload.data.as_ptr(),
            moved.payload.data.as_ptr(),
            "nothing of it stays in memory"
        );
        assert_eq!((bed.core.in_memory(), bed.core.paged()), (0, 1_000));
        bed.core.check_invariants().unwrap();
        bed.one(Command::Cancel {
            tenant: "default".into(),
            job: JobId(1),
        });
        assert_eq!((bed.core.in_memory(), bed.core.loaded_memory()), (0, 1_000));
        bed.core.check_invariants().unwrap();
    }

    #[test]
    fn note_paged_updates_accounting_after_restore() {
        let mut bed = Harness::new();
        bed.enqueue(with_payload(1));
        bed.enqueue(with_payload(2));
        let mut core = Core::restore(bed.core.rows()).unwrap();
        let first = core.jobs[JobRef::FIRST].spec.payload.data.as_ptr();
        core.note_paged(|bytes| bytes.as_ptr() == first);
        assert_eq!(core.in_memory(), 1_000);
        core.check_invariants().unwrap();
    }

    #[test]
    fn paging_fails_if_job_changed_or_is_running() {
        let mut bed = Harness::new();
        bed.enqueue(with_payload(1));
        let spec = Arc::clone(&bed.core.jobs[JobRef::FIRST].spec);
        bed.core.take_changes();
        bed.one(Command::SetPriority {
            tenant: "default".into(),
            jobs: vec![JobId(1)],
            priority: Priority::Critical,
        });
        let moved = Arc::new(spec.with_payload_at(Bytes::from(vec![7; 1_000])));
        assert!(!bed.core.page(&spec, moved));
        assert_eq!(bed.row(1).spec.priority, Priority::Critical);
        bed.open(1, 1);
        bed.core.take_changes();
        let spec = Arc::clone(&bed.core.jobs[JobRef::FIRST].spec);
        let moved = Arc::new(spec.with_payload_at(Bytes::from(vec![7; 1_000])));
        assert!(!bed.core.page(&spec, moved), "it runs");
    }
}
