//! Generates ids and random seeds, which the deterministic core cannot do itself.

use muster_core::{JobId, Timestamp};
use rand::{RngExt, SeedableRng, rngs::SmallRng};

/// Returns an id that depends only on `parts`, and has the form of a version 4 UUID.
pub(crate) fn derive_id(parts: &[&[u8]]) -> u128 {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(&(part.len() as u64).to_le_bytes()).update(part);
    }
    let mut bytes = [0; 16];
    hasher.finalize_xof().fill(&mut bytes);
    uuid::Builder::from_random_bytes(bytes).into_uuid().as_u128()
}

/// Generates ids for the jobs of one call. The ids from one generator are strictly increasing.
pub(crate) struct IdGenerator {
    random: SmallRng,
    last: u128,
}

impl IdGenerator {
    pub(crate) fn new() -> Self {
        // Seed from the thread's cryptographic generator, so that two nodes never share a sequence.
        Self {
            random: SmallRng::from_rng(&mut rand::rng()),
            last: 0,
        }
    }

    /// Returns a version 7 UUID that is greater than all previous ids from this generator.
    pub(crate) fn job_id(&mut self, now: Timestamp) -> JobId {
        let mut bytes = [0; 10];
        self.random.fill(&mut bytes);
        let mut id = uuid::Builder::from_unix_timestamp_millis(now, &bytes)
            .into_uuid()
            .as_u128();
        if id <= self.last {
            // Within the same millisecond, increment the 62 low random bits, which follow the version and variant.
            id = self.last + 1 + u128::from(bytes[9]);
        }
        self.last = id;
        JobId(id)
    }

    /// Returns a random seed for the jitter of a job's retry backoff.
    pub(crate) fn seed(&mut self) -> u64 {
        self.random.random()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_increasing_version_7_uuids() {
        let mut generator = IdGenerator::new();
        let ids: Vec<_> = (0..1_000)
            .map(|step| generator.job_id(1_700_000_000_000 + step / 100))
            .collect();
        assert!(ids.windows(2).all(|pair| pair[0] < pair[1]));
        assert!(ids.iter().all(|id| uuid::Uuid::from_u128(id.0).get_version_num() == 7));
    }
}
