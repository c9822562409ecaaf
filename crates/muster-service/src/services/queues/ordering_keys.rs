//! Lists and releases ordering keys that are held by a dead job.

use muster_core::Command;
use muster_proto::v1;

use crate::api::Api;
use crate::bounds::{PAGE_SIZE_DEFAULT, PAGE_SIZE_MAX};
use crate::caller::Caller;
use crate::errors::Error;
use crate::{convert, validate};

impl Api {
    pub(crate) async fn list_held_orders(
        &self,
        caller: Caller,
        request: v1::ListHeldOrdersRequest,
    ) -> Result<v1::ListHeldOrdersResponse, Error> {
        let queue = validate::name("queue", &request.queue)?;
        let size = validate::number("page_size", request.page_size, 1, PAGE_SIZE_MAX, PAGE_SIZE_DEFAULT)? as usize;
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_id(&caller.tenant, caller.deadline).await?;
        let mut orders = self
            .look_up(caller.deadline, |core| {
                core.held_orders(tenant, &queue, &request.after, size + 1)
            })
            .await?;
        let more = orders.len() > size;
        orders.truncate(size);
        Ok(v1::ListHeldOrdersResponse {
            orders: orders.iter().map(convert::held_order).collect(),
            more,
        })
    }

    pub(crate) async fn release_order(
        &self,
        caller: Caller,
        request: v1::ReleaseOrderRequest,
    ) -> Result<v1::ReleaseOrderResponse, Error> {
        let queue = validate::name("queue", &request.queue)?;
        let key = validate::ordering_key("ordering_key", &request.ordering_key)?;
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_id(&caller.tenant, caller.deadline).await?;
        // A retry finds no held key, but must succeed like the original request.
        let held = self
            .look_up(caller.deadline, |core| core.is_order_held(tenant, &queue, &key))
            .await?
            || self.raft().read(|core| core.has_applied_request(caller.request));
        if !held {
            return Err(Error::OrderNotHeld { queue, key });
        }
        let tenant = caller.tenant.clone();
        self.propose_admin(Command::ReleaseOrder { tenant, queue, key }, caller)
            .await?;
        Ok(v1::ReleaseOrderResponse {})
    }
}
