//! Reports the payloads that the descendants of a redrive supply for a unique key.
//!
//! Such a payload may repeat the old data of the redriven job, or contain data that its handler has just loaded. The
//! cluster cannot distinguish the two cases, so it applies the conflict policy as usual, tags the job and warns.

use std::sync::Arc;

use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::jobs::job::{JobSpec, Origin};
use crate::jobs::lineage::UNKNOWN_SEQUENCE;
use crate::level::Feature;
use crate::protocol::reply::Event;

/// The tag of a job with a unique key whose payload was supplied by a descendant of a redrive. It is not stored in the
/// job's metadata, where it would count towards the limits and be copied by handlers.
pub const OLDER_PAYLOAD_TAG: &str = "muster-older-payload";

/// The greatest [`crate::JobExtras::redrive_depth`] that is reported. Without a limit, a job that reschedules itself
/// would be reported forever after one redrive.
const DEPTH_MAX: u8 = 100;

impl JobSpec {
    /// Records that this child or hook descends from a redrive, if `parent` is one or descends from one. `level` is the
    /// cluster's feature level.
    pub fn inherit_payload_age(&mut self, parent: &Self, level: u32) {
        if parent.is_redrive_or_descendant() {
            self.descend_from_redrive(parent.redrive_depth(), level);
        }
    }

    /// Records that the age of this job's payload is unknown, because it descends from a redrive through a job at
    /// `parent_depth`.
    pub(crate) fn descend_from_redrive(&mut self, parent_depth: u8, level: u32) {
        if Feature::RedriveKeepsUniqueKey.is_active_at(level) {
            let extras = self.extras.get_or_insert_default();
            (extras.payload_sequence, extras.redrive_depth) = (UNKNOWN_SEQUENCE, parent_depth.saturating_add(1));
        }
    }

    /// Counts a continuation of this job like a child, because both can form an endless chain.
    pub(crate) fn count_continuation(&mut self) {
        if self.is_redrive_or_descendant() {
            self.extras.get_or_insert_default().redrive_depth = self.redrive_depth().saturating_add(1);
        }
    }

    pub(super) fn redrive_depth(&self) -> u8 {
        self.extras.as_ref().map_or(0, |extras| extras.redrive_depth)
    }

    fn is_redrive_or_descendant(&self) -> bool {
        self.origin == Origin::Redrive || self.has_unknown_age()
    }

    /// Returns whether the job has [`OLDER_PAYLOAD_TAG`].
    pub fn may_have_older_payload(&self) -> bool {
        self.unique().is_some() && self.has_unknown_age() && (1..=DEPTH_MAX).contains(&self.redrive_depth())
    }
}

