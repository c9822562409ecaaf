//! Tests of node commands and of duplicate administrative requests.

use crate::testing::*;
use crate::*;

const MINUTE: u64 = 60_000;

fn member(node: NodeId, voter: bool) -> Member {
    Member {
        node,
        peer: format!("peer-{node}").into(),
        api: format!("api-{node}").into(),
        voter,
    }
}

/// Creates a cluster with these voters.
fn cluster(voters: &[NodeId]) -> Harness {
    let mut bed = Harness::new();
    bed.members(voters, &[]);
    bed
}

impl Harness {
    /// Applies a Raft membership entry, and checks the invariants, the written rows and a restored copy of the state.
    fn members(&mut self, voters: &[NodeId], learners: &[NodeId]) {
        let voters = voters.iter().map(|node| member(*node, true));
        let members: Vec<_> = voters.chain(learners.iter().map(|node| member(*node, false))).collect();
        let before = self.core.rows();
        let mut twin = Core::restore(before.clone()).unwrap();
        self.index += 1;
        twin.set_members(self.index, &members);
        self.events = self.core.set_members(self.index, &members).events;
        self.core.check_invariants().unwrap();
        assert_eq!(self.core.meta(), twin.meta());
        assert_written(before, &mut twin);
    }

    fn cluster(&mut self, command: ClusterCommand) -> Result<Reply, ClusterRefusal> {
        match self.one(Command::Cluster(Box::new(command))) {
            Reply::Refused(Refusal::Cluster(refusal)) => Err(refusal),
            Reply::Refused(other) => panic!("{other:?}"),
            reply => Ok(reply),
        }
    }

    fn token(&mut self, node: NodeId, replaces: NodeId) -> Result<Reply, ClusterRefusal> {
        self.cluster(ClusterCommand::CreateJoinToken {
            node,
            hash: [node as u8; 32],
            ttl: MINUTE,
            voter: true,
            replaces,
            peer: "".into(),
            api: "".into(),
        })
    }

    fn join(&mut self, node: NodeId, instance: u128) -> Result<Reply, ClusterRefusal> {
        self.cluster(ClusterCommand::Join {
            node,
            hash: [node as u8; 32],
            instance,
            peer: format!("peer-{node}").into(),
            api: format!("api-{node}").into(),
        })
    }

    fn change(&mut self, change: MembershipChange) -> Result<Reply, ClusterRefusal> {
        self.cluster(ClusterCommand::Change(change))
    }

    fn drain(&mut self, node: NodeId, drained: bool) -> Result<Reply, ClusterRefusal> {
        let note = "maintenance".into();
        self.cluster(ClusterCommand::Drain { node, drained, note })
    }

    fn end_change(&mut self, outcome: ChangeOutcome) {
        let current = self.core.membership_changes().current.as_ref();
        let change = current.map(|change| change.id).expect("one is under way");
        let ended = self.cluster(ClusterCommand::EndChange { change, outcome });
        assert_eq!(ended, Ok(Reply::Done));
    }

    fn node_state(&self, node: NodeId) -> Option<(NodeState, bool, bool)> {
        self.core.node(node).map(|row| (row.state, row.voter, row.drained))
    }

    fn current_change(&self) -> Option<String> {
        let current = self.core.membership_changes().current.as_ref();
        current.map(|change| change.change.to_string())
    }
}

fn undone(reason: &str) -> ChangeOutcome {
    ChangeOutcome::Undone { reason: reason.into() }
}

