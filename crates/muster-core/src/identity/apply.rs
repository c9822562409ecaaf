//! Applies commands for API keys.

use std::sync::Arc;

use super::{Grant, IdentityCommand, KeyId, KeyRow, Role};
use crate::apply::out_of_range;
use crate::core::Core;
use crate::level::Feature;
use crate::protocol::hash::Effect;
use crate::protocol::ids::{Name, TenantId, Timestamp};
use crate::protocol::reply::{Refusal, Reply};
use crate::storage::stored_text::worded;

/// The maximum number of API keys in the cluster and per tenant, of role grants per key, and of bytes in a key's name.
const KEYS_MAX: usize = 200_000;
const TENANT_KEYS_MAX: usize = 1_000;
const GRANTS_MAX: usize = 64;
const NAME_MAX: usize = 128;

impl Core {
    pub(crate) fn identity_command(&mut self, command: IdentityCommand) -> Result<Reply, Refusal> {
        match command {
            IdentityCommand::CreateKey {
                id,
                hash,
                name,
                grants,
                expires_at,
                provisioning,
            } => self.create_key(KeyRow {
                id,
                hash,
                name,
                grants,
                created_at: self.meta.now,
                expires_at,
                used_at: 0,
                provisioning,
            })?,
            IdentityCommand::RevokeKey { id } => self.remove_key(id),
            IdentityCommand::UseKeys { ids, hour } => self.use_keys(&ids, hour),
        }
        Ok(Reply::Done)
    }

    fn create_key(&mut self, row: KeyRow) -> Result<(), Refusal> {
        if let Some(known) = self.key(row.id) {
            // Either the command is a retry, or its id was not chosen at random.
            return if known.hash == row.hash {
                Ok(())
            } else {
                Err(out_of_range("id", row.id, "an id that no other key has"))
            };
        }
        if row.name.len() > NAME_MAX {
            return Err(out_of_range("name", row.name.len(), "at most 128 bytes"));
        }
        if row.provisioning.is_some() {
            self.needs(Feature::Provisioning)?;
        }
        self.check_grants(&row.grants)?;
        let now = self.meta.now;
        if self.identity.keys.len() >= KEYS_MAX {
            self.forget_expired(|_| true, now);
        }
        if self.identity.keys.len() >= KEYS_MAX {
            return Err(out_of_range(
                "keys",
                KEYS_MAX + 1,
                &worded!(
                    self,
                    "200000 keys in all; revoke some",
                    "at most 200000 keys per cluster; revoke unused keys"
                ),
            ));
        }
        self.add_key(row);
        Ok(())
    }

    fn check_grants(&mut self, grants: &[Grant]) -> Result<(), Refusal> {
        let mut tenants: Vec<Option<TenantId>> = grants.iter().map(|grant| grant.tenant).collect();
        tenants.sort_unstable();
        tenants.dedup();
        let are_distinct = tenants.len() == grants.len() && (grants.len() == 1 || !tenants.contains(&None));
        if !(1..=GRANTS_MAX).contains(&grants.len()) || !are_distinct {
            let allowed = &worded!(
                self,
                "1 to 64, each tenant once, and one for all tenants alone",
                "1 to 64 roles with at most one per tenant, or a single role for all tenants"
            );
            return Err(out_of_range("grants", grants.len(), allowed));
        }
        for grant in grants {
            let Some(tenant) = grant.tenant else { continue };
            if grant.role == Role::ClusterAdmin {
                return Err(out_of_range(
                    "role",
                    grant.role.as_str(),
                    &worded!(
                        self,
                        "for all tenants only",
                        "a role other than cluster-admin, which can only be granted for all tenants"
                    ),
                ));
            }
            let name: Name = match self.tenant_name(tenant) {
                Some(name) => name.clone(),
                None => return Err(Refusal::UnknownTenant(tenant.0.to_string().as_str().into())),
            };
            let full = |core: &Self| {
                core.identity
                    .of_tenant
                    .get(&tenant)
                    .is_some_and(|count| *count >= TENANT_KEYS_MAX)
            };
            if full(self) {
                self.forget_expired(|row| super::tenants(row).any(|named| named == tenant), self.meta.now);
            }
            if full(self) {
                let allowed = worded!(
                    self,
                    "1000 keys for tenant {name:?}; revoke some",
                    "at most 1000 keys for tenant {name:?}; revoke unused keys"
                );
                return Err(out_of_range("keys", TENANT_KEYS_MAX + 1, &allowed));
            }
        }
        Ok(())
    }

    /// Removes a tenant's role grants from all API keys. Returns the number of keys that were deleted because they had
    /// no other grant.
    pub(crate) fn forget_keys_of(&mut self, tenant: TenantId) -> u64 {
        let named = |row: &&KeyRow| super::tenants(row).any(|named| named == tenant);
        let rows: Vec<KeyRow> = self.keys().filter(named).cloned().collect();
        let mut gone = 0;
        for row in rows {
            self.remove_key(row.id);
            let others = row.grants.iter().filter(|grant| grant.tenant != Some(tenant));
            let grants: Arc<[Grant]> = others.copied().collect();
            if grants.is_empty() {
                gone += 1;
            } else {
                self.add_key(KeyRow { grants, ..row });
            }
        }
        gone
    }