impl Core {
    /// Emits a warning if the payload that a job has just received may be older than an earlier one of its unique key.
    pub(crate) fn report_older_payload(&mut self, number: JobRef) {
        let spec = &self.jobs[number].spec;
        if spec.may_have_older_payload() {
            self.entry.events.push(Event::OlderPayload(Arc::clone(spec)));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::DEPTH_MAX;
    use crate::testing::*;
    use crate::*;

    /// The options of an enqueue: its conflict policy, if it has the unique key, and whether it is delayed.
    type Options = (Option<OnConflict>, bool);

    #[derive(Clone, Copy, Debug)]
    enum Action {
        Enqueue(Options),
        SucceedWithChild(Options),
        Continue,
        FailAndRedrive,
        Cancel,
    }

    fn action() -> impl Strategy<Value = Action> {
        let policy = prop::option::of(prop::sample::select(&OnConflict::ALL[..]));
        let options = (policy, any::<bool>());
        prop_oneof![
            2 => options.clone().prop_map(Action::Enqueue),
            4 => options.prop_map(Action::SucceedWithChild),
            1 => Just(Action::Continue),
            2 => Just(Action::FailAndRedrive),
            1 => Just(Action::Cancel),
        ]
    }

    /// Returns a job with both hooks, whose payload is its id.
    fn call(id: u128, (policy, is_delayed): Options) -> JobSpec {
        let mut spec = unique(id, "k", Until::Finished, policy.unwrap_or(OnConflict::Reject));
        spec.start = Start::After(if is_delayed { 60_000 } else { 0 });
        let hook = JobSpec {
            origin: Origin::Cancel,
            ..job(0)
        };
        let mut on_cancel = hook.clone();
        on_cancel.follow_cancel_of(spec.id);
        let extras = spec.extras.get_or_insert_default();
        extras.unique.take_if(|_| policy.is_none());
        (extras.on_cancel, extras.on_failure) = (Some(Box::new(on_cancel)), Some(Box::new(hook)));
        spec
    }

    fn continued() -> AttemptOutcome {
        AttemptOutcome::Completed(Box::new(Success {
            continuation: Some(Box::default()),
            ..Success::default()
        }))
    }

    fn reported(bed: &Harness) -> Vec<JobId> {
        let reported = bed.events.iter().filter_map(|event| match event {
            Event::OlderPayload(spec) => Some(spec.id),
            _ => None,
        });
        reported.collect()
    }

    /// Returns a cluster in which job 2 runs as a redrive.
    fn with_redrive(level: u32) -> Harness {
        let mut bed = Harness::at_level(level);
        bed.open(1, 999);
        bed.enqueue(job(1));
        bed.end(1, failed(false, 0));
        bed.redrive(&bed.ended(1), 2);
        bed
    }

    /// A cluster, and each job's expected distance from a redrive, if it has one.
    struct History {
        bed: Harness,
        depths: BTreeMap<u128, Option<u8>>,
    }

    impl History {
        fn live(&self) -> impl Iterator<Item = JobRow> {
            let ids = self.depths.keys().filter(|id| self.bed.state(**id).is_some());
            ids.map(|id| self.bed.row(*id))
        }

        fn depth_below(&self, parent: u128) -> Option<u8> {
            self.depths[&parent].map(|depth| depth + 1)
        }

        fn end(&mut self, job: u128, outcome: AttemptOutcome) {
            self.bed.end(job, outcome);
            self.record_hooks();
        }

        fn record_hooks(&mut self) {
            for hook in self.bed.made().iter().filter(|made| made.origin == Origin::Cancel) {
                self.depths
                    .insert(hook.id.0, self.depth_below(hook.parent().unwrap().0));
            }
        }

        /// Checks the job, if any, that has just received the payload of the enqueue `id`.
        fn check_payload(&mut self, id: u128, depth: Option<u8>) {
            self.depths.insert(id, depth);
            let receiver = self.live().find(|row| row.spec.payload.data == id.to_string());
            let Some(JobRow { spec, .. }) = receiver else {
                return assert_eq!(reported(&self.bed), []);
            };
            let is_expected = spec.unique().is_some() && depth.is_some_and(|depth| depth <= DEPTH_MAX);
            assert_eq!(reported(&self.bed), is_expected.then_some(spec.id).as_slice());
            assert_eq!(spec.tags().eq([OLDER_PAYLOAD_TAG]), is_expected);
            let own = (spec.origin == Origin::Redrive).then_some(0);
            self.depths.insert(spec.id.0, depth.or(own));
        }

        /// Applies the action to a running job, and gives any new job the id `id`.
        fn perform(&mut self, action: Action, choice: usize, id: u128) {
            let running: Vec<_> = self.live().filter(|row| row.lease.is_some()).collect();
            let job = running.iter().cycle().nth(choice).map(|row| row.spec.id.0);
            match (action, job) {
                (Action::Enqueue(options), _) => {
                    self.bed.one(Command::Enqueue(Box::new(call(id, options))));
                    self.record_hooks();
                    self.check_payload(id, None);
                }
                (_, None) => {}
                (Action::SucceedWithChild(options), Some(job)) => {
                    self.end(job, with_children(vec![call(id, options)]));
                    self.check_payload(id, self.depth_below(job));
                }
                (Action::Continue, Some(job)) => {
                    self.end(job, continued());
                    self.depths.insert(job, self.depth_below(job));
                }
                (Action::FailAndRedrive, Some(job)) => {
                    self.end(job, failed(false, 0));
                    self.bed.redrive(&self.bed.ended(job), id);
                    assert_eq!(reported(&self.bed), [], "the redrive's response has its own warning");
                    self.depths.insert(id, Some(0));
                }
                (Action::Cancel, Some(job)) => {
                    self.bed.cancel(job);
                    self.end(job, AttemptOutcome::Cancelled);
                }
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 128, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn payload_is_reported_exactly_if_it_descends_from_a_redrive(
            actions in prop::collection::vec((action(), 0..10usize), 1..30)
        ) {
            let (bed, depths) = (with_redrive(LEVEL_MAX), BTreeMap::from([(2, Some(0))]));
            let mut history = History { bed, depths };
            for (id, (action, choice)) in (3..).zip(actions) {
                history.perform(action, choice, id);
            }
        }
    }

    #[test]
    fn endless_chain_is_reported_only_at_first_and_only_after_the_upgrade() {
        for (level, expected) in [(FOURTH_RELEASE, 0), (LEVEL_MAX, DEPTH_MAX)] {
            let mut bed = with_redrive(level);
            let reports = (2..300).filter(|id| {
                let next = unique(id + 1, "k", Until::Finished, OnConflict::Reject);
                bed.end(*id, with_children(vec![next]));
                !reported(&bed).is_empty()
            });
            assert!(reports.eq((2..).take(expected.into())));
        }
    }

    #[test]
    fn continuations_count_like_children() {
        for continuations in [DEPTH_MAX - 1, DEPTH_MAX] {
            let mut bed = with_redrive(LEVEL_MAX);
            for _ in 0..continuations {
                bed.end(2, continued());
            }
            bed.end(2, with_children(vec![call(3, (Some(OnConflict::Replace), true))]));
            assert_eq!(reported(&bed).is_empty(), continuations == DEPTH_MAX);
        }
    }

    #[test]
    fn child_of_a_replay_replaces_a_reported_payload_without_a_report() {
        let mut bed = Harness::at_level(LEVEL_MAX);
        bed.open(1, 9);
        bed.enqueue(job(1));
        bed.end(1, succeeded());
        let (original, from) = (bed.ended(1), JobId(1));
        for id in [2, 3] {
            let spec = Box::new(original.replayed(JobId(id), 1, u64::MAX, LEVEL_MAX));
            bed.one(Command::Redrive { from, spec, by: 0 });
        }
        bed.end(2, failed(false, 0));
        bed.redrive(&bed.ended(2), 4);
        for (parent, expected) in [(4, &[JobId(14)][..]), (3, &[])] {
            bed.end(
                parent,
                with_children(vec![call(10 + parent, (Some(OnConflict::Replace), true))]),
            );
            assert_eq!(reported(&bed), expected);
        }
        assert_eq!(bed.row(14).spec.payload.data, "13");
    }

    #[test]
    fn callback_of_a_retried_batch_descends_from_a_redrive() {
        for (level, is_retried) in [(LEVEL_MAX, true), (LEVEL_MAX, false), (FOURTH_RELEASE, true)] {
            let (mut bed, id, tenant) = (Harness::at_level(level), JobId(9), Name::from("default"));
            let batch = NewBatch {
                tenant: tenant.clone(),
                id,
                name: "edits".into(),
                parent: None,
                occasions: vec![Occasion::Success],
                callbacks: vec![job(0)],
            };
            let (mut member, mut last) = (job(1), 1);
            member.put_in_batch(id, Entrance::Outside);
            bed.open(1, 9);
            bed.one(BatchCommand::Open(batch).into());
            bed.enqueue(member);
            bed.one(BatchCommand::Seal { tenant, id }.into());
            if is_retried {
                bed.end(1, failed(false, 0));
                last = JobId(1).redriven().0;
                bed.redrive(&bed.ended(1), last);
            }
            bed.end(last, succeeded());
            let child = call(3, (Some(OnConflict::Replace), true));
            bed.end(bed.made()[0].id.0, with_children(vec![child]));
            assert_eq!(!reported(&bed).is_empty(), is_retried && level == LEVEL_MAX);
        }
    }

    #[test]
    fn tag_is_added_once_to_any_number_of_tags_and_leaves_the_metadata_unchanged() {
        let full = vec!["own"; TAGS_MAX];
        for (own, others) in [(vec![OLDER_PAYLOAD_TAG, "vip"], vec!["vip"]), (full.clone(), full)] {
            let (mut bed, mut child) = (with_redrive(LEVEL_MAX), call(3, (Some(OnConflict::Replace), true)));
            child.add_metadata([(TAGS.into(), own.join(",").into())]);
            bed.end(2, with_children(vec![child.clone()]));
            let spec = bed.row(3).spec;
            assert!(spec.tags().eq(others.into_iter().chain([OLDER_PAYLOAD_TAG])));
            assert_eq!(spec.metadata, child.metadata);
        }
    }
}
