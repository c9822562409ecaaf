//! Tracks the rows that have changed since the last checkpoint. It stores dirty flags instead of copies, so a job that
//! is created and finished between checkpoints costs nothing.

use std::collections::BTreeSet;

use crate::collections::refs::{JobRef, KindRef, OrderRef, SessionRef, TenantRef};
use crate::core::Core;
use crate::jobs::live::Persistence;
use crate::protocol::ids::{JobId, LogIndex, Name, SessionId};
use crate::storage::row::{Changes, Row, RowKey};
use crate::tenants::limit::LimitSelector;

/// Tracks which entries of a slab have changed or been removed since the last checkpoint. By the time the changes are
/// taken, a marked entry may have been removed or its position reused.
#[derive(Debug)]
pub(crate) struct DirtySlots<P, I> {
    list: Vec<(P, I)>,
    /// The number of entries that have changed since the last checkpoint and still exist.
    pub(crate) count: usize,
    /// The ids of removed entries whose stored rows the next checkpoint must delete.
    pub(crate) deleted: BTreeSet<I>,
}

impl<P, I> Default for DirtySlots<P, I> {
    fn default() -> Self {
        Self {
            list: Vec::new(),
            count: 0,
            deleted: BTreeSet::new(),
        }
    }
}

impl<P: Copy, I: Copy + Ord> DirtySlots<P, I> {
    pub(crate) fn mark(&mut self, number: P, id: I, dirty: &mut bool) {
        if !std::mem::replace(dirty, true) {
            self.list.push((number, id));
            self.count += 1;
        }
    }

    /// Returns the dirty marks, oldest first. Some may refer to removed entries.
    pub(crate) fn marks(&self) -> &[(P, I)] {
        &self.list
    }

    /// Records that an entry was removed, and schedules the deletion of its row if one was written.
    pub(crate) fn mark_removed(&mut self, id: I, dirty: bool, written: bool) {
        if dirty {
            self.count -= 1;
        }
        if written {
            self.deleted.insert(id);
        }
    }

    /// Drops the dirty marks of entries that no longer exist, once they outnumber the valid marks.
    pub(crate) fn compact(&mut self, exists: impl Fn(P, I) -> bool) {
        if self.list.len() > 2 * self.count + 4096 {
            self.list.retain(|(number, id)| exists(*number, *id));
        }
    }

    fn len(&self) -> usize {
        self.count + self.deleted.len()
    }

    fn take(&mut self) -> Vec<(P, I)> {
        self.count = 0;
        std::mem::take(&mut self.list)
    }

    /// Removes and returns the last `max` dirty marks, some of which may refer to removed entries. The caller must
    /// update `count`, because only it can tell which marks are valid.
    fn take_last(&mut self, max: usize) -> Vec<(P, I)> {
        self.list.split_off(self.list.len().saturating_sub(max))
    }
}

/// Tracks by key which rows have changed since the last checkpoint, for rows that are rarely created or deleted.
#[derive(Debug)]
pub(crate) struct DirtyKeys<K> {
    changed: BTreeSet<K>,
    /// The keys of the rows that a checkpoint has taken for writing and that have not been deleted since.
    written: BTreeSet<K>,
}

impl<K> Default for DirtyKeys<K> {
    fn default() -> Self {
        Self {
            changed: BTreeSet::new(),
            written: BTreeSet::new(),
        }
    }
}

impl<K: Ord + Clone> DirtyKeys<K> {
    /// Marks a row as changed. `exists` is false if the row was removed.
    pub(crate) fn mark(&mut self, key: K, exists: bool) {
        if exists || self.written.contains(&key) {
            self.changed.insert(key);
        } else {
            // The row was created and removed since the changes were last taken, so there is nothing to write.
            self.changed.remove(&key);
        }
    }

    /// Records that a row was restored from disk.
    pub(crate) fn restored(&mut self, key: K) {
        self.written.insert(key);
    }

    fn len(&self) -> usize {
        self.changed.len()
    }

