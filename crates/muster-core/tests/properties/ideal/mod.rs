//! Compares the scheduler with an ideal max-min fair allocation.
//!
//! The ideal continuously divides the busy worker slots among active tenants by weight, and redistributes unused
//! capacity (water filling). Each tenant receives at least its guarantee, and oversubscribed guarantees are divided by
//! weight. A tenant's lines (groups of queues with one share each) share in the same way, and each line runs its jobs
//! in order of arrival. The test compares the cumulative slot time of each tenant and line at every start and end of a
//! job.
//!
//! A real scheduler deviates because jobs are not preempted. The unit of error is a *round*: all slots for the longest
//! run time. A tenant must stay within `tenants + 1` rounds of the ideal, and a line within `tenants + 2`.

mod fluid;
mod real;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};
use xxhash_rust::xxh3::xxh3_64;

use self::fluid::{Arrival, Fleet};
use self::real::error;

/// Returns a test case in which two tenants of equal weight overload one worker. One tenant has single-slot jobs in two
/// queues with weights 1:4, and the other has multi-slot jobs. The run times are similar, but vary so that jobs finish
/// at different times.
fn busy() -> (Fleet, Vec<Arrival>) {
    let fleet = Fleet {
        workers: vec![8],
        weights: vec![100, 100],
        guarantees: vec![0, 0],
        queue_weight: 400,
    };
    let arrivals = (0..1_200).map(|number: u64| Arrival {
        after: 1 + number % 7,
        tenant: usize::from(number % 6 == 5),
        queue: (number % 2) as usize,
        slots: if number % 6 == 5 { 4 } else { 1 },
        run: 90 + number * 7 % 20,
    });
    (fleet, arrivals.collect())
}

/// Returns a test case with one worker and an initial backlog of single-slot jobs, where `jobs` is the number of jobs
/// per tenant. The tenants' jobs arrive in turns, so all tenants compete until one runs out of jobs.
fn backlog(weights: &[u32], guarantees: &[u32], jobs: &[usize]) -> (Fleet, Vec<Arrival>) {
    let fleet = Fleet {
        workers: vec![8],
        weights: weights.to_vec(),
        guarantees: guarantees.to_vec(),
        queue_weight: 0,
    };
    let most = jobs.iter().max().copied().unwrap_or(0);
    let rounds = (0..most).flat_map(|round| (0..jobs.len()).filter(move |tenant| round < jobs[*tenant]));
    let arrivals = rounds.zip(0_u64..).map(|(tenant, number)| Arrival {
        after: 0,
        tenant,
        queue: 0,
        slots: 1,
        run: 90 + number * 7 % 20,
    });
    (fleet, arrivals.collect())
}

/// Returns a test case in which two tenants share two slots, one of which is guaranteed to the first tenant. Run times
/// vary up to twice their mean.
fn one_slot_guaranteed() -> (Fleet, Vec<Arrival>) {
    let (mut fleet, mut arrivals) = backlog(&[110, 100], &[1, 0], &[900, 900]);
    fleet.workers = vec![2];
    for (arrival, number) in arrivals.iter_mut().zip(0_u64..) {
        arrival.run = 1 + xxh3_64(&number.to_le_bytes()) % 400;
    }
    (fleet, arrivals)
}

