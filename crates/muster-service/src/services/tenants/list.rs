//! `ListTenants`: lists all tenants or a filtered page of them, with job totals over all tenants.

use std::cmp::Reverse;

use muster_core::{Right, TenantId, TenantView};
use muster_proto::v1::{self, TenantOrder};

use crate::api::Api;
use crate::bounds::{PAGE_SIZE_MAX, ROWS_PER_LOCK};
use crate::caller::Caller;
use crate::errors::Reason;
use crate::errors::{Error, Violation};
use crate::{convert, validate};

/// The maximum length of a tenant name.
const TEXT_MAX: usize = 128;

/// A tenant and the bytes of memory that it uses, which are read only if they determine the order.
type Candidate = (TenantView, u64);

impl Api {
    pub(crate) async fn list_tenants(
        &self,
        caller: Caller,
        request: v1::ListTenantsRequest,
    ) -> Result<v1::ListTenantsResponse, Error> {
        let wanted = TenantQuery::new(&request)?;
        let read = self.begin_read(request.consistency, caller.deadline).await?;
        let (mut tenants, mut sums) = (Vec::<Candidate>::new(), v1::TenantSums::default());
        // The sums need every tenant, and there may be 100,000. Only candidates for the page are retained.
        let mut cursor = Some(TenantId(0));
        while let Some(after) = cursor {
            let mut chunk: Vec<TenantView>;
            (chunk, cursor) = self.raft().read(|core| core.tenants_after(after, ROWS_PER_LOCK));
            chunk.retain(|view| caller.access.may(Right::Read, view.id));
            add_to_sums(&mut sums, &chunk);
            if wanted.order == TenantOrder::Memory {
                let memory: Vec<_> = self
                    .raft()
                    .read(|core| chunk.iter().map(|view| core.memory_of(view.id)).collect());
                tenants.extend(chunk.into_iter().zip(memory));
            } else {
                tenants.extend(chunk.into_iter().map(|view| (view, 0)));
            }
            if tenants.len() / 2 > wanted.size {
                tenants = wanted.with_one_more().page(&tenants).0.into_iter().cloned().collect();
            }
            tokio::task::yield_now().await;
        }
        let (page, more) = wanted.page(&tenants);
        let mut loads = Vec::with_capacity(page.len());
        for chunk in page.chunks(ROWS_PER_LOCK) {
            self.raft()
                .read(|core| loads.extend(chunk.iter().map(|(view, _)| convert::tenant_load(core, view))));
            tokio::task::yield_now().await;
        }
        let now = self.raft().clock();
        Ok(v1::ListTenantsResponse {
            tenants: page
                .into_iter()
                .zip(loads)
                .map(|((view, _), load)| convert::tenant(view, load, now))
                .collect(),
            more,
            sums: Some(sums),
            freshness: read.freshness(),
        })
    }
}

struct TenantQuery<'a> {
    size: usize,
    after: &'a str,
    /// The substring that names must contain, in lower case.
    name_contains: String,
    order: TenantOrder,
}

impl<'a> TenantQuery<'a> {
    fn new(request: &'a v1::ListTenantsRequest) -> Result<Self, Violation> {
        validate::text("after", &request.after, TEXT_MAX)?;
        let name_contains = validate::text("name_contains", &request.name_contains, TEXT_MAX)?;
        let order = TenantOrder::try_from(request.order)
            .map_err(|_| Violation::new(Reason::EnumInvalid, "order", request.order.to_string(), "0 to 3"))?;
        if order != TenantOrder::Unspecified && !request.after.is_empty() {
            let allowed = "no value unless sorting by name, because other sort orders can change between pages";
            return Err(Violation::new(
                Reason::FieldsExclusive,
                "after",
                validate::shown(&request.after),
                allowed,
            ));
        }
        let size = match request.page_size {
            0 => usize::MAX,
            size => validate::number("page_size", size, 1, PAGE_SIZE_MAX, size)? as usize,
        };
        Ok(Self {
            size,
            after: &request.after,
            name_contains: name_contains.to_ascii_lowercase(),
            order,
        })
    }

    /// Returns this query with a page size that is one larger. The extra tenant shows whether more follow the page.
    fn with_one_more(&self) -> Self {
        Self {
            size: self.size + 1,
            name_contains: self.name_contains.clone(),
            ..*self
        }
    }

