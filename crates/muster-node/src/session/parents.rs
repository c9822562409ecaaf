//! Reads the results of a workflow job's parents from the history, if the cluster had no room for them in memory.

use muster_core::{Assignment, JobError, JobState, PARENT_RESULTS_MAX, ParentEnd};

use crate::consensus::Consensus;

/// Adds omitted results to a job until the next one exceeds the limit per attempt or `room`, which it reduces.
/// Returns false if `room` was too small.
pub(crate) async fn add_omitted_results(consensus: &dyn Consensus, job: &mut Assignment, room: &mut usize) -> bool {
    let mut total: usize = job.parents.iter().map(ParentEnd::bytes).sum();
    for parent in job.parents.iter_mut().filter(|parent| parent.left_out) {
        let Some(row) = consensus.finished_job(parent.job).await else {
            continue;
        };
        let error = row.error.clone().filter(|_| row.state != JobState::Succeeded);
        let complete = ParentEnd {
            result: row.result.clone(),
            error: error.map(JobError::without_details),
            left_out: false,
            ..parent.clone()
        };
        total += complete.bytes();
        if total > PARENT_RESULTS_MAX || complete.bytes() > *room {
            return total > PARENT_RESULTS_MAX;
        }
        *room -= complete.bytes();
        *parent = complete;
    }
    true
}
