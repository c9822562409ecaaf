//! Property tests of audit records and their hash chain.

use muster_core::{Applied, AuditedCall, Command, Core, Event};

use crate::model::Check;

/// Wraps a command with an audit record as a node would when it proposes the command for a caller, if such calls are
/// audited.
pub fn audited(command: Command) -> Command {
    if !is_audited(&command) {
        return command;
    }
    let call = AuditedCall {
        account: None,
        action: "Something".into(),
        key: 1,
        caller: "somebody".into(),
        from: "".into(),
        tenant: "default".into(),
        object: "".into(),
        detail: "".into(),
        request: "".into(),
    };
    Command::Audited {
        call: Box::new(call),
        command: Box::new(command),
    }
}

fn is_audited(command: &Command) -> bool {
    matches!(command, Command::Once { .. } | Command::Cancel { .. })
}

/// The number and hash of the record that is expected at the end of the audit log's hash chain.
#[derive(Default)]
pub struct Chain {
    last: u64,
    hash: [u8; 32],
}

impl Chain {
    /// Checks the audit records of one entry and advances the chain.
    ///
    /// `fresh` is the number of administrative requests in the entry that are not retries. Each of them must leave one
    /// record, and so must each cancellation that is not a retry.
    pub fn follow(&mut self, commands: &[Command], fresh: usize, applied: &Applied, core: &Core) -> Check {
        let mut found = 0;
        for event in &applied.events {
            let Event::Audited(record) = event else { continue };
            found += usize::from(&*record.call.action != AuditedCall::AUTOMATIC_ROLLBACK);
            if (record.number, record.hash) != (self.last + 1, record.hash_after(&self.hash)) {
                return Err(format!("record {record:?} does not follow on {}", self.last));
            }
            (self.last, self.hash) = (record.number, record.hash);
        }
        let cancels = commands
            .iter()
            .filter(|command| matches!(command, Command::Cancel { .. }));
        if !(fresh..=fresh + cancels.count()).contains(&found) {
            return Err(format!("{fresh} requests left {found} records"));
        }
        let row = core.audit();
        if (row.last, row.hash) != (self.last, self.hash) {
            return Err(format!("the chain ends at {}, not at {}", row.last, self.last));
        }
        Ok(())
    }
}