#[test]
fn join_token_is_single_use() {
    let mut bed = cluster(&[1, 2, 3]);
    assert_eq!(bed.token(2, 0), Err(ClusterRefusal::NodeIdUsed { node: 2, next: 4 }));
    assert_eq!(bed.join(4, 7), Err(ClusterRefusal::TokenUnknown { node: 4 }));
    let expires_at = bed.now + MINUTE;
    assert_eq!(bed.token(4, 0), Ok(Reply::JoinToken { expires_at }));
    assert_eq!(bed.core.next_node_id(), 5, "promised ids are not offered again");
    let id = bed.index + 1;
    assert_eq!(bed.join(4, 7), Ok(Reply::ChangeBegun { id }));
    assert_eq!(bed.current_change().as_deref(), Some("add node 4"));
    assert_eq!(bed.node_state(4), Some((NodeState::Joining, false, false)));
    // A retry after a lost response succeeds, but another instance cannot use a copy of the token.
    assert_eq!(bed.join(4, 7), Ok(Reply::ChangeBegun { id }));
    assert_eq!(bed.join(4, 8), Err(ClusterRefusal::TokenUsed { node: 4 }));
    assert_eq!(
        bed.join(1, 0),
        Err(ClusterRefusal::TokenUsed { node: 1 }),
        "a member from the start has no number that another could show"
    );
    assert_eq!(bed.core.join_tokens().count(), 0);
    bed.members(&[1, 2, 3], &[4]);
    assert_eq!(bed.node_state(4), Some((NodeState::Member, false, false)));
    bed.members(&[1, 2, 3, 4], &[]);
    bed.end_change(ChangeOutcome::Done);
    assert_eq!(bed.node_state(4), Some((NodeState::Member, true, false)));
    assert_eq!(bed.current_change(), None);
    let last = bed.core.membership_changes().last.clone().expect("one ended");
    assert_eq!((last.change.id, last.outcome), (id, ChangeOutcome::Done));
}

#[test]
fn token_can_expire_be_revoked_or_require_address() {
    let mut bed = cluster(&[1, 2, 3]);
    bed.token(4, 0).unwrap();
    let at = bed.now + MINUTE;
    bed.now = at;
    assert_eq!(
        bed.join(4, 7),
        Err(ClusterRefusal::TokenExpired { node: 4, at, now: at })
    );
    bed.token(5, 0).unwrap();
    assert_eq!(
        bed.core.join_tokens().count(),
        1,
        "expired ones go when another is made"
    );
    bed.cluster(ClusterCommand::RevokeJoinToken { node: 5 }).unwrap();
    assert_eq!(bed.join(5, 7), Err(ClusterRefusal::TokenUnknown { node: 5 }));
    let token = |peer: &str| ClusterCommand::CreateJoinToken {
        node: 6,
        hash: [6; 32],
        ttl: MINUTE,
        voter: true,
        replaces: 0,
        peer: peer.into(),
        api: "".into(),
    };
    bed.cluster(token("elsewhere")).unwrap();
    assert!(matches!(
        bed.join(6, 7),
        Err(ClusterRefusal::AddressUnexpected { node: 6, .. })
    ));
    bed.cluster(token("peer-6")).unwrap();
    assert!(bed.join(6, 7).is_ok());
    for ttl in [MINUTE - 1, 24 * 60 * MINUTE + 1] {
        let mut token = token("");
        if let ClusterCommand::CreateJoinToken { node, ttl: of, .. } = &mut token {
            (*node, *of) = (9, ttl);
        }
        let reply = bed.one(Command::Cluster(Box::new(token)));
        assert!(matches!(reply, Reply::Refused(Refusal::OutOfRange { .. })), "{reply:?}");
    }
}

#[test]
fn membership_changes_are_serial_and_abortable() {
    let mut bed = cluster(&[1, 2, 3]);
    bed.token(4, 0).unwrap();
    bed.token(5, 0).unwrap();
    let Ok(Reply::ChangeBegun { id }) = bed.join(4, 7) else {
        panic!("refused")
    };
    let busy = ClusterRefusal::ChangeUnderWay {
        id,
        change: "add node 4".into(),
    };
    assert_eq!(bed.join(5, 8), Err(busy.clone()), "its token stays good");
    assert_eq!(bed.change(MembershipChange::Remove { node: 3 }), Err(busy));
    let abort = |change| ClusterCommand::AbortChange {
        change,
        reason: "no disk".into(),
    };
    let none = ClusterRefusal::NoSuchChange { id: id + 9 };
    assert_eq!(bed.cluster(abort(id + 9)), Err(none));
    assert_eq!(bed.cluster(abort(id)), Ok(Reply::Done));
    let current = bed
        .core
        .membership_changes()
        .current
        .clone()
        .expect("until the leader ends it");
    assert!(current.aborted);
    assert_eq!(&*current.reason, "no disk");
    assert!(bed.events.contains(&Event::MembershipChange));
    bed.end_change(undone("no disk"));
    assert_eq!(bed.node_state(4), Some((NodeState::Removed, false, false)));
    assert_eq!(bed.core.node(4).map(|row| row.since_index), Some(bed.index));
    assert!(matches!(
        bed.join(4, 7),
        Err(ClusterRefusal::NodeRemoved { node: 4, .. })
    ));
    assert!(matches!(
        bed.token(4, 0),
        Err(ClusterRefusal::NodeIdUsed { node: 4, .. })
    ));
    assert!(bed.join(5, 8).is_ok());
    // A late `EndChange` for a finished change does not end the current one.
    let late = ClusterCommand::EndChange {
        change: id,
        outcome: ChangeOutcome::Done,
    };
    assert_eq!(bed.cluster(late), Ok(Reply::Done));
    assert_eq!(bed.current_change().as_deref(), Some("add node 5"));
}

