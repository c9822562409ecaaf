//! The contents of a tenant's export, derived from `row_kinds!`.

use std::collections::BTreeSet;

use crate::storage::row::ROW_KINDS;

/// A type of record in a tenant's export. Records are written in the order of the variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ExportRecord {
    /// The settings of the tenant.
    Tenant,
    /// A queue.
    Queue,
    /// A job kind.
    Kind,
    /// A cancellation grace period.
    CancelGrace,
    /// A limit rule.
    Limit,
    /// A calendar.
    Calendar,
    /// An event rule.
    EventRule,
    /// An alert rule.
    AlertRule,
    /// A rollout.
    Rollout,
    /// The history quota.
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

/// How an export treats a kind of row that belongs to a tenant.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Export {
    /// The rows are described by these records.
    As(&'static [ExportRecord]),
    /// The rows are omitted, and the export lists this name instead.
    Omitted(&'static str),
}

/// A kind of row.
#[derive(Debug)]
pub(crate) struct RowKind {
    #[cfg(test)]
    pub(crate) name: &'static str,
    /// `None` if the rows belong to the cluster.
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

    /// Returns the JSON key of the record.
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
