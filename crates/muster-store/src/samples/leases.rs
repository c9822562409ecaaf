//! Samples of the lease commands and the memory budget, which release 0.3 introduced.

use muster_core::{
    Command, CommandBatch, JobId, LeaseCommand, LeaseId, MemoryBudget, MemoryShortage, Note, Refusal, Reply, Resumed,
    SessionId,
};

use crate::samples;

pub(crate) fn batch() -> CommandBatch {
    let session = SessionId(9);
    let commands = [
        LeaseCommand::Fetch {
            session: samples::session(),
            lease_for: 30_000,
        },
        LeaseCommand::AbandonFetch { session },
        LeaseCommand::ExtendAfterOutage,
        LeaseCommand::LoseWithNode { session, received: 50 },
    ];
    CommandBatch {
        stamped_at: 1_700_000_000_000,
        commands: commands.map(Command::from).into(),
        memory: Some(MemoryBudget {
            backlog: 0,
            limit: 1 << 30,
            ceiling: 3 << 29,
        }),
    }
}

pub(crate) fn replies() -> Vec<Reply> {
    let shortage = MemoryShortage {
        tenant: "acme".into(),
        held: 790,
        wanted: 20,
        allowed: 800,
        free: 210,
        limit: 1_000,
    };
    vec![
        Reply::Fetched { index: 50 },
        Reply::Refused(Refusal::MemoryFull(shortage.into())),
    ]
}

/// Returns the commands and the reply with which a worker keeps its leases, from release 0.5.
pub(crate) fn resumption() -> (CommandBatch, Vec<Reply>) {
    let [lost, cancelled] = [1, 2].map(|position| LeaseId { index: 50, position });
    let commands = [
        LeaseCommand::Release {
            session: SessionId(8),
            received: 50,
        },
        LeaseCommand::Resume {
            session: samples::session(),
            leases: vec![lost, cancelled],
        },
    ];
    let missed = Resumed {
        lost: vec![lost],
        cancelled: vec![cancelled],
        drained: true,
    };
    let mut commands = Vec::from(commands.map(Command::from));
    commands.push(Command::Notes {
        said_at: 1_700_000_000_810,
        notes: vec![Note {
            checkpoint: Some("page 3".into()),
            sequence: 5,
            checkpoint_sequence: 4,
            ..Note::heartbeat(JobId(7), cancelled)
        }],
    });
    (
        CommandBatch { commands, ..batch() },
        vec![Reply::Resumed(Box::new(missed))],
    )
}