    /// Removes the expired API keys that `which` selects. Expired keys stay listed until a limit on the number of keys
    /// is reached.
    fn forget_expired(&mut self, which: impl Fn(&KeyRow) -> bool, now: Timestamp) {
        let expired = |row: &&KeyRow| row.expires_at != 0 && row.expires_at <= now && which(row);
        let ids: Vec<KeyId> = self.keys().filter(expired).map(|row| row.id).collect();
        for id in ids {
            self.remove_key(id);
        }
    }

    fn use_keys(&mut self, ids: &[KeyId], hour: Timestamp) {
        for id in ids {
            if self.key(*id).is_some_and(|row| row.used_at < hour) {
                self.identity.keys.change(id, |row| row.used_at = hour);
                self.effects.note(Effect::KeyUsed, *id, hour);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::*;
    use crate::*;

    fn create(id: KeyId, tenants: &[Option<u64>], role: Role) -> Command {
        let grant = |tenant: &Option<u64>| Grant {
            tenant: tenant.map(TenantId),
            role,
        };
        let command = IdentityCommand::CreateKey {
            id,
            hash: [id as u8; 32],
            name: "ci".into(),
            grants: tenants.iter().map(grant).collect(),
            expires_at: 0,
            provisioning: None,
        };
        Command::Identity(Box::new(command))
    }

    fn refused(bed: &mut Harness, command: Command) -> bool {
        let refused = matches!(bed.one(command), Reply::Refused(_));
        bed.core.check_invariants().unwrap();
        refused
    }

    #[test]
    fn key_is_created_used_and_revoked_idempotently() {
        let mut bed = Harness::new();
        let key = create(7, &[Some(1)], Role::Producer);
        assert!(!refused(&mut bed, key.clone()) && !refused(&mut bed, key));
        let first = bed.core.keys_revision();
        for hour in [3_600_000, 0] {
            let command = IdentityCommand::UseKeys { ids: vec![7, 8], hour };
            assert!(!refused(&mut bed, Command::Identity(Box::new(command))));
        }
        assert_eq!(bed.core.key(7).map(|row| row.used_at), Some(3_600_000));
        assert_eq!(bed.core.keys_revision(), first, "nobody has to look again");
        let restored = Core::restore(bed.core.rows()).unwrap();
        restored.check_invariants().unwrap();
        assert_eq!(restored.key(7), bed.core.key(7));
        let revoke = Command::Identity(Box::new(IdentityCommand::RevokeKey { id: 7 }));
        assert!(!refused(&mut bed, revoke.clone()) && !refused(&mut bed, revoke));
        assert!(bed.core.key(7).is_none() && bed.core.keys_revision() != first);
    }

    #[test]
    fn invalid_key_is_rejected() {
        let mut bed = Harness::new();
        let wrong: [(&[Option<u64>], Role); 5] = [
            (&[], Role::Viewer),
            (&[Some(1), Some(1)], Role::Viewer),
            (&[Some(1), None], Role::Viewer),
            (&[Some(99)], Role::Viewer),
            (&[Some(1)], Role::ClusterAdmin),
        ];
        for (tenants, role) in wrong {
            assert!(refused(&mut bed, create(7, tenants, role)), "{tenants:?} {role:?}");
        }
        assert!(!refused(&mut bed, create(7, &[None], Role::ClusterAdmin)));
        let Command::Identity(mut other) = create(7, &[None], Role::Viewer) else {
            panic!("a key");
        };
        if let IdentityCommand::CreateKey { hash, .. } = &mut *other {
            *hash = [1; 32];
        }
        assert!(refused(&mut bed, Command::Identity(other)), "another key has the id");
    }

    #[test]
    fn tenant_key_limit_evicts_expired_keys() {
        let mut bed = Harness::new();
        let replies = bed.all((0..1_000).map(|id| create(id, &[Some(1)], Role::Worker)).collect());
        assert!(replies.iter().all(|reply| *reply == Reply::Done));
        assert!(refused(&mut bed, create(2_000, &[Some(1)], Role::Worker)));
        assert!(
            !refused(&mut bed, create(2_000, &[Some(2)], Role::Worker)),
            "others have room"
        );
        let revoke = Command::Identity(Box::new(IdentityCommand::RevokeKey { id: 1 }));
        assert!(!refused(&mut bed, revoke));
        let Command::Identity(mut short_lived) = create(2_001, &[Some(1)], Role::Worker) else {
            panic!("a key");
        };
        if let IdentityCommand::CreateKey { expires_at, .. } = &mut *short_lived {
            *expires_at = 1;
        }
        assert!(!refused(&mut bed, Command::Identity(short_lived)));
        assert!(!refused(&mut bed, create(2_002, &[Some(1)], Role::Worker)));
        assert!(bed.core.key(2_001).is_none());
    }
}
