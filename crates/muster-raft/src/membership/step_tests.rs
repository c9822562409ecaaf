//! Tests of the step that the leader selects in each situation of a membership change.

use super::*;

fn address(node: NodeId) -> Address {
    Address {
        peer: format!("peer-{node}"),
        api: format!("api-{node}"),
    }
}

fn ids(nodes: &[NodeId]) -> BTreeSet<NodeId> {
    nodes.iter().copied().collect()
}

/// Returns the view of node 1 as the leader of three voters, all of which are responsive and up to date.
fn view() -> View {
    View {
        me: 1,
        voters: vec![ids(&[1, 2, 3])],
        nodes: [1, 2, 3].map(|node| (node, address(node))).into(),
        committed: true,
        last_log: 1_000,
        matched: [1, 2, 3].map(|node| (node, 1_000)).into(),
        answering: ids(&[2, 3]),
        ..View::default()
    }
}

fn with(change: MembershipChange) -> View {
    let change = ChangeRow {
        id: 900,
        change,
        begun_at: 0,
        aborted: false,
        reason: "".into(),
        was_drained: false,
    };
    View {
        change: Some(change),
        joining: Some(address(4)),
        ..view()
    }
}

/// Adds node 4 as a responsive learner that lags by `lag` entries.
fn learner(view: &mut View, lag: LogIndex) {
    view.nodes.insert(4, address(4));
    view.matched.insert(4, 1_000 - lag);
    view.answering.insert(4);
}

fn abort(view: &mut View) {
    if let Some(change) = &mut view.change {
        change.aborted = true;
    }
}

fn waits_for(view: &View, what: &str) {
    match next(view) {
        MembershipAction::Wait(text) => assert!(text.contains(what), "{text}"),
        other => panic!("{other:?}"),
    }
}

fn vote(nodes: &[NodeId]) -> MembershipAction {
    change(ChangeMembers::AddVoterIds(ids(nodes)), true)
}

fn aborted_outcome() -> MembershipAction {
    MembershipAction::End(ChangeOutcome::Undone {
        reason: "aborted".into(),
    })
}

const ADD: MembershipChange = MembershipChange::Add { node: 4, voter: true };
const REPLACE: MembershipChange = MembershipChange::Replace { old: 3, new: 4 };
const DONE: MembershipAction = MembershipAction::End(ChangeOutcome::Done);

#[test]
fn idle_without_change_and_waits_for_uncommitted_membership() {
    assert_eq!(next(&view()), MembershipAction::Idle);
    let mut uncommitted = view();
    uncommitted.committed = false;
    waits_for(&uncommitted, "majority");
}

#[test]
fn new_node_is_added_as_learner_then_promoted() {
    let mut view = with(ADD);
    let enters = ChangeMembers::AddNodes([(4, address(4))].into());
    assert_eq!(next(&view), change(enters, true));
    learner(&mut view, 0);
    view.answering.remove(&4);
    waits_for(&view, "node 4 to respond");
    learner(&mut view, 500);
    waits_for(&view, "500 entries");
    view.purged = 600;
    waits_for(&view, "sending a snapshot first");
    learner(&mut view, 100);
    assert_eq!(next(&view), vote(&[4]));
    view.voters = vec![ids(&[1, 2, 3]), ids(&[1, 2, 3, 4])];
    assert_eq!(next(&view), vote(&[]), "half-way: on");
    view.voters = vec![ids(&[1, 2, 3, 4])];
    assert_eq!(next(&view), DONE);
}

#[test]
fn adding_learner_completes_when_it_has_caught_up() {
    let mut view = with(MembershipChange::Add { node: 4, voter: false });
    learner(&mut view, 500);
    waits_for(&view, "catch up");
    learner(&mut view, 0);
    assert_eq!(next(&view), DONE);
}

#[test]
fn adding_node_can_be_aborted_until_it_votes() {
    let mut view = with(ADD);
    abort(&mut view);
    assert_eq!(next(&view), aborted_outcome());
    learner(&mut view, 500);
    assert_eq!(next(&view), change(ChangeMembers::RemoveNodes(ids(&[4])), false));
    view.voters = vec![ids(&[1, 2, 3]), ids(&[1, 2, 3, 4])];
    assert_eq!(next(&view), vote(&[]), "too late");
    view.voters = vec![ids(&[1, 2, 3, 4])];
    assert_eq!(next(&view), DONE);
    let mut silent = with(ADD);
    learner(&mut silent, 500);
    silent.answering.remove(&4);
    silent.silence = SILENCE_MAX;
    assert!(matches!(next(&silent), MembershipAction::Abort(_)));
}

#[test]
fn member_is_removed_after_its_sessions_close() {
    let mut view = with(MembershipChange::Remove { node: 3 });
    view.sessions = 2;
    waits_for(&view, "2 worker sessions");
    let leaves = change(ChangeMembers::RemoveVoters(ids(&[3])), false);
    let mut late = view.clone();
    late.since = SESSIONS_WAIT;
    assert_eq!(next(&late), leaves, "not for ever");
    let mut dead = view.clone();
    dead.answering.remove(&3);
    assert_eq!(next(&dead), leaves, "a dead one hands over nothing");
    view.sessions = 0;
    assert_eq!(next(&view), leaves);
    view.voters = vec![ids(&[1, 2, 3]), ids(&[1, 2])];
    let completed = change(ChangeMembers::AddVoterIds(BTreeSet::new()), false);
    assert_eq!(next(&view), completed, "it must not stay as a learner");
    view.voters = vec![ids(&[1, 2])];
    view.nodes.remove(&3);
    assert_eq!(next(&view), DONE);
    let mut aborted = with(MembershipChange::Remove { node: 3 });
    abort(&mut aborted);
    assert_eq!(next(&aborted), aborted_outcome());
}

