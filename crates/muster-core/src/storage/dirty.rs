//! Tracks the rows that have changed since the last checkpoint. It stores dirty flags instead of copies, so a job that
//! is created and finished between checkpoints costs nothing.

use std::collections::BTreeSet;

use crate::collections::refs::{JobRef, KindRef, OrderRef, SessionRef, TenantRef};
use crate::core::Core;
use crate::jobs::live::Persistence;
use crate::protocol::ids::{JobId, LogIndex, Name, SessionId};
use crate::storage::row::{Changes, Row, RowKey};
use crate::tenants::limit::LimitSelector;

/// Marks of numbered things that may be gone, or their number reused, when rows are taken.
#[derive(Debug)]
pub(crate) struct DirtySlots<P, I> {
    list: Vec<(P, I)>,
    /// Things marked and still there.
    pub(crate) count: usize,
    /// Rows to delete.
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

    /// The thing is gone.
    pub(crate) fn gone(&mut self, id: I, dirty: bool, written: bool) {
        if dirty {
            self.count -= 1;
        }
        if written {
            self.deleted.insert(id);
        }
    }

    /// Drops stale marks when they are in the majority.
    pub(crate) fn compact(&mut self, there: impl Fn(P, I) -> bool) {
        if self.list.len() > 2 * self.count + 4096 {
            self.list.retain(|(number, id)| there(*number, *id));
        }
    }

    fn len(&self) -> usize {
        self.count + self.deleted.len()
    }

    fn take(&mut self) -> Vec<(P, I)> {
        self.count = 0;
        std::mem::take(&mut self.list)
    }

    /// The last `max` marks; some may be stale. The count is left to the caller, who sees which.
    fn take_last(&mut self, max: usize) -> Vec<(P, I)> {
        self.list.split_off(self.list.len().saturating_sub(max))
    }
}

/// Marks of rows that are made and deleted seldom.
#[derive(Debug)]
pub(crate) struct DirtyKeys<K> {
    changed: BTreeSet<K>,
    /// Rows that have been taken and not deleted.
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
    /// The row changed; `there`: it is not gone.
    pub(crate) fn mark(&mut self, key: K, there: bool) {
        if there || self.written.contains(&key) {
            self.changed.insert(key);
        } else {
            // It came and went since rows were taken.
            self.changed.remove(&key);
        }
    }

    /// A row that was restored.
    pub(crate) fn restored(&mut self, key: K) {
        self.written.insert(key);
    }

    fn len(&self) -> usize {
        self.changed.len()
    }

    /// What changed since the last call: the row of each key, or `None` if it is to be deleted.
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
    /// Payload bytes that `apply` has copied into jobs since the last checkpoint.
    pub(crate) copied: u64,
    pub(crate) jobs: DirtySlots<JobRef, JobId>,
    pub(crate) sessions: DirtySlots<SessionRef, SessionId>,
    pub(crate) tenants: Vec<TenantRef>,
    /// (tenant, kind).
    pub(crate) costs: Vec<(TenantRef, KindRef)>,
    /// By tenant and name.
    pub(crate) queues: DirtyKeys<(TenantRef, Name)>,
    pub(crate) limits: DirtyKeys<LimitSelector>,
    /// By tenant, queue and key.
    pub(crate) orders: DirtyKeys<(TenantRef, Name, Name)>,
    pub(crate) ended_deleted: Vec<LogIndex>,
}

/// Names the fields of [`Core`] that mark their own rows, once for counting and for taking.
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
    history_quotas,
}

impl Core {
    pub(crate) fn mark_job(&mut self, number: JobRef) {
        let job = &mut self.jobs[number];
        job.changed_index = self.entry.index;
        self.dirty.jobs.mark(number, job.spec.id, &mut job.dirty);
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

    /// An ordering key is held, or not any more.
    pub(crate) fn mark_order(&mut self, number: OrderRef) {
        let order = &self.orders[number];
        let queue = &self.queues[order.queue];
        let key = (queue.tenant, queue.name.clone(), order.key.clone());
        self.dirty.orders.mark(key, order.held.is_some());
    }

    /// Keeps the lists of marks in proportion to what is marked; called once per entry.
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

    /// Number of rows that `take_changes` would return; cheap.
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
    }

    /// Takes rows of about `max` changed jobs, ended jobs or tenants ahead of `take_changes`, while there are more than that; then
    /// `None`. So the one who takes them need not hold the state for the time of all. They are as of now: what changes again is taken
    /// again, and what `take_changes` returns overrides them, deletions too. Together they are the state as of its call, as memory is
    /// copied ahead of a moving virtual machine (Clark et al., Live migration of virtual machines, NSDI 2005).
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

    /// The last `max` that were marked.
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

    /// Rows changed since the last call, as of the last applied index.
    pub fn take_changes(&mut self) -> Changes {
        let mut changes = Changes::default();
        self.dirty.copied = 0;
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
        self.take_rare(&mut changes);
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

    /// The mark is of a job that is there, and whose changes were not taken yet.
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

    fn take_rare(&mut self, changes: &mut Changes) {
        let mut queues = std::mem::take(&mut self.dirty.queues);
        for ((tenant, name), row) in queues.take(|(tenant, name)| self.queue_row(*tenant, name)) {
            let owner = self.tenants[tenant].row.id;
            put_or_delete(changes, row.map(Row::Queue), || RowKey::Queue(owner, name));
        }
        self.dirty.queues = queues;
        let mut limits = std::mem::take(&mut self.dirty.limits);
        for (selector, row) in limits.take(|selector| self.dispatch.book().get(selector).cloned()) {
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

    /// The harness looks whether what is still there is written all the same.
    #[test]
    fn marks_of_what_came_and_went_take_no_room() {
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

    /// Two jobs live, three ended in two entries, and four tenants changed.
    #[test]
    fn what_there_may_be_much_of_is_taken_in_parts() {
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

    /// Many kinds are paused and resumed, then two of them again and again.
    #[test]
    fn nor_do_marks_of_what_often_changed() {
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

    /// However often it was marked, and though a job was forgotten and came again under its id.
    #[test]
    fn what_changed_is_written_once() {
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
    fn a_row_is_deleted_once() {
        let mut marks = DirtyKeys::default();
        let mut change = |there: &[bool]| {
            for there in there {
                marks.mark(7, *there);
            }
            marks.take(|_| there.ends_with(&[true]).then_some("row"))
        };
        assert_eq!(change(&[true]), [(7, Some("row"))]);
        assert_eq!(change(&[false]), [(7, None)]);
        assert_eq!(change(&[true, false]), [], "it came and went");
    }
}