#[test]
fn removed_node_is_drained_first_and_cannot_return() {
    let mut bed = cluster(&[1, 2, 3]);
    assert!(bed.change(MembershipChange::Remove { node: 3 }).is_ok());
    assert_eq!(bed.node_state(3), Some((NodeState::Member, true, true)));
    bed.end_change(undone("given up"));
    assert_eq!(bed.node_state(3), Some((NodeState::Member, true, false)));
    assert!(bed.change(MembershipChange::Remove { node: 3 }).is_ok());
    assert!(bed.drain(3, false).is_err(), "it leaves");
    bed.members(&[1, 2], &[]);
    bed.end_change(ChangeOutcome::Done);
    assert_eq!(bed.node_state(3), Some((NodeState::Removed, false, false)));
    let gone = bed.change(MembershipChange::Remove { node: 3 });
    assert!(matches!(gone, Err(ClusterRefusal::NodeRemoved { node: 3, .. })));
    let unknown = bed.change(MembershipChange::Promote { node: 9 });
    assert_eq!(unknown, Err(ClusterRefusal::UnknownNode { node: 9 }));
    bed.change(MembershipChange::Demote { node: 2 }).unwrap();
    bed.members(&[1], &[2]);
    bed.end_change(ChangeOutcome::Done);
    let last = ClusterRefusal::LastVoter { node: 1 };
    assert_eq!(bed.change(MembershipChange::Remove { node: 1 }), Err(last.clone()));
    assert_eq!(bed.change(MembershipChange::Demote { node: 1 }), Err(last));
    assert_eq!(
        bed.change(MembershipChange::Demote { node: 2 }),
        Err(ClusterRefusal::NotVoter { node: 2 })
    );
    assert_eq!(
        bed.change(MembershipChange::Promote { node: 1 }),
        Err(ClusterRefusal::AlreadyVoter { node: 1 })
    );
}

#[test]
fn replacement_requires_existing_voter() {
    let mut bed = cluster(&[1, 2, 3]);
    bed.members(&[1, 2, 3], &[4]);
    assert_eq!(bed.token(5, 9), Err(ClusterRefusal::UnknownNode { node: 9 }));
    assert_eq!(bed.token(5, 4), Err(ClusterRefusal::NotVoter { node: 4 }));
    bed.token(5, 3).unwrap();
    bed.join(5, 7).unwrap();
    assert_eq!(bed.current_change().as_deref(), Some("replace node 3 by node 5"));
    assert_eq!(
        bed.node_state(3),
        Some((NodeState::Member, true, false)),
        "it serves on"
    );
    bed.drain(3, true).unwrap();
    bed.members(&[1, 2, 5], &[4]);
    bed.end_change(ChangeOutcome::Done);
    assert_eq!(bed.node_state(3), Some((NodeState::Removed, false, false)));
    // A new node can reuse the addresses of the node that it replaces, but not those of another node.
    let join = |node, at: NodeId| ClusterCommand::Join {
        node,
        hash: [node as u8; 32],
        instance: 9,
        peer: format!("peer-{at}").into(),
        api: format!("api-{at}").into(),
    };
    bed.token(7, 2).unwrap();
    let taken = bed.cluster(join(7, 1));
    assert!(
        matches!(taken, Err(ClusterRefusal::AddressTaken { node: 1, .. })),
        "{taken:?}"
    );
    bed.cluster(join(7, 2)).unwrap();
    bed.end_change(undone("no"));
    bed.token(6, 2).unwrap();
    bed.change(MembershipChange::Remove { node: 2 }).unwrap();
    bed.members(&[1, 5], &[4]);
    bed.end_change(ChangeOutcome::Done);
    assert!(matches!(
        bed.join(6, 8),
        Err(ClusterRefusal::NodeRemoved { node: 2, .. })
    ));
}

