//! Computes the ideal fair division of worker slots among tenants, treating jobs as infinitely divisible (a fluid
//! model).

use std::collections::BTreeMap;

/// A job that is enqueued during a fairness test, `after` milliseconds after the previous job.
#[derive(Clone, Debug)]
pub(super) struct Arrival {
    pub(super) after: u64,
    pub(super) tenant: usize,
    pub(super) queue: usize,
    pub(super) slots: u32,
    pub(super) run: u64,
}

/// The workers, weights and slot guarantees of a fairness test, which stay fixed while it runs.
#[derive(Clone, Debug)]
pub(super) struct Fleet {
    /// The number of slots of each worker.
    pub(super) workers: Vec<u32>,
    /// The weight of each tenant.
    pub(super) weights: Vec<u32>,
    /// The guaranteed slots of each tenant.
    pub(super) guarantees: Vec<u32>,
    /// The fair-share weight of each tenant's second queue, or 0 for none. The first queue never has a weight.
    pub(super) queue_weight: u32,
}

impl Fleet {
    pub(super) fn slots(&self) -> u32 {
        self.workers.iter().sum()
    }

    pub(super) fn line_weight(&self, queue: usize) -> u32 {
        match (queue, self.queue_weight) {
            (1, weight) if weight > 0 => weight,
            _ => 100,
        }
    }

    /// Returns the index of the queue's line (the group of queues that receives one share of a tenant's time). Without
    /// queue weights, all queues are in line 0.
    pub(super) fn line(&self, queue: usize) -> usize {
        if self.queue_weight == 0 { 0 } else { queue }
    }
}

/// The worker time received, in slots × ms, keyed by tenant and line (a group of queues with one fair share).
pub(super) type Service = BTreeMap<(usize, usize), f64>;

/// Divides `capacity` by water filling among claimants, each given as (weight, floor, demand). No claimant receives
/// more than its demand. Each receives at least the smaller of its floor and its demand, unless the capacity is too
/// small for that, in which case the capacity is divided by weight up to those amounts.
pub(super) fn fill(capacity: f64, demands: &[(f64, f64, f64)]) -> Vec<f64> {
    let floors: f64 = demands.iter().map(|(_, floor, want)| floor.min(*want)).sum();
    let parts = |level: f64| {
        let part = |(weight, floor, want): &(f64, f64, f64)| {
            if floors > capacity {
                floor.min(*want).min(weight * level)
            } else {
                want.min(floor.max(weight * level))
            }
        };
        demands.iter().map(part).collect::<Vec<f64>>()
    };
    // The total allocation is a piecewise linear function of the water level. Its breakpoints are where a claimant
    // rises above its floor or reaches its demand.
    let breakpoints = demands
        .iter()
        .flat_map(|(weight, floor, want)| [floor / weight, want / weight]);
    let mut breakpoints: Vec<f64> = breakpoints.collect();
    breakpoints.sort_by(f64::total_cmp);
    let mut low = 0.0;
    for high in breakpoints {
        let [below, above] = [low, high].map(|level| parts(level).iter().sum::<f64>());
        if above >= capacity && above > below {
            return parts(low + (high - low) * (capacity - below).max(0.0) / (above - below));
        }
        low = high;
    }
    parts(low)
}

/// The ideal scheduler, which treats jobs as infinitely divisible.
#[derive(Default)]
pub(super) struct Ideal {
    pub(super) now: f64,
    /// The slots and remaining work of each unfinished job, oldest first, keyed by tenant and line (a group of queues
    /// with one fair share).
    pub(super) lines: BTreeMap<(usize, usize), Vec<(f64, f64)>>,
    pub(super) service: Service,
}

