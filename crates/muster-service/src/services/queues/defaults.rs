//! Sets the default job options of queues and kinds, and reads the settings of one queue or kind.

use muster_core::{LimitLevel, Name, Reply, SetDefaults};
use muster_proto::v1;

use crate::api::{Api, unexpected};
use crate::caller::Caller;
use crate::convert::options;
use crate::errors::{Error, Violation};
use crate::{convert, validate};

impl Api {
    pub(crate) async fn get_queue(
        &self,
        caller: Caller,
        request: v1::GetQueueRequest,
    ) -> Result<v1::GetQueueResponse, Error> {
        let name = validate::name("queue", &request.queue)?;
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_id(&caller.tenant, caller.deadline).await?;
        let (queue, now) = self.raft().read(|core| (core.queue(tenant, &name), core.meta().now));
        Ok(v1::GetQueueResponse {
            queue: queue.map(|queue| convert::queue(&queue, now)),
        })
    }

    pub(crate) async fn set_queue_defaults(
        &self,
        caller: Caller,
        request: v1::SetQueueDefaultsRequest,
    ) -> Result<v1::SetQueueDefaultsResponse, Error> {
        let name = validate::name("queue", &request.queue)?;
        let defaults = self
            .set_defaults(caller, LimitLevel::Queue, name, request.set, &request.clear)
            .await?;
        Ok(v1::SetQueueDefaultsResponse { defaults })
    }

    pub(crate) async fn get_kind(
        &self,
        caller: Caller,
        request: v1::GetKindRequest,
    ) -> Result<v1::GetKindResponse, Error> {
        let name = validate::name("kind", &request.kind)?;
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_id(&caller.tenant, caller.deadline).await?;
        let kind = self.raft().read(|core| core.kind_named(tenant, &name));
        Ok(v1::GetKindResponse {
            kind: kind.as_ref().map(convert::kind_of),
        })
    }

    pub(crate) async fn set_kind_defaults(
        &self,
        caller: Caller,
        request: v1::SetKindDefaultsRequest,
    ) -> Result<v1::SetKindDefaultsResponse, Error> {
        let name = validate::name("kind", &request.kind)?;
        let defaults = self
            .set_defaults(caller, LimitLevel::Kind, name, request.set, &request.clear)
            .await?;
        Ok(v1::SetKindDefaultsResponse { defaults })
    }

    async fn set_defaults(
        &self,
        caller: Caller,
        level: LimitLevel,
        name: Name,
        set: Option<v1::JobDefaults>,
        clear: &[String],
    ) -> Result<Option<v1::JobDefaults>, Error> {
        let set = validate::defaults(set.unwrap_or_default()).map_err(|fault: Violation| fault.within("set"))?;
        let command = SetDefaults {
            tenant: caller.tenant,
            level,
            name,
            clear: validate::option_names("clear", clear)?,
            set,
        };
        match self
            .propose_once(caller.request, command.into(), caller.deadline)
            .await?
        {
            Reply::DefaultsSet(defaults) => Ok(options::defaults(&defaults)),
            other => Err(unexpected(&other)),
        }
    }
}