#[test]
fn addresses_are_unique_per_node() {
    let mut bed = cluster(&[1, 2, 3]);
    let moved = |node, peer: &str| MembershipChange::SetAddress {
        node,
        peer: peer.into(),
        api: format!("api-{node}").into(),
    };
    let same = bed.change(moved(3, "peer-3"));
    assert_eq!(same, Ok(Reply::ChangeBegun { id: 0 }), "nothing to change");
    for taken in ["peer-1", "api-2"] {
        let refusal = bed.change(moved(3, taken));
        assert!(
            matches!(refusal, Err(ClusterRefusal::AddressTaken { .. })),
            "{refusal:?}"
        );
    }
    assert!(bed.change(moved(3, "peer-9")).is_ok());
    bed.end_change(undone("no"));
    let api_alone = MembershipChange::SetAddress {
        node: 3,
        peer: "peer-3".into(),
        api: "api-9".into(),
    };
    let id = bed.index + 1;
    assert_eq!(bed.change(api_alone), Ok(Reply::ChangeBegun { id }));
}

#[test]
fn node_addresses_follow_raft_membership() {
    let mut bed = cluster(&[1, 2]);
    for (peer, api) in [("new-peer", "api-2"), ("new-peer", "new-api")] {
        let moved = Member {
            peer: peer.into(),
            api: api.into(),
            ..member(2, true)
        };
        bed.index += 1;
        bed.core.set_members(bed.index, &[member(1, true), moved]);
        let row = bed.core.node(2).expect("a member");
        assert_eq!((&*row.peer, &*row.api), (peer, api));
    }
}

#[test]
fn members_are_adopted_only_if_state_has_no_nodes() {
    let mut core = Core::new();
    core.adopt_members(&[member(1, true), member(2, false)]);
    core.adopt_members(&[member(1, false)]);
    let voters: Vec<_> = core.nodes().map(|row| (row.node, row.voter)).collect();
    assert_eq!(voters, [(1, true), (2, false)]);
    let changes = core.take_changes();
    let written = changes.put.iter().filter(|row| matches!(row, Row::Node(_)));
    assert_eq!(written.count(), 2);
}

#[test]
fn joining_node_is_not_yet_member() {
    let mut bed = cluster(&[1, 2]);
    bed.token(3, 0).unwrap();
    bed.join(3, 7).unwrap();
    assert_eq!(bed.drain(3, true), Err(ClusterRefusal::UnknownNode { node: 3 }));
    bed.members(&[2, 1], &[]);
    assert_eq!(
        bed.node_state(3),
        Some((NodeState::Joining, false, false)),
        "it has not left"
    );
}

#[test]
fn last_undrained_voter_cannot_be_drained_or_removed() {
    let mut bed = cluster(&[1, 2, 3]);
    bed.drain(1, true).unwrap();
    assert!(bed.events.iter().any(|event| matches!(
        event,
        Event::NodeChanged {
            node: 1,
            drained: true,
            ..
        }
    )));
    bed.drain(1, true).unwrap();
    assert!(bed.events.is_empty(), "nothing changed");
    let (node, drained, note) = (1, true, "new disks".into());
    bed.cluster(ClusterCommand::Drain { node, drained, note }).unwrap();
    assert_eq!(bed.core.node(1).map(|row| &*row.note), Some("new disks"));
    bed.drain(2, true).unwrap();
    let last = ClusterRefusal::LastUndrained { node: 3 };
    assert_eq!(bed.drain(3, true), Err(last.clone()));
    assert_eq!(bed.change(MembershipChange::Demote { node: 3 }), Err(last.clone()));
    assert_eq!(bed.change(MembershipChange::Remove { node: 3 }), Err(last));
    assert!(bed.change(MembershipChange::Remove { node: 2 }).is_ok());
    assert_eq!(bed.drain(9, true), Err(ClusterRefusal::UnknownNode { node: 9 }));
    bed.drain(1, false).unwrap();
    assert_eq!(bed.node_state(1), Some((NodeState::Member, true, false)));
}

/// Raft controls the membership, so the last undrained voter can be demoted despite the core's checks.
#[test]
fn drain_can_be_lifted_when_no_other_voter_remains() {
    let mut bed = cluster(&[1, 2]);
    bed.drain(1, true).unwrap();
    bed.members(&[1], &[2]);
    assert!(bed.drain(2, true).is_ok(), "a learner leads nobody");
    bed.drain(1, false).unwrap();
    assert_eq!(bed.node_state(1), Some((NodeState::Member, true, false)));
}

