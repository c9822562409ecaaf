//! The format of watch tokens: `mwt_` and the URL-safe base64 of the claims and their BLAKE3 message authentication code.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use muster_core::{JobId, SigningKey, TenantId, Timestamp};

const PREFIX: &str = "mwt_";
/// The encoded size of a watch token's claims: the target's type, the cancel flag, the tenant, the expiry and the
/// target's id.
const CLAIMS_BYTES: usize = 1 + 1 + 8 + 8 + 16;

/// The type of object whose progress a watch token reveals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Target {
    Job = 0,
    Batch = 1,
    Workflow = 2,
}

/// The signed contents of a watch token: the job, batch or workflow that its holder may watch, until when, and whether
/// the holder may cancel it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Claims {
    pub(super) target: Target,
    pub(super) may_cancel: bool,
    pub(super) tenant: TenantId,
    /// The time at which the token expires, on the cluster's clock.
    pub(super) expires_at: Timestamp,
    pub(super) id: JobId,
}

/// Computes the message authentication code of a watch token. It covers the cluster id, because a restored cluster has
/// the same key.
fn code(key: &SigningKey, cluster: u128, claims: &[u8]) -> blake3::Hash {
    blake3::keyed_hash(&key.0, &[&cluster.to_be_bytes(), claims].concat())
}

impl Claims {
    pub(super) fn sign(&self, key: &SigningKey, cluster: u128) -> String {
        let mut bytes = vec![self.target as u8, self.may_cancel.into()];
        bytes.extend(self.tenant.0.to_be_bytes());
        bytes.extend(self.expires_at.to_be_bytes());
        bytes.extend(self.id.0.to_be_bytes());
        bytes.extend(*code(key, cluster, &bytes).as_bytes());
        format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes))
    }

    /// Returns the claims of a token that this cluster signed, even if it has expired.
    pub(super) fn verify(token: &str, key: &SigningKey, cluster: u128) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(token.strip_prefix(PREFIX)?).ok()?;
        let (claims, presented) = bytes.split_at_checked(CLAIMS_BYTES)?;
        // `Hash` compares in constant time.
        if code(key, cluster, claims) != *presented {
            return None;
        }
        let ([target, may_cancel], rest) = claims.split_first_chunk()?;
        let (tenant, rest) = rest.split_first_chunk()?;
        let (expires_at, id) = rest.split_first_chunk()?;
        Some(Self {
            target: *[Target::Job, Target::Batch, Target::Workflow].get(usize::from(*target))?,
            may_cancel: *may_cancel != 0,
            tenant: TenantId(u64::from_be_bytes(*tenant)),
            expires_at: u64::from_be_bytes(*expires_at),
            id: JobId(u128::from_be_bytes(id.try_into().ok()?)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unmodified_token_of_this_cluster_is_valid() {
        let claims = Claims {
            target: Target::Batch,
            may_cancel: false,
            tenant: TenantId(3),
            expires_at: 9,
            id: JobId(7),
        };
        let key = SigningKey([1; 32]);
        let token = claims.sign(&key, 5);
        assert_eq!(Claims::verify(&token, &key, 5), Some(claims));
        assert_eq!(Claims::verify(&token, &key, 6), None);
        assert_eq!(Claims::verify(&token, &SigningKey([2; 32]), 5), None);
        for at in 0..token.len() {
            let mut changed = token.clone();
            changed.replace_range(at..=at, if &token[at..=at] == "A" { "B" } else { "A" });
            assert_eq!(Claims::verify(&changed, &key, 5), None, "changed at {at}");
            assert_eq!(Claims::verify(&token[..at], &key, 5), None, "truncated at {at}");
        }
    }
}
