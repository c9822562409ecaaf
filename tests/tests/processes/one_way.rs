//! Tests that the cluster stays available when network links between nodes fail permanently in one direction.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

use std::time::Duration;

use muster_tests::one_way::{Link, Links, survivable};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn majority_stays_available_despite_one_way_link_failures() {
    let links = Links::start().await;
    // Returns the links to cut, given the leader and the two followers.
    type Cut = fn(u64, u64, u64) -> Vec<Link>;
    let cuts: [(&str, Cut); 5] = [
        ("a deaf leader", |leader, one, other| {
            vec![(one, leader), (other, leader)]
        }),
        ("a mute leader", |leader, one, other| {
            vec![(leader, one), (leader, other)]
        }),
        ("a deaf follower", |leader, one, other| {
            vec![(leader, one), (other, one)]
        }),
        ("a bridge", |leader, one, _| vec![(leader, one), (one, leader)]),
        ("a ring", |leader, one, other| vec![(leader, one), (other, leader)]),
    ];
    for (what, cut) in cuts {
        let leader = links.leader().await;
        let others: Vec<_> = (1..=3).filter(|id| *id != leader).collect();
        let cut = cut(leader, others[0], others[1]);
        assert!(survivable().iter().any(|set| {
            let same = |link: &Link| set.contains(link);
            set.len() == cut.len() && cut.iter().all(same)
        }));
        let took = links.without(&cut).await;
        println!("{what}: the cluster went on after {took:?}");
        assert!(
            took.is_some_and(|took| took < Duration::from_secs(10)),
            "{what}: {took:?}"
        );
    }
}