/// Returns the fixed test cases, each with a description.
fn cases() -> [(&'static str, (Fleet, Vec<Arrival>)); 6] {
    [
        ("a guarantee of one slot, and uneven runs", one_slot_guaranteed()),
        ("queues and wide jobs", busy()),
        (
            "a guarantee above the share, until another tenant has no more",
            backlog(&[100, 400, 100], &[3, 0, 0], &[900, 300, 900]),
        ),
        (
            "a guarantee that is the share",
            backlog(&[100, 100], &[4, 0], &[900, 900]),
        ),
        (
            "others beside a guarantee above the share",
            backlog(&[100, 400, 100], &[5, 0, 0], &[900, 500, 500]),
        ),
        (
            "more is guaranteed than there is",
            backlog(&[100, 300, 100], &[8, 8, 1], &[400, 900, 400]),
        ),
    ]
}

#[test]
fn busy_fleets_stay_close_to_ideal() {
    for (what, (fleet, arrivals)) in cases() {
        let (off, off_line) = error(&fleet, &arrivals).expect("good workers");
        println!("{what}: off by {off:.2} and {off_line:.2} rounds of all slots for the longest run");
        assert!(off <= 3.0 && off_line <= 4.0, "{what}: {off} and {off_line} rounds off");
    }
}

fn fleet_and_arrivals() -> impl Strategy<Value = (Fleet, Vec<Arrival>)> {
    let tenant = (1..500u32, prop_oneof![2 => Just(0u32), 1 => 1..6u32]);
    let fleet = (
        vec(1..9u32, 1..4),
        vec(tenant, 1..5),
        prop_oneof![Just(0u32), 1..500u32],
    );
    let fleet = fleet.prop_map(|(workers, tenants, queue_weight)| Fleet {
        workers,
        weights: tenants.iter().map(|(weight, _)| *weight).collect(),
        guarantees: tenants.iter().map(|(_, guarantee)| *guarantee).collect(),
        queue_weight,
    });
    // Some runs have a light load, and most are overloaded.
    let pace = prop_oneof![1 => Just(100u64), 2 => Just(20u64), 2 => Just(3u64)];
    (fleet, pace).prop_flat_map(|(fleet, pace)| {
        // Do not combine guarantees with multi-slot jobs. Such a job can start under a guarantee although it needs more
        // slots than remain of it, which the fluid model cannot represent.
        let guaranteed = fleet.guarantees.iter().any(|slots| *slots > 0);
        let widest = fleet.workers.iter().copied().max().unwrap_or(1);
        let widest = if guaranteed { 1 } else { widest };
        let slots = prop_oneof![3 => Just(1u32), 1 => 1..=widest];
        let arrival = (0..pace, 0..fleet.weights.len(), 0..2usize, slots, 1..400u64);
        let arrival = arrival.prop_map(|(after, tenant, queue, slots, run)| Arrival {
            after,
            tenant,
            queue,
            slots,
            run,
        });
        (Just(fleet), vec(arrival, 50..600))
    })
}

/// Checks that the scheduler stays close to the ideal fair allocation for random arrivals, run times, weights and
/// workers, with either guarantees or multi-slot jobs.
#[test]
fn random_fleets_stay_close_to_ideal() {
    let defaults = Config::default();
    let mut runner = TestRunner::new(Config {
        cases: crate::cases(150),
        failure_persistence: None,
        max_shrink_iters: defaults.max_shrink_iters.min(2_000),
        ..defaults
    });
    let seen = std::cell::RefCell::new(Vec::new());
    let result = runner.run(&fleet_and_arrivals(), |(fleet, arrivals)| {
        let (off, off_line) = error(&fleet, &arrivals).map_err(TestCaseError::fail)?;
        seen.borrow_mut().push((off, off_line));
        let tenants = fleet.weights.len() as f64;
        prop_assert!(
            off <= tenants + 1.0 && off_line <= tenants + 2.0,
            "{off} and {off_line} rounds off"
        );
        Ok(())
    });
    let mut seen = seen.into_inner();
    seen.sort_by(|a, b| a.0.total_cmp(&b.0));
    let worst_line = seen.iter().map(|(_, line)| *line).fold(0.0, f64::max);
    if let (Some(median), Some(worst)) = (seen.get(seen.len() / 2), seen.last()) {
        println!(
            "{} runs: tenants off by {:.2} rounds in the median and {:.2} at most, lines by {worst_line:.2}",
            seen.len(),
            median.0,
            worst.0
        );
    }
    result.expect("all are near the ideal");
}