#[test]
fn learner_is_removed_immediately() {
    let mut view = with(MembershipChange::Remove { node: 4 });
    learner(&mut view, 500);
    assert_eq!(next(&view), change(ChangeMembers::RemoveNodes(ids(&[4])), false));
}

#[test]
fn departing_leader_transfers_leadership_first() {
    let mut view = with(MembershipChange::Remove { node: 1 });
    view.matched.insert(2, 990);
    assert_eq!(next(&view), MembershipAction::HandOver(3), "to the one that has most");
    view.drained = ids(&[1, 3]);
    assert_eq!(
        next(&view),
        MembershipAction::HandOver(2),
        "rather to one that is not drained"
    );
    view.answering.clear();
    waits_for(&view, "another voter");
    let mut demoted = with(MembershipChange::Demote { node: 1 });
    assert_eq!(next(&demoted), MembershipAction::HandOver(3));
    demoted.me = 2;
    assert_eq!(next(&demoted), change(ChangeMembers::RemoveVoters(ids(&[1])), true));
}

#[test]
fn replacement_swaps_voters_in_one_change() {
    let mut view = with(REPLACE);
    assert!(matches!(next(&view), MembershipAction::Change { .. }));
    learner(&mut view, 500);
    waits_for(&view, "catch up");
    learner(&mut view, 0);
    assert_eq!(next(&view), MembershipAction::Drain(3), "now the old one lets go");
    view.drained = ids(&[3]);
    view.sessions = 1;
    waits_for(&view, "1 worker sessions");
    view.sessions = 0;
    let swap = vec![
        ChangeMembers::AddVoterIds(ids(&[4])),
        ChangeMembers::RemoveVoters(ids(&[3])),
    ];
    assert_eq!(next(&view), change(ChangeMembers::Batch(swap), false));
    view.voters = vec![ids(&[1, 2, 3]), ids(&[1, 2, 4])];
    assert_eq!(next(&view), change(ChangeMembers::AddVoterIds(BTreeSet::new()), false));
    view.voters = vec![ids(&[1, 2, 4])];
    assert_eq!(next(&view), change(ChangeMembers::RemoveNodes(ids(&[3])), false));
    view.nodes.remove(&3);
    assert_eq!(next(&view), DONE);
}

#[test]
fn replacement_transfers_leadership_and_does_not_wait_for_dead_node() {
    let mut view = with(MembershipChange::Replace { old: 1, new: 4 });
    learner(&mut view, 0);
    view.drained = ids(&[1]);
    assert_eq!(next(&view), MembershipAction::HandOver(3), "a learner cannot lead yet");
    let mut dead = with(REPLACE);
    learner(&mut dead, 0);
    dead.answering.remove(&3);
    dead.sessions = 5;
    dead.drained = ids(&[3]);
    assert!(matches!(next(&dead), MembershipAction::Change { .. }));
    let mut alone = with(MembershipChange::Replace { old: 2, new: 4 });
    alone.voters = vec![ids(&[1, 2])];
    learner(&mut alone, 0);
    assert_eq!(next(&alone), MembershipAction::Drain(2), "this leader is not drained");
    alone.drained = ids(&[1]);
    assert!(
        matches!(next(&alone), MembershipAction::Change { .. }),
        "nobody else would be left"
    );
}

#[test]
fn existing_member_can_be_promoted_or_change_address() {
    let mut view = with(MembershipChange::Promote { node: 4 });
    assert!(
        matches!(next(&view), MembershipAction::End(ChangeOutcome::Undone { .. })),
        "it left"
    );
    learner(&mut view, 500);
    waits_for(&view, "catch up");
    learner(&mut view, 0);
    assert_eq!(next(&view), vote(&[4]));
    view.voters = vec![ids(&[1, 2, 3, 4])];
    assert_eq!(next(&view), DONE);
    let moved = |node| MembershipChange::SetAddress {
        node,
        peer: "peer-9".into(),
        api: "api-9".into(),
    };
    let mut view = with(moved(3));
    let to = ChangeMembers::SetNodes([(3, address(9))].into());
    assert_eq!(next(&view), change(to, true));
    view.nodes.insert(3, address(9));
    assert_eq!(next(&view), DONE);
    assert!(matches!(
        next(&with(moved(9))),
        MembershipAction::End(ChangeOutcome::Undone { .. })
    ));
}

#[test]
fn drained_leader_transfers_leadership() {
    let mut view = view();
    view.drained = ids(&[1]);
    assert!(matches!(next(&view), MembershipAction::HandOver(_)));
    view.drained = ids(&[1, 3]);
    assert_eq!(next(&view), MembershipAction::HandOver(2));
    view.matched.insert(2, 1);
    waits_for(&view, "not drained");
}
