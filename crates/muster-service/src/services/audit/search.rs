//! Searches audit records.

use std::sync::Arc;

use muster_core::{AuditRecord, Name, TenantId, Timestamp};
use muster_store::StateStore;

use crate::caller::key::id_text;

/// The number of audit records per read from the store, and the maximum number that a search examines for one page.
const CHUNK: usize = 500;
const BUDGET: usize = 10_000;

/// The tenants whose audit records a search returns.
pub(super) enum TenantFilter {
    /// The audit records of all tenants.
    All,
    /// The audit records of every tenant that has had this name.
    Name(Name),
    /// The audit records of the tenant with this id.
    Id(TenantId),
}

/// The criteria of a search of the audit log. An empty field matches every record.
pub(super) struct Search {
    pub(super) of: TenantFilter,
    pub(super) caller: Name,
    pub(super) action: Name,
    pub(super) object: Name,
    /// The start of the time range to search, in the state machine's time; `before` is its end. 0 leaves that end
    /// unbounded.
    pub(super) from: Timestamp,
    pub(super) before: Timestamp,
    pub(super) oldest_first: bool,
    /// The sequence number of the last audit record of the previous page, or 0 for the first page.
    pub(super) after: u64,
    pub(super) limit: usize,
}

impl Search {
    /// Searches the audit records numbered `first` to `last`. Returns the matches and the cursor for the next page,
    /// which is 0 if there is none.
    pub(super) fn run(
        &self,
        store: &StateStore,
        first: u64,
        last: u64,
    ) -> muster_store::Result<(Vec<Arc<AuditRecord>>, u64)> {
        let mut range = first..last + 1;
        if self.from != 0 {
            range.start = first_record_since(store, self.from, first, last)?;
        }
        if self.before != 0 {
            range.end = first_record_since(store, self.before, first, last)?;
        }
        match self.after {
            0 => {}
            after if self.oldest_first => range.start = range.start.max(after.saturating_add(1)),
            after => range.end = range.end.min(after),
        }
        let (mut found, mut examined) = (Vec::new(), 0);
        while !range.is_empty() {
            let records = store.audit(range.clone(), !self.oldest_first, CHUNK)?;
            for record in &records {
                if self.oldest_first {
                    range.start = record.number + 1;
                } else {
                    range.end = record.number;
                }
                examined += 1;
                if self.fits(record) {
                    found.push(Arc::clone(record));
                }
                if (found.len() >= self.limit || examined >= BUDGET) && !range.is_empty() {
                    return Ok((found, record.number));
                }
            }
            // The remaining records have been removed since the search started.
            if records.is_empty() {
                break;
            }
        }
        Ok((found, 0))
    }

    fn fits(&self, record: &AuditRecord) -> bool {
        let call = &record.call;
        let is = |wanted: &str, found: &str| wanted.is_empty() || wanted == found;
        let is_of = match &self.of {
            TenantFilter::All => true,
            TenantFilter::Name(name) => call.tenant == *name,
            TenantFilter::Id(tenant) => record.tenant == *tenant,
        };
        is_of
            && is(&self.action, &call.action)
            && (is(&self.caller, &call.caller)
                || call
                    .account
                    .as_ref()
                    .is_some_and(|(_, subject)| *subject == self.caller)
                || (call.key != 0 && *self.caller == *id_text(call.key)))
            && (is(&self.object, &call.object) || call.object.split(' ').any(|object| *object == *self.object))
    }
}

/// Returns the sequence number of the first audit record at or after the time `at`.
fn first_record_since(store: &StateStore, at: Timestamp, first: u64, last: u64) -> muster_store::Result<u64> {
    let (mut low, mut high) = (first, last + 1);
    while low < high {
        let middle = low + (high - low) / 2;
        let record = store.audit(middle..middle + 1, false, 1)?.pop();
        // A record that has been removed in the meantime counts as older.
        if record.is_some_and(|record| record.at >= at) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    Ok(low)
}
