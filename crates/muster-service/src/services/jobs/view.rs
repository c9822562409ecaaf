//! Builds the view of a job that a caller may see.

use muster_core::JobRow;
use muster_proto::v1;

use crate::api::Api;
use crate::caller::access::Access;
use crate::convert::attempts::logged;
use crate::convert::{self, TimeOfDay};

impl Api {
    /// Converts a job to protobuf, including its running attempt, and omits the data that the caller may not see.
    pub(crate) fn job_view(&self, row: &JobRow, access: &Access) -> v1::Job {
        let mut job = if access.sees_payloads() {
            self.notes().record_job_read(access, row);
            v1::Job {
                checkpoint: self.raft().read(|core| core.checkpoint_of(row.spec.id)),
                ..convert::job(row)
            }
        } else {
            convert::job_withheld(row)
        };
        self.add_running(row, &mut job);
        job
    }

    /// If the job is running, adds its current attempt, lease expiry and stuck flag to the protobuf `job`.
    pub(crate) fn add_running(&self, row: &JobRow, job: &mut v1::Job) {
        let Some(lease) = &row.lease else { return };
        let (id, now) = (row.spec.id, self.raft().clock());
        let until = self.raft().read(|core| core.lease_ends(id));
        job.lease_until = TimeOfDay(row.clock_offset).of(until);
        job.suspected_stuck = self.raft().read(|core| core.is_stuck(id, now));
        let holder = self.raft().read(|core| core.session_holder(lease.session));
        let build = holder
            .as_ref()
            .and_then(|holder| holder.build.as_deref())
            .unwrap_or_default()
            .to_owned();
        let (worker, node_id) = holder.map_or_else(Default::default, |holder| (holder.worker.to_string(), holder.node));
        job.attempt_history.push(v1::Attempt {
            number: row.attempts,
            fence: lease.id.fence(),
            worker,
            node_id,
            started_at: job.started_at,
            ended_at: None,
            end: v1::AttemptEnd::Unspecified.into(),
            error: None,
            log: logged(row, lease.id),
            build,
            suspended: false,
        });
    }
}