    /// Returns the first page of matching tenants in the requested order, and whether there are more.
    fn page<'t>(&self, tenants: &'t [Candidate]) -> (Vec<&'t Candidate>, bool) {
        let fits = |name: &str| {
            name > self.after
                && (self.name_contains.is_empty() || name.to_ascii_lowercase().contains(&self.name_contains))
        };
        let mut page: Vec<_> = tenants.iter().filter(|(view, _)| fits(&view.name)).collect();
        let sort_key = |candidate: &&'t Candidate| {
            let (view, memory) = *candidate;
            let rank = match self.order {
                TenantOrder::Unspecified => (0, 0),
                TenantOrder::Memory => (*memory, 0),
                TenantOrder::Busiest => (view.running_slots, view.live.available),
                TenantOrder::Troubled => (
                    view.totals.dead + view.live.available + u64::from(view.suspended.is_some()),
                    0,
                ),
            };
            (Reverse(rank), &*view.name)
        };
        let more = page.len() > self.size;
        if more {
            page.select_nth_unstable_by_key(self.size, sort_key);
            page.truncate(self.size);
        }
        page.sort_unstable_by_key(sort_key);
        (page, more)
    }
}

fn add_to_sums(sums: &mut v1::TenantSums, tenants: &[TenantView]) {
    for view in tenants {
        sums.tenants += 1;
        sums.available += view.live.available;
        sums.running_slots += view.running_slots;
    }
}

#[cfg(test)]
mod tests {
    use muster_core::{LiveCounts, QuotaUse, TenantSettings, Totals};

    use super::*;

    fn tenants() -> [TenantView; 4] {
        [("shop", 2, 0), ("atlas", 0, 9), ("mill", 5, 1), ("Workshop", 0, 0)].map(|(name, running_slots, available)| {
            TenantView {
                backlog_bytes: 0,
                held_orders: 0,
                id: TenantId(1),
                name: name.into(),
                settings: TenantSettings::default(),
                totals: Totals::default(),
                live: LiveCounts {
                    available,
                    ..LiveCounts::default()
                },
                quota_use: QuotaUse::default(),
                concurrency: 0,
                running_slots,
                suspended: None,
            }
        })
    }

    /// Runs a tenant query. Returns the names on the page, followed by `+` if there are more, or the reason of the
    /// error.
    fn list(page_size: u32, after: &str, name_contains: &str, order: i32) -> String {
        let request = v1::ListTenantsRequest {
            page_size,
            after: after.into(),
            name_contains: name_contains.into(),
            order,
            consistency: 0,
        };
        let tenants: Vec<Candidate> = tenants().into_iter().zip([1, 3, 2, 4]).collect();
        match TenantQuery::new(&request).map(|wanted| wanted.page(&tenants)) {
            Ok((page, more)) => page
                .iter()
                .map(|(view, _)| &*view.name)
                .chain(more.then_some("+"))
                .collect::<Vec<_>>()
                .join(" "),
            Err(violation) => Error::from(violation).reason().as_str().to_owned(),
        }
    }

    #[test]
    fn page_size_zero_lists_all_tenants() {
        assert_eq!(list(0, "", "", 0), "Workshop atlas mill shop");
    }

    #[test]
    fn paging_applies_after_filter_and_sort() {
        assert_eq!(list(2, "", "", 0), "Workshop atlas +");
        assert_eq!(list(2, "atlas", "", 0), "mill shop");
        assert_eq!(list(2, "", "SHOP", 0), "Workshop shop");
        assert_eq!(list(3, "", "", TenantOrder::Busiest.into()), "mill shop atlas +");
        assert_eq!(list(1, "", "", TenantOrder::Troubled.into()), "atlas +");
        assert_eq!(list(3, "", "", TenantOrder::Memory.into()), "Workshop atlas mill +");
        let mut all = v1::TenantSums::default();
        add_to_sums(&mut all, &tenants());
        assert_eq!((all.tenants, all.running_slots, all.available), (4, 7, 10));
    }

    #[test]
    fn invalid_paging_is_rejected() {
        assert_eq!(list(1_001, "", "", 0), "OUT_OF_RANGE");
        assert_eq!(list(1, "", "", 4), "ENUM_INVALID");
        assert_eq!(list(1, "atlas", "", TenantOrder::Busiest.into()), "FIELDS_EXCLUSIVE");
    }
}