impl Ideal {
    /// Returns the number of slots, possibly fractional, that each job receives when `slots` are divided fairly. The
    /// keys and order are those of `self.lines`.
    fn rates(&self, fleet: &Fleet, slots: u32) -> BTreeMap<(usize, usize), Vec<f64>> {
        let demand = |line: &(usize, usize)| self.lines[line].iter().map(|(slots, _)| *slots).sum::<f64>();
        let tenants: Vec<usize> = (0..fleet.weights.len()).collect();
        let of = |tenant: usize| self.lines.keys().filter(move |line| line.0 == tenant);
        let demands: Vec<_> = tenants
            .iter()
            .map(|tenant| {
                let [weight, floor] = [&fleet.weights, &fleet.guarantees].map(|all| f64::from(all[*tenant]));
                (weight, floor, of(*tenant).map(demand).sum())
            })
            .collect();
        let parts = fill(f64::from(slots), &demands);
        let mut rates = BTreeMap::new();
        for tenant in tenants {
            let lines: Vec<_> = of(tenant).copied().collect();
            let demands: Vec<_> = lines
                .iter()
                .map(|line| (f64::from(fleet.line_weight(line.1)), 0.0, demand(line)))
                .collect();
            for (line, mut part) in lines.iter().zip(fill(parts[tenant], &demands)) {
                let jobs = self.lines[line].iter().map(|(slots, _)| {
                    let rate = slots.min(part);
                    part -= rate;
                    rate
                });
                rates.insert(*line, jobs.collect());
            }
        }
        rates
    }

    /// Advances the model to time `until`, with a capacity of `slots`.
    pub(super) fn run_until(&mut self, until: f64, fleet: &Fleet, slots: u32) {
        while self.now < until {
            let rates = self.rates(fleet, slots);
            let mut step = until - self.now;
            for (line, jobs) in &self.lines {
                for ((_, left), rate) in jobs.iter().zip(&rates[line]) {
                    if *rate > 1e-12 {
                        step = step.min(left / rate);
                    }
                }
            }
            for (line, jobs) in &mut self.lines {
                for ((_, left), rate) in jobs.iter_mut().zip(&rates[line]) {
                    *left -= rate * step;
                    *self.service.entry(*line).or_default() += rate * step;
                }
                jobs.retain(|(_, left)| *left > 1e-6);
            }
            self.now += step.max(1e-9);
        }
    }
}

#[test]
fn water_filling_respects_weights_floors_and_demands() {
    let without = |demands: [(f64, f64); 2]| fill(10.0, &demands.map(|(weight, want)| (weight, 0.0, want)));
    assert_eq!(without([(1.0, 100.0), (1.0, 100.0)]), [5.0, 5.0]);
    assert_eq!(without([(3.0, 100.0), (1.0, 100.0)]), [7.5, 2.5]);
    assert_eq!(without([(3.0, 3.0), (1.0, 100.0)]), [3.0, 7.0]);
    assert_eq!(without([(1.0, 2.0), (1.0, 3.0)]), [2.0, 3.0]);
    let two = |a, b| fill(10.0, &[a, b]);
    assert_eq!(
        two((1.0, 8.0, 100.0), (3.0, 0.0, 100.0)),
        [8.0, 2.0],
        "a floor above the share"
    );
    assert_eq!(
        two((1.0, 2.0, 100.0), (3.0, 0.0, 99.0)),
        [2.5, 7.5],
        "a floor below the share"
    );
    assert_eq!(
        two((1.0, 8.0, 3.0), (1.0, 0.0, 100.0)),
        [3.0, 7.0],
        "what is not used is lent"
    );
    assert_eq!(
        two((1.0, 8.0, 100.0), (3.0, 0.0, 1.0)),
        [9.0, 1.0],
        "a floor is no ceiling"
    );
    assert_eq!(
        two((1.0, 8.0, 100.0), (1.0, 12.0, 100.0)),
        [5.0, 5.0],
        "too much is guaranteed"
    );
    assert_eq!(two((1.0, 2.0, 100.0), (1.0, 12.0, 100.0)), [2.0, 8.0], "to one of them");
}
