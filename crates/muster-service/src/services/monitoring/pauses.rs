//! `ListPauses`: lists who paused a tenant or its queues, kinds and schedules, and when.

use std::cmp::Reverse;

use muster_core::{PauseRow, PauseTarget};
use muster_proto::v1;

use crate::api::Api;
use crate::caller::Caller;
use crate::errors::Error;

const LISTED_MAX: usize = 1_000;

impl Api {
    pub(crate) async fn list_pauses(
        &self,
        caller: Caller,
        _: v1::ListPausesRequest,
    ) -> Result<v1::ListPausesResponse, Error> {
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        let mut rows: Vec<PauseRow> = self.raft().read(|core| core.pauses(tenant).cloned().collect());
        rows.sort_by_key(|row| Reverse(row.at));
        let time = self.time_of_day();
        let pauses = rows.iter().take(LISTED_MAX).map(|row| v1::Pause {
            target: match row.target {
                PauseTarget::Tenant => "tenant",
                PauseTarget::Queue => "queue",
                PauseTarget::Kind => "kind",
                PauseTarget::Schedule => "schedule",
            }
            .to_owned(),
            name: row.name.to_string(),
            by: row.by.to_string(),
            at: time.of(row.at),
        });
        Ok(v1::ListPausesResponse {
            pauses: pauses.collect(),
        })
    }
}
