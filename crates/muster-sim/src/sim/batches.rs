//! Simulated batch calls. Clients share a few batches, so that enqueues race with seals and cancellations.

use muster_core::{BatchCommand, Entrance, JobId, NewBatch, Occasion};

use crate::history::OperationKind;
use crate::sim::calls::{Call, enqueue, name, new_id, other, plain};
use crate::sim::rng::Rng;
use crate::sim::world::World;

impl World<'_> {
    pub(super) fn batch(&mut self, tenant: &str, rng: &mut Rng) -> Call {
        if self.batches.len() < 2 {
            return self.open_batch(tenant, None, rng);
        }
        let at = rng.below(self.batches.len() as u64) as usize;
        let (id, tenant) = self.batches[at].clone();
        match rng.below(20) {
            0..2 => self.open_batch(&tenant, Some(id), rng),
            2..7 => {
                // Some are used again.
                if rng.percent(80) {
                    self.batches.remove(at);
                }
                if rng.percent(80) {
                    return other(OperationKind::SealBatch, id, BatchCommand::Seal { tenant, id }.into());
                }
                let grace = rng.percent(50).then(|| rng.below(300));
                other(
                    OperationKind::CancelBatch,
                    id,
                    BatchCommand::Cancel { tenant, id, grace }.into(),
                )
            }
            _ => {
                let mut spec = self.keyless(&tenant, new_id(rng), rng);
                spec.put_in_batch(id, Entrance::Outside);
                enqueue(spec)
            }
        }
    }

    fn open_batch(&mut self, tenant: &str, parent: Option<JobId>, rng: &mut Rng) -> Call {
        let id = new_id(rng);
        let mut occasions = vec![Occasion::Failure, Occasion::Complete, Occasion::Success];
        occasions.retain(|_| rng.percent(80));
        self.batches.push((id, name(tenant)));
        let batch = NewBatch {
            tenant: name(tenant),
            id,
            name: name("by script"),
            parent,
            callbacks: vec![plain(tenant, JobId(0)); occasions.len()],
            occasions,
        };
        other(OperationKind::OpenBatch, id, BatchCommand::Open(batch).into())
    }
}
