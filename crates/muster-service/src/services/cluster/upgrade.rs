//! Reports the feature levels that the members support, and activates a level.

use muster_core::{Command, Reply};
use muster_proto::v1;
use muster_raft::MemberLevel;

use crate::api::{Api, unexpected};
use crate::caller::Caller;
use crate::errors::Error;

impl Api {
    #[expect(clippy::unused_async, reason = "all handlers have the same signature")]
    pub(crate) async fn get_upgrade(
        &self,
        _: Caller,
        _: v1::GetUpgradeRequest,
    ) -> Result<v1::GetUpgradeResponse, Error> {
        let members = self.raft().member_levels();
        Ok(v1::GetUpgradeResponse {
            level: self.raft().read(muster_core::Core::level),
            level_possible: highest_common_level(&members).unwrap_or(0),
            members: members.into_iter().map(member).collect(),
        })
    }

    pub(crate) async fn upgrade(
        &self,
        caller: Caller,
        request: v1::UpgradeRequest,
    ) -> Result<v1::UpgradeResponse, Error> {
        // Catch up first, so that `level_before` is not stale.
        self.linearize(caller.deadline).await?;
        let level_before = self.raft().read(muster_core::Core::level);
        let level = level_to_activate(&self.raft().member_levels(), request.level)?;
        match self.propose(Command::SetLevel { level }, caller.deadline).await? {
            Reply::Done => Ok(v1::UpgradeResponse { level, level_before }),
            other => Err(unexpected(&other)),
        }
    }
}

/// Returns the highest feature level that all members support, or `None` if any member has not reported recently.
fn highest_common_level(members: &[MemberLevel]) -> Option<u32> {
    let levels: Option<Vec<u32>> = members
        .iter()
        .map(|member| Some(member.understands.as_ref()?.1))
        .collect();
    levels?.into_iter().min()
}

/// Returns the feature level to activate, if every member supports it. A request for 0 selects the highest such level.
fn level_to_activate(members: &[MemberLevel], requested: u32) -> Result<u32, Error> {
    let objection = |member: &MemberLevel| match &member.understands {
        None => Some(format!("node {} has not responded recently", member.node)),
        Some((version, level)) if requested > *level => Some(format!(
            "node {} runs version {version}, which supports feature levels up to {level}",
            member.node
        )),
        Some(_) => None,
    };
    let against: Vec<_> = members.iter().filter_map(objection).collect();
    match highest_common_level(members) {
        Some(level) if requested == 0 => Ok(level),
        _ if against.is_empty() => Ok(requested),
        _ => Err(Error::LevelUnsupported {
            level: requested,
            against: against.join("; "),
        }),
    }
}

fn member(member: MemberLevel) -> v1::MemberLevel {
    let (version, level_max) = member.understands.unwrap_or_default();
    v1::MemberLevel {
        node_id: member.node,
        version,
        level_max,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn level_requires_support_of_every_member() {
        let members = |levels: [Option<u32>; 3]| -> Vec<_> {
            let understands = |level: Option<u32>| level.map(|level| ("1.0".to_owned(), level));
            (1..)
                .zip(levels)
                .map(|(node, level)| MemberLevel {
                    node,
                    understands: understands(level),
                })
                .collect()
        };
        let all = members([Some(2), Some(3), Some(2)]);
        assert_eq!(
            (
                level_to_activate(&all, 0).ok(),
                level_to_activate(&all, 2).ok(),
                level_to_activate(&all, 1).ok()
            ),
            (Some(2), Some(2), Some(1))
        );
        let refused = level_to_activate(&all, 3).unwrap_err().to_string();
        assert!(
            refused.contains("node 1 runs version 1.0") && !refused.contains("node 2"),
            "{refused}"
        );
        let silent = members([Some(2), None, Some(2)]);
        for requested in [0, 2] {
            let refused = level_to_activate(&silent, requested).unwrap_err().to_string();
            assert!(refused.contains("node 2 has not responded recently"), "{refused}");
        }
    }
}