    /// Returns the keys that have changed since the last call, each with its row, or with `None` if the row must be
    /// deleted.
    fn take<R>(&mut self, row: impl Fn(&K) -> Option<R>) -> Vec<(K, Option<R>)> {
        let changed = std::mem::take(&mut self.changed).into_iter();
        let rows = changed.map(|key| {
            let row = row(&key);
            if row.is_some() {
                self.written.insert(key.clone());
            } else {
                self.written.remove(&key);
            }
            (key, row)
        });
        rows.collect()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Dirty {
    pub(crate) meta: bool,
    /// The payload bytes that the state machine has copied from events and schedules into jobs since the last
    /// checkpoint.
    pub(crate) copied: u64,
    /// See [`Core::loaded_memory`].
    pub(crate) loaded: u64,
    pub(crate) jobs: DirtySlots<JobRef, JobId>,
    pub(crate) sessions: DirtySlots<SessionRef, SessionId>,
    pub(crate) tenants: Vec<TenantRef>,
    /// The job kinds whose mean run time has changed since the last checkpoint, as table positions of the tenant and
    /// the kind.
    pub(crate) costs: Vec<(TenantRef, KindRef)>,
    /// The queues whose settings have changed since the last checkpoint, by the tenant's table position and the queue's
    /// name.
    pub(crate) queues: DirtyKeys<(TenantRef, Name)>,
    pub(crate) limits: DirtyKeys<LimitSelector>,
    /// The ordering keys that a dead job has started or stopped blocking since the last checkpoint, by the tenant's
    /// table position, queue and key.
    pub(crate) orders: DirtyKeys<(TenantRef, Name, Name)>,
    pub(crate) ended_deleted: Vec<LogIndex>,
}

/// Generates the functions that count and take changes from a single list of the [`Core`] fields that track their own
/// dirty rows.
macro_rules! parts_with_rows {
    ($($($field:ident).+,)+) => {
        impl Core {
            fn changes_of_parts(&self) -> usize {
                [$(self.$($field).+.changes_len()),+].iter().sum()
            }

            fn take_from_parts(&mut self, changes: &mut Changes) {
                $(self.$($field).+.take_changes(changes);)+
            }
        }
    };
}

parts_with_rows! {
    cluster,
    identity.keys,
    requests.rows,
    history,
    notes,
    graces,
    defaults,
    unique.timed,
    dead.groups,
    dead.redrives,
    schedules,
    audit,
    long.leases,
    workflows.rows,
    workflows.parents,
    charts,
    batches.rows,
    waits.kept,
    event_rules.rows,
    stats,
    alerts,
    rollouts.rows,
    debug,
    settings,
    pauses,
    patterns,
    history_quotas,
    steps.rows,
    steps.orphans.rows,
    sqs.queues,
    sqs.sweeps,
}

impl Core {
    pub(crate) fn mark_job(&mut self, number: JobRef) {
        let job = &mut self.jobs[number];
        job.changed_index = self.entry.index;
        self.dirty.loaded += job.unread_payload();
        self.dirty.jobs.mark(number, job.spec.id, &mut job.dirty);
        self.recharge(number);
    }

    pub(crate) fn mark_tenant(&mut self, number: TenantRef) {
        if let Some(tenant) = self.tenants.get_mut(number)
            && !std::mem::replace(&mut tenant.dirty, true)
        {
            self.dirty.tenants.push(number);
        }
    }

    pub(crate) fn mark_session(&mut self, number: SessionRef) {
        let session = &mut self.sessions[number];
        self.dirty
            .sessions
            .mark(number, session.row.spec.session, &mut session.dirty);
    }

    /// Marks an ordering key for the next checkpoint after a dead job has started or stopped blocking it.
    pub(crate) fn mark_order(&mut self, number: OrderRef) {
        let order = &self.orders[number];
        let queue = &self.queues[order.queue];
        let key = (queue.tenant, queue.name.clone(), order.key.clone());
        self.dirty.orders.mark(key, order.held.is_some());
    }

    /// Keeps the lists of changed jobs, sessions and limiters proportional to the number that are still dirty. Called
    /// once per log entry.
    pub(crate) fn compact_marks(&mut self) {
        let jobs = &self.jobs;
        self.dirty
            .jobs
            .compact(|number, id| jobs.get(number).is_some_and(|job| job.spec.id == id && job.dirty));
        let sessions = &self.sessions;
        self.dirty.sessions.compact(|number, id| {
            sessions
                .get(number)
                .is_some_and(|session| session.row.spec.session == id && session.dirty)
        });
        self.dispatch.compact_marks();
    }

    /// Returns the number of rows that the next checkpoint must write or delete, as `take_changes` would return them.
    /// This is cheap.
    pub fn changes_len(&self) -> usize {
        let dirty = &self.dirty;
        usize::from(dirty.meta)
            + dirty.jobs.len()
            + dirty.sessions.len()
            + dirty.tenants.len()
            + dirty.costs.len()
            + dirty.queues.len()
            + dirty.limits.len()
            + dirty.orders.len()
            + dirty.ended_deleted.len()
            + self.dispatch.changes_len()
            + self.ended.fresh()
            + self.changes_of_parts()
            + self.cold.changes_len()
    }

    /// Takes the rows of about `max` changed jobs, finished jobs or tenants ahead of `take_changes`. Returns `None`
    /// once there are no more than `max` of each.
    ///
    /// This lets the caller release the state between calls instead of locking it while all rows are copied. A row that
    /// changes again is taken again, and the writes and deletions from `take_changes` override earlier rows. Together,
    /// they represent the state at the time of the `take_changes` call. The technique is that of pre-copy migration
    /// (Clark et al., *Live Migration of Virtual Machines*, NSDI 2005).
    pub fn take_some(&mut self, max: usize) -> Option<Vec<Row>> {
        if self.dirty.jobs.count > max {
            return Some(self.take_some_jobs(max));
        }
        if self.ended.fresh_jobs() > max {
            return Some(self.ended.take_fresh(max).into_iter().map(Row::Ended).collect());
        }
        if self.stats.dirty_len() > max {
            return Some(self.stats.take_some(max));
        }
        let tenants = self.dirty.tenants.len();
        (tenants > max).then(|| self.take_tenants(max))
    }

    fn take_some_jobs(&mut self, max: usize) -> Vec<Row> {
        let mut rows = Vec::with_capacity(max);
        for (number, id) in self.dirty.jobs.take_last(max) {
            if self.job_marked(number, id) {
                self.dirty.jobs.count -= 1;
                rows.push(self.take_job(number));
            }
        }
        rows
    }

    /// Takes the rows of the `max` tenants that most recently became dirty, for a checkpoint to write.
    fn take_tenants(&mut self, max: usize) -> Vec<Row> {
        let marked = &mut self.dirty.tenants;
        let numbers = marked.split_off(marked.len().saturating_sub(max));
        let rows = numbers.into_iter().map(|number| {
            let tenant = &mut self.tenants[number];
            tenant.dirty = false;
            Row::Tenant(tenant.row())
        });
        rows.collect()
    }

    /// Takes the rows that have changed since the last call, as of the last applied log index, for a checkpoint to
    /// write.
    pub fn take_changes(&mut self) -> Changes {
        let mut changes = Changes::default();
        (self.dirty.copied, self.dirty.loaded) = (0, 0);
        if std::mem::take(&mut self.dirty.meta) {
            changes.put.push(Row::Meta(self.meta.clone()));
        }
        self.take_jobs(&mut changes);
        self.take_sessions(&mut changes);
        changes.put.extend(self.take_tenants(usize::MAX));
        for (number, kind) in std::mem::take(&mut self.dirty.costs) {
            let tenant = &mut self.tenants[number];
            tenant.kinds[kind].dirty = false;
            let row = tenant.kinds.cost_row(tenant.row.id, kind);
            let key = || RowKey::KindCost(tenant.row.id, tenant.kinds[kind].name.clone());
            put_or_delete(&mut changes, row.map(Row::KindCost), key);
        }
        self.take_queues_limits_and_orders(&mut changes);
        self.take_dispatch_rows(&mut changes);
        changes
            .put
            .extend(self.ended.take_fresh(usize::MAX).into_iter().map(Row::Ended));
        changes.delete.extend(
            std::mem::take(&mut self.dirty.ended_deleted)
                .into_iter()
                .map(RowKey::Ended),
        );
        self.take_from_parts(&mut changes);
        changes.cold = self.take_cold_changes();
        changes
    }

    fn take_jobs(&mut self, changes: &mut Changes) {
        for (number, id) in self.dirty.jobs.take() {
            if self.job_marked(number, id) {
                changes.put.push(self.take_job(number));
            }
        }
        changes.delete_jobs = std::mem::take(&mut self.dirty.jobs.deleted);
    }

    /// Returns whether an entry in the list of changed jobs refers to a job that still exists and is still dirty.
    fn job_marked(&self, number: JobRef, id: JobId) -> bool {
        self.jobs.get(number).is_some_and(|job| job.spec.id == id && job.dirty)
    }

    fn take_job(&mut self, number: JobRef) -> Row {
        let job = &mut self.jobs[number];
        job.dirty = false;
        if job.kept == Persistence::Nothing {
            job.kept = Persistence::Row;
        }
        let tenant = self.tenants[self.dispatch.lanes()[job.lane].tenant].row.id;
        Row::Job(std::sync::Arc::new(job.row(tenant)))
    }

    fn take_sessions(&mut self, changes: &mut Changes) {
        for (number, id) in self.dirty.sessions.take() {
            if self
                .sessions
                .get(number)
                .is_none_or(|session| session.row.spec.session != id || !session.dirty)
            {
                continue;
            }
            let session = &mut self.sessions[number];
            session.dirty = false;
            session.written = true;
            changes.put.push(Row::Session(session.row.clone()));
        }
        changes.delete.extend(
            std::mem::take(&mut self.dirty.sessions.deleted)
                .into_iter()
                .map(RowKey::Session),
        );
    }

    fn take_queues_limits_and_orders(&mut self, changes: &mut Changes) {
        let mut queues = std::mem::take(&mut self.dirty.queues);
        for ((tenant, name), row) in queues.take(|(tenant, name)| self.queue_row(*tenant, name)) {
            let owner = self.tenants[tenant].row.id;
            put_or_delete(changes, row.map(Row::Queue), || RowKey::Queue(owner, name));
        }
        self.dirty.queues = queues;
        let mut limits = std::mem::take(&mut self.dirty.limits);
        for (selector, row) in limits.take(|selector| self.dispatch.rule_set().get(selector).cloned()) {
            put_or_delete(changes, row.map(Row::Limit), || RowKey::Limit(selector));
        }
        self.dirty.limits = limits;
        let mut orders = std::mem::take(&mut self.dirty.orders);
        for ((tenant, queue, key), row) in orders.take(|(tenant, queue, key)| {
            let number = self.tenants[*tenant].queues.get(queue)?;
            self.order_row(*self.order_of.get(&(*number, key.clone()))?)
        }) {
            let owner = self.tenants[tenant].row.id;
            put_or_delete(changes, row.map(Row::Order), || RowKey::Order(owner, queue, key));
        }
        self.dirty.orders = orders;
    }

    fn queue_row(&self, tenant: TenantRef, name: &Name) -> Option<crate::storage::row::QueueRow> {
        let tenant = &self.tenants[tenant];
        let queue = &self.queues[*tenant.queues.get(name)?];
        queue.has_row().then(|| queue.row(tenant.row.id))
    }
}

pub(crate) fn put_or_delete(changes: &mut Changes, row: Option<Row>, key: impl FnOnce() -> RowKey) {
    match row {
        Some(row) => changes.put.push(row),
        None => changes.delete.push(key()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::DirtyKeys;
    use crate::testing::*;
    use crate::*;

    const MANY: u32 = 5_000;

    /// The harness verifies that compacting the dirty marks does not prevent the remaining rows from being written.
    #[test]
    fn marks_of_removed_entries_are_compacted() {
        let mut bed = Harness::new();
        let pause = |kind: u32, paused| Command::PauseKind {
            tenant: "default".into(),
            kind: kind.to_string().as_str().into(),
            paused,
            note: "".into(),
        };
        let mut commands = vec![pause(MANY, true)];
        for number in 0..=MANY {
            commands.push(Command::Enqueue(Box::new(job(number.into()))));
            commands.push(Command::OpenSession(Box::new(hello(number.into(), u64::MAX))));
            if number == MANY {
                break;
            }
            commands.push(Command::Cancel {
                tenant: "default".into(),
                job: JobId(number.into()),
            });
            let session = SessionId(number.into());
            commands.push(Command::CloseSession { session });
            commands.extend([true, false].map(|paused| pause(number, paused)));
        }
        bed.all(commands);
        let dirty = &bed.core.dirty;
        let gates = bed.core.dispatch.gates().marked();
        let marks = [dirty.jobs.list.len(), dirty.sessions.list.len(), gates.len()];
        assert!(marks.iter().all(|marks| (1..=4_098).contains(marks)), "{marks:?}");
    }

    /// The changes to be taken in chunks consist of two live jobs, three jobs that finished in two log entries, and
    /// four tenants.
    #[test]
    fn take_some_splits_jobs_and_tenants_into_chunks() {
        let mut bed = Harness::new();
        bed.core.take_changes();
        for tenant in ["a", "b", "c"] {
            bed.set_tenant(tenant, TenantSettings::default());
        }
        bed.all((1..=5).map(|id| Command::Enqueue(Box::new(job(id)))).collect());
        let cancel = |id| Command::Cancel {
            tenant: "default".into(),
            job: JobId(id),
        };
        bed.all(vec![cancel(1), cancel(2)]);
        bed.one(cancel(3));
        let sort = |row: &Row| match row {
            Row::Job(_) => Some("job"),
            Row::Ended(_) => Some("ended"),
            Row::Tenant(_) => Some("tenant"),
            _ => None,
        };
        let ahead: Vec<Row> = std::iter::from_fn(|| bed.core.take_some(1)).flatten().collect();
        let sorts: Vec<_> = ahead.iter().filter_map(sort).collect();
        assert_eq!(sorts, ["job", "ended", "tenant", "tenant", "tenant"]);
        let rest = bed.core.take_changes().put;
        let sorts: BTreeSet<_> = rest.iter().filter_map(sort).collect();
        assert_eq!(sorts.len(), 3, "one of each comes with all others");
        let keys: BTreeSet<RowKey> = ahead.iter().chain(&rest).map(Row::key).collect();
        assert_eq!(keys.len(), ahead.len() + rest.len(), "none twice");
    }

    /// Pauses and resumes many kinds once, and then two of them repeatedly.
    #[test]
    fn repeated_changes_do_not_accumulate_marks() {
        let mut bed = Harness::new();
        for tenant in ["a", "b", "c", "d", "e"] {
            bed.set_tenant(tenant, TenantSettings::default());
        }
        let pause = |number: u32, paused| Command::PauseKind {
            tenant: ["a", "b", "c", "d", "e"][number as usize % 5].into(),
            kind: (number / 5).to_string().as_str().into(),
            paused,
            note: "".into(),
        };
        let all = |paused| (0..MANY).map(move |number| pause(number, paused));
        bed.all(all(true).chain(all(false)).collect());
        assert_eq!(bed.core.dispatch.gates().marked(), []);
        let both = |time| [0, 1].map(|number| pause(number, time % 2 == 0));
        bed.all((0..=MANY).flat_map(both).collect());
        assert_eq!(bed.core.dispatch.gates().marked().len(), 2);
    }

    /// A checkpoint writes a row only once, even if the row was marked several times, or if a job was evicted and
    /// enqueued again with the same id.
    #[test]
    fn changed_row_is_written_once() {
        let mut bed = Harness::new();
        bed.enqueue(job(1));
        bed.one(Command::Cancel {
            tenant: "default".into(),
            job: JobId(1),
        });
        bed.now += 60_001;
        bed.one(Command::Tick);
        bed.enqueue(job(1));
        let rows = bed.core.take_changes().put;
        let keys: BTreeSet<RowKey> = rows.iter().map(Row::key).collect();
        assert_eq!(keys.len(), rows.len(), "{rows:?}");
    }

    #[test]
    fn row_is_deleted_once() {
        let mut marks = DirtyKeys::default();
        let mut change = |exists: &[bool]| {
            for exists in exists {
                marks.mark(7, *exists);
            }
            marks.take(|_| exists.ends_with(&[true]).then_some("row"))
        };
        assert_eq!(change(&[true]), [(7, Some("row"))]);
        assert_eq!(change(&[false]), [(7, None)]);
        assert_eq!(change(&[true, false]), [], "it came and went");
    }
}
