//! Checks that a three-node cluster makes progress under every set of one-way link failures that leaves two nodes fully
//! connected: `cargo run --release -p muster-tests --example one_way_links`. The exit status is 1 if that takes more
//! than ten seconds.

use std::process::ExitCode;
use std::time::Duration;

use muster_tests::one_way::{Links, survivable};

#[tokio::main]
async fn main() -> ExitCode {
    let links = Links::start().await;
    let sets = survivable();
    let (mut times, mut failed) = (Vec::new(), 0);
    for cut in &sets {
        let leader = links.leader().await;
        let took = links.without(cut).await;
        let arrows: Vec<_> = cut.iter().map(|(from, to)| format!("{from}>{to}")).collect();
        let shown = took.map_or("never".to_owned(), |took| format!("{:.1} s", took.as_secs_f64()));
        println!("leader {leader}, cut {:<24} goes on after {shown}", arrows.join(" "));
        failed += u32::from(took.is_none_or(|took| took > Duration::from_secs(10)));
        times.extend(took);
    }
    times.sort_unstable();
    let quantile = |part: usize| times.get(times.len().saturating_sub(1) * part / 100);
    println!(
        "{} sets of links, {failed} of them fatal; median {:?}, longest {:?}",
        sets.len(),
        quantile(50),
        quantile(100)
    );
    ExitCode::from(u8::from(failed > 0))
}