#[test]
fn number_of_join_tokens_is_limited() {
    let mut bed = cluster(&[1]);
    for node in 2..66 {
        bed.token(node, 0).unwrap();
    }
    assert_eq!(bed.token(66, 0), Err(ClusterRefusal::TooManyTokens { limit: 64 }));
}

#[test]
fn administrative_request_is_applied_once() {
    let mut bed = Harness::new();
    let pause = |paused| Command::PauseQueue {
        tenant: "default".into(),
        queue: "mail".into(),
        paused,
        note: "".into(),
    };
    let once = |request, command: Command| Command::Once {
        request: RequestId(request),
        fingerprint: command.fingerprint(),
        proposed_after: 0,
        command: Box::new(command),
    };
    let default = bed.core.tenant_id("default").unwrap();
    let paused = |bed: &Harness| bed.core.queues(default).iter().any(|queue| queue.paused);
    assert_eq!(bed.one(once(1, pause(true))), Reply::Done);
    assert_eq!(bed.one(once(2, pause(false))), Reply::Done);
    // The first request is retried after another caller has resumed the queue.
    assert_eq!(bed.one(once(1, pause(true))), Reply::Done);
    assert!(!paused(&bed), "an acknowledged resume stands");
    let reused = bed.one(once(1, pause(false)));
    assert_eq!(reused, Reply::Refused(Refusal::RequestReused { request: RequestId(1) }));
    // A retry of a rejected request is rejected again.
    let for_unknown_tenant = Command::PauseQueue {
        tenant: "nobody".into(),
        queue: "mail".into(),
        paused: true,
        note: "".into(),
    };
    let refused = bed.one(once(3, for_unknown_tenant.clone()));
    assert!(matches!(refused, Reply::Refused(Refusal::UnknownTenant(_))));
    bed.set_tenant("nobody", TenantSettings::default());
    assert_eq!(bed.one(once(3, for_unknown_tenant)), refused);
    let nested = bed.one(once(4, once(5, pause(true))));
    assert!(
        matches!(nested, Reply::Refused(Refusal::OutOfRange { .. })),
        "{nested:?}"
    );
    let tick = bed.one(once(6, Command::Tick));
    assert!(matches!(tick, Reply::Refused(Refusal::OutOfRange { .. })), "{tick:?}");
}

#[test]
fn forgotten_request_is_rejected_instead_of_reapplied() {
    let mut bed = Harness::new();
    let pause = Command::PauseQueue {
        tenant: "default".into(),
        queue: "mail".into(),
        paused: true,
        note: "".into(),
    };
    let once = |request, proposed_after| Command::Once {
        request: RequestId(request),
        fingerprint: pause.fingerprint(),
        proposed_after,
        command: Box::new(pause.clone()),
    };
    assert_eq!(bed.one(once(0, 0)), Reply::Done);
    let many = (1..=4_096).map(|number| once(number, 1)).collect();
    bed.all(many);
    assert_eq!(
        bed.one(once(0, 0)),
        Reply::Refused(Refusal::RequestForgotten { request: RequestId(0) })
    );
    assert_eq!(bed.one(once(9_999, 2)), Reply::Done);
}

#[test]
fn new_cluster_discards_old_members_tokens_and_changes() {
    let mut bed = cluster(&[1, 2, 3]);
    bed.drain(1, true).unwrap();
    bed.token(4, 0).unwrap();
    bed.join(4, 7).unwrap();
    bed.token(5, 0).unwrap();
    let mut twin = Core::restore(bed.core.rows()).unwrap();
    for core in [&mut bed.core, &mut twin] {
        core.refound(1_000_000, 8, &[member(1, true)]);
        core.check_invariants().unwrap();
    }
    assert_eq!(bed.core.meta(), twin.meta());
    bed.index = 1_000_000;
    assert_eq!(bed.node_state(1), Some((NodeState::Member, true, false)));
    assert_eq!(bed.core.node(1).map(|row| &*row.note), Some(""));
    for gone in [2, 3, 4] {
        assert_eq!(bed.node_state(gone), Some((NodeState::Removed, false, false)));
    }
    assert_eq!(bed.current_change(), None);
    assert_eq!(bed.join(5, 8), Err(ClusterRefusal::TokenUnknown { node: 5 }));
    assert_eq!(bed.token(2, 0), Err(ClusterRefusal::NodeIdUsed { node: 2, next: 5 }));
    bed.token(5, 0).unwrap();
    bed.join(5, 8).unwrap();
}
