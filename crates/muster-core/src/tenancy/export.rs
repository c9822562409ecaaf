//! Defines what an export of a tenant's data contains, based on the kinds of stored row declared in `row_kinds!`.

use std::collections::BTreeSet;

use crate::storage::row::ROW_KINDS;

/// A type of record in an export of a tenant's data. Records are written in the order of the variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ExportRecord {
    /// The settings of the tenant.
    Tenant,
    /// A queue.
    Queue,
    /// A job kind.
    Kind,
    /// The time that running jobs of a queue or kind have to stop after a cancellation.
    CancelGrace,
    /// A limit rule.
    Limit,
    /// A calendar: a named set of days on which schedules do not run.
    Calendar,
    /// An event rule.
    EventRule,
    /// An alert rule.
    AlertRule,
    /// A rollout of a new worker build.
    Rollout,
    /// The tenant's quota on the total size of its finished jobs.
    HistoryQuota,
    /// A workflow.
    Workflow,
    /// A batch.
    Batch,
    /// A schedule.
    Schedule,
    /// A live or finished job.
    Job,
}

/// How an export of a tenant's data treats one kind of stored row.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Export {
    /// The data in these rows is exported as records of these types.
    As(&'static [ExportRecord]),
    /// The rows are not exported, and the export lists this name among its omissions.
    Omitted(&'static str),
}

/// Describes one kind of stored row, for exports of a tenant's data and for tests.
#[derive(Debug)]
pub(crate) struct RowKind {
    #[cfg(test)]
    pub(crate) charge: crate::memory::Charge,
    #[cfg(test)]
    pub(crate) name: &'static str,
    /// How an export of a tenant's data treats rows of this kind; `None` if they belong to the cluster.
    pub(crate) export: Option<Export>,
}

impl ExportRecord {
    /// Returns the types of record that an export contains.
    pub fn exported() -> BTreeSet<Self> {
        let records = ROW_KINDS.iter().flat_map(|kind| match kind.export {
            Some(Export::As(records)) => records,
            _ => &[],
        });
        records.copied().collect()
    }

    /// Returns the names of the kinds of tenant data that an export omits.
    pub fn omitted() -> BTreeSet<&'static str> {
        let names = ROW_KINDS.iter().filter_map(|kind| match kind.export {
            Some(Export::Omitted(name)) => Some(name),
            _ => None,
        });
        names.collect()
    }

    /// Returns the JSON key that identifies this type of record in an export.
    pub fn name(self) -> &'static str {
        match self {
            Self::Tenant => "tenant",
            Self::Queue => "queue",
            Self::Kind => "kind",
            Self::CancelGrace => "cancel_grace",
            Self::Limit => "limit",
            Self::Calendar => "calendar",
            Self::EventRule => "event_rule",
            Self::AlertRule => "alert_rule",
            Self::Rollout => "rollout",
            Self::HistoryQuota => "history_quota",
            Self::Workflow => "workflow",
            Self::Batch => "batch",
            Self::Schedule => "schedule",
            Self::Job => "job",
        }
    }
}
