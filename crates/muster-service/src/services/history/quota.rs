//! Sets and reads the quotas on the size of a tenant's finished jobs. The leader enforces them in
//! `leader::history_quotas`.

use muster_core::SettingsCommand;
use muster_proto::v1;

use crate::api::Api;
use crate::caller::Caller;
use crate::errors::Error;
use crate::validate;

impl Api {
    pub(crate) async fn set_history_quota(
        &self,
        caller: Caller,
        request: v1::SetHistoryQuotaRequest,
    ) -> Result<v1::SetHistoryQuotaResponse, Error> {
        let tenant = validate::name("name", &request.name)?;
        self.propose_admin(
            SettingsCommand::SetHistoryQuota {
                tenant,
                bytes_max: request.bytes_max,
            }
            .into(),
            caller,
        )
        .await?;
        Ok(v1::SetHistoryQuotaResponse {})
    }

    pub(crate) async fn get_history_quota(
        &self,
        caller: Caller,
        _: v1::GetHistoryQuotaRequest,
    ) -> Result<v1::GetHistoryQuotaResponse, Error> {
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        let bytes_max = self
            .raft()
            .read(|core| core.history_quota(tenant).map_or(0, |quota| quota.bytes_max));
        Ok(v1::GetHistoryQuotaResponse { bytes_max })
    }
}
