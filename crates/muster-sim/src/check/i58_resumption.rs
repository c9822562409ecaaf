//! I58: a worker that resumes keeps exactly those of its own valid leases that it lists. No lease moves to another
//! worker or back to an earlier session. Checked against the log.

use std::collections::{BTreeMap, BTreeSet};

use crate::check::Findings;
use crate::facts::Facts;
use crate::history::{Effect, Id, ReportVerdict};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    // The session of each valid lease, by fencing token.
    let mut holders: BTreeMap<u64, Id> = BTreeMap::new();
    for (index, entry) in &facts.entries {
        let (mut expected, mut moved) = (BTreeSet::new(), BTreeSet::new());
        for effect in &entry.effects {
            match effect {
                Effect::Granted { fence, session, .. } => drop(holders.insert(*fence, *session)),
                Effect::Reported {
                    fence,
                    verdict: ReportVerdict::Accepted,
                    ..
                }
                | Effect::Revoked { fence, .. } => drop(holders.remove(fence)),
                Effect::Detached { session, .. } => holders.retain(|_, holder| holder != session),
                Effect::Resumed { session, fences } => {
                    findings.count_checked(fences.len() as u64);
                    let is_earlier = |holder: &Id| holder.0 >> 32 == session.0 >> 32 && holder < session;
                    let own = fences.iter().filter(|fence| holders.get(fence).is_some_and(is_earlier));
                    expected.extend(own.map(|fence| (*fence, *session)));
                }
                Effect::LeaseMoved { fence, session, .. } => {
                    holders.insert(*fence, *session);
                    moved.insert((*fence, *session));
                }
                _ => {}
            }
        }
        for lease @ (fence, session) in expected.symmetric_difference(&moved) {
            let verb = if moved.contains(lease) { "is wrongly" } else { "is not" };
            findings.add_violation([entry.line], || {
                format!("at index {index}, lease {fence} {verb} moved to session {session}")
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Id;
    use crate::check::by_hand::*;

    #[test]
    fn rejects_invalid_histories() {
        let (job, fence) = (id(9), 20 << 24);
        let resume = |session, fences, is_moved: bool| {
            let mut effects = vec![granted(job, fence, 1), Effect::Resumed { session, fences }];
            effects.extend(is_moved.then_some(Effect::LeaseMoved { job, fence, session }));
            applied(20, effects)
        };
        let [next, previous, foreign] = [SESSION.0 + 1, SESSION.0 - 1, SESSION.0 + (1 << 32)].map(Id);
        assert_detects(
            super::check,
            &[
                &|history| history.push(resume(next, vec![fence], false)),
                &|history| history.push(resume(next, vec![], true)),
                &|history| history.push(resume(previous, vec![fence], true)),
                &|history| history.push(resume(foreign, vec![fence], true)),
            ],
        );
    }
}
