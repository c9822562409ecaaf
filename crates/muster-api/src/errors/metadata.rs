//! What an error says to programs, beside its reason.

use std::collections::HashMap;

use muster_core::{ClusterRefusal, Refusal, Role};

use crate::convert;
use crate::convert::right_name;
use crate::errors::Error;

impl Error {
    /// Facts for programs.
    pub(crate) fn facts(&self) -> HashMap<String, String> {
        let pairs: Vec<(&str, String)> = match self {
            Self::Invalid(violation) => vec![
                ("field", violation.field.clone()),
                ("value", violation.value.clone()),
                ("allowed", violation.allowed.clone()),
            ],
            Self::TenantNotFound(name) | Self::Refused(Refusal::UnknownTenant(name) | Refusal::TenantExists(name)) => {
                vec![("tenant", name.to_string())]
            }
            Self::NotPermitted { right, role, tenant } => vec![
                ("right", right_name(*right).to_owned()),
                ("role", role.map_or("", Role::as_str).to_owned()),
                ("tenant", tenant.to_string()),
            ],
            Self::KeyRequired { login: Some(login) } => {
                vec![("issuer", login.0.clone()), ("client_id", login.1.clone())]
            }
            Self::RoleNotGiven(role) => vec![("role", role.as_str().to_owned())],
            Self::KeyNotFound(key) => vec![("key", key.clone())],
            Self::JobNotFound(job) | Self::PayloadLost(job) | Self::Refused(Refusal::UnknownJob(job)) => {
                vec![("job", job.to_string())]
            }
            Self::JobOfWorkflow { job, workflow } => vec![("job", job.to_string()), ("workflow", workflow.to_string())],
            Self::JobNotDead { job, state } => {
                vec![
                    ("job", job.to_string()),
                    ("state", convert::state_name(*state).to_owned()),
                ]
            }
            Self::Refused(Refusal::Conflict { first, what }) => {
                vec![("first_job", first.to_string()), ("field", what.to_string())]
            }
            Self::Refused(Refusal::UniqueConflict { holder, key }) => {
                vec![("holder", holder.to_string()), ("key", key.to_string())]
            }
            Self::Refused(
                Refusal::UnknownWorkflow(id) | Refusal::WorkflowConflict(id) | Refusal::WorkflowGoesOn(id),
            ) => vec![("workflow", id.to_string())],
            Self::Refused(
                Refusal::UnknownBatch(id)
                | Refusal::BatchConflict(id)
                | Refusal::BatchSealed(id)
                | Refusal::BatchCancelled(id),
            ) => vec![("batch", id.to_string())],
            Self::Refused(Refusal::EventConflict(id)) => vec![("event", id.to_string())],
            Self::Refused(Refusal::UnknownEventRule(name)) => vec![("rule", name.to_string())],
            Self::Refused(Refusal::OtherItemRefused { item }) => vec![("item", item.to_string())],
            Self::Refused(Refusal::LevelFalls { current, asked }) => {
                vec![("level", asked.to_string()), ("level_in_force", current.to_string())]
            }
            Self::Refused(Refusal::QuotaExceeded { tenant, excess }) => vec![
                ("tenant", tenant.to_string()),
                ("quota", excess.bound.as_str().to_owned()),
                ("value", excess.value.to_string()),
                ("limit", excess.limit.to_string()),
            ],
            Self::Refused(Refusal::MemoryFull(shortage)) => vec![
                ("tenant", shortage.tenant.to_string()),
                ("held", shortage.held.to_string()),
                ("wanted", shortage.wanted.to_string()),
                ("allowed", shortage.allowed.to_string()),
                ("free", shortage.free.to_string()),
                ("limit", shortage.limit.to_string()),
            ],
            Self::MemoryFull { used, limit, .. } => vec![("value", used.to_string()), ("limit", limit.to_string())],
            Self::LeaderLate { waited, lag_max, .. } => vec![
                ("what", "milliseconds of waiting on the leader".to_owned()),
                ("value", waited.as_millis().to_string()),
                ("limit", lag_max.as_millis().to_string()),
            ],
            Self::Overloaded { what, value, limit, .. } => vec![
                ("what", (*what).to_owned()),
                ("value", value.to_string()),
                ("limit", limit.to_string()),
            ],
            Self::TenantOverloads {
                tenant,
                what,
                value,
                limit,
                ..
            } => vec![
                ("tenant", tenant.to_string()),
                ("what", (*what).to_owned()),
                ("value", value.to_string()),
                ("limit", limit.to_string()),
            ],
            Self::TooMuchWaits {
                what,
                value,
                limit,
                own,
                ..
            } => vec![
                ("what", format!("{what}{}", if *own { " of this tenant" } else { "" })),
                ("value", value.to_string()),
                ("limit", limit.to_string()),
            ],
            Self::QuorumAtRisk { node, silent, .. } => {
                vec![("node", node.to_string()), ("silent", format!("{silent:?}"))]
            }
            Self::MajorityLost { silent } => vec![("silent", format!("{silent:?}"))],
            Self::CannotLead { node, .. } | Self::LeadNotTaken { node, .. } => vec![("node", node.to_string())],
            Self::Refused(Refusal::Cluster(refusal)) => cluster_facts(refusal),
            _ => Vec::new(),
        };
        pairs.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
    }
}

fn cluster_facts(refusal: &ClusterRefusal) -> Vec<(&'static str, String)> {
    match refusal {
        ClusterRefusal::NodeIdUsed { node, next } => vec![("node", node.to_string()), ("next", next.to_string())],
        ClusterRefusal::ChangeUnderWay { id, change } => {
            vec![("change_id", id.to_string()), ("change", change.to_string())]
        }
        ClusterRefusal::AddressTaken { address, node } => {
            vec![("address", address.to_string()), ("node", node.to_string())]
        }
        ClusterRefusal::UnknownNode { node }
        | ClusterRefusal::NodeRemoved { node, .. }
        | ClusterRefusal::LastVoter { node }
        | ClusterRefusal::LastUndrained { node }
        | ClusterRefusal::NotVoter { node }
        | ClusterRefusal::AlreadyVoter { node } => vec![("node", node.to_string())],
        _ => Vec::new(),
    }
}
