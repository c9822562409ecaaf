//! Runs the simulator with fixed seeds.

use std::collections::{BTreeMap, BTreeSet};

use muster_sim::history::{Effect, FaultKind, Id, Reader, Record};
use muster_sim::sim::{self, Mode, Options, Outcome};

fn options(seed: u64) -> Options {
    let mode = if seed.is_multiple_of(3) {
        Mode::Liveness
    } else {
        Mode::Safety
    };
    Options {
        seed,
        calls: 400,
        mode,
        judged: true,
        recounts: true,
    }
}

fn findings(outcome: &Outcome) -> String {
    let tally = outcome.tally.as_ref().map_or_default(ToString::to_string);
    format!("{:?}\n{tally}", outcome.failures)
}

#[test]
fn fixed_seeds_pass_and_use_every_feature() {
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    for seed in 0..100 {
        let outcome = sim::run(options(seed), None);
        assert!(outcome.good(), "seed {seed}: {}", findings(&outcome));
        let (tally, stats) = (outcome.tally.unwrap(), outcome.stats);
        let outages = tally
            .verdicts
            .iter()
            .find(|verdict| verdict.id == "I45")
            .unwrap()
            .judged;
        let faults = [
            ("checked outage", outages),
            (
                "passage of days",
                stats.faults.get(&FaultKind::Days).map_or(0, |counts| counts.1),
            ),
            ("restart near the memory limit", stats.restarts_near_memory_limit),
        ];
        for (feature, count) in tally.coverage.into_iter().chain(faults) {
            *counts.entry(feature).or_default() += count;
        }
    }
    counts.retain(|_, count| *count == 0);
    assert!(
        counts.is_empty(),
        "features that never took effect: {:?}",
        counts.keys()
    );
}

#[test]
fn same_seed_produces_same_trace() {
    let traces = |judged| {
        let run = |seed| {
            let options = Options {
                judged,
                ..options(seed)
            };
            sim::run(options, None).trace
        };
        (0..20).map(run).collect::<Vec<_>>()
    };
    let first = traces(true);
    assert_eq!(first, traces(true));
    assert_eq!(first, traces(false), "looking on changes nothing");
    assert!(first.windows(2).all(|pair| pair[0] != pair[1]));
}

#[test]
fn history_file_yields_same_verdicts() {
    let mut text = Vec::new();
    let outcome = sim::record(options(1), None, &mut text);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("history.jsonl");
    std::fs::write(&path, &text).unwrap();
    let tally = muster_sim::check_file(&path, |_| {}).unwrap();
    assert_eq!(outcome.tally.map(|tally| tally.to_string()), Some(tally.to_string()));
    assert_eq!(tally.violations(), 0, "{tally}");
}

#[test]
fn each_tick_fires_once_through_a_thousand_leader_kills() {
    let options = Options {
        // Two extra kills, because the schedules are deleted while their last ticks may still be pending.
        calls: 1_002,
        mode: Mode::Ticks,
        ..options(2)
    };
    let mut text = Vec::new();
    let outcome = sim::record(options, None, &mut text);
    assert!(outcome.good(), "{}", findings(&outcome));
    assert_eq!(outcome.stats.faults[&FaultKind::Kill], (1_002, 1_002));
    let reader = Reader::new(&text[..]).unwrap();
    let epoch = reader.header.epoch_ms;
    let mut seconds: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
    let mut fired_before_kill = BTreeSet::new();
    for record in reader {
        let Record::Applied(entry) = record.unwrap().1 else {
            continue;
        };
        for effect in entry.effects {
            let Effect::Ticked {
                schedule, first, job, ..
            } = effect
            else {
                continue;
            };
            let second = (first - epoch) / 1_000;
            seconds.entry(schedule).or_default().push(second);
            // The leader of term N is killed in second N.
            if entry.term == second && job != Id::default() {
                fired_before_kill.insert(second);
            }
        }
    }
    assert_eq!(seconds.len(), 3);
    for mut decided in seconds.into_values() {
        decided.retain(|second| (1..=1_000).contains(second));
        decided.sort_unstable();
        assert_eq!(decided, (1..=1_000).collect::<Vec<_>>());
    }
    let count = fired_before_kill.len();
    assert!(
        (100..900).contains(&count),
        "the kills miss the ticks: {count} came first"
    );
}
