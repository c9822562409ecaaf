//! Faults that cut, hold, delay or throttle links between nodes.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::Fault;
use super::schedule::{Effect, Injector};
use crate::chaos::load;
use crate::chaos::net::{Mode, Net};

/// The probability, in percent, that a network fault targets the leader.
const LEADER_PERCENT: u32 = 60;
/// The bandwidth of a slow link in bytes per second: 10 Mbit/s.
const SLOW_LINK_RATE: u64 = 1_250_000;
/// The time in which a cluster with slow links must accept a call once no further fault starts. It covers the rest of the
/// current faults, an election, and resending the largest job.
const SLOW_RECOVERY: Duration = Duration::from_mins(2);
/// The number of idle connections with which the `idle-connections` fault floods a node.
const IDLE_CONNECTIONS: usize = 1_000;
/// How long a flapping link stays down or up.
const FLAP_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum time for which the `blackhole` fault drops all packets on a link, in milliseconds. By then, TCP has
/// backed off to one retransmission every few seconds.
const MAX_BLACKHOLE_MS: u64 = 12_000;

/// Injects a network fault. The fault took effect if it affected any traffic.
pub(super) async fn inject(injector: &Injector, fault: Fault, rng: &mut StdRng) -> Effect {
    match fault {
        Fault::Blackhole | Fault::Loss => return lose(injector, fault, rng).await,
        Fault::SlowLinks => return slow_links(injector, rng).await,
        Fault::IdleConnections => return idle_connections(injector, rng).await,
        _ => {}
    }
    let net = &injector.net;
    let time = Duration::from_millis(rng.random_range(400..5_000));
    let node = injector.some_node(rng, LEADER_PERCENT);
    let others: Vec<u64> = net.ids().into_iter().filter(|id| *id != node).collect();
    // Either hold the traffic silently or close the connections.
    let cut = if rng.random_bool(0.6) {
        Mode::held()
    } else {
        Mode::severed()
    };
    let (pairs, mode, target) = match fault {
        Fault::Split => {
            let (minority, majority) = split(net, node, rng);
            let target = format!("{minority:?} from {majority:?}");
            (Net::between(&minority, &majority), cut, target)
        }
        Fault::Bridge => {
            let (left, middle, right) = bridge(net, rng);
            let target = format!("{left:?} and {right:?} through {middle}");
            (Net::between(&left, &right), cut, target)
        }
        Fault::OneWay => {
            let (pairs, target) = one_way(node, &others, rng);
            (pairs, Mode::held(), target)
        }
        Fault::Delay => {
            let mode = Mode {
                delay: Duration::from_millis(rng.random_range(5..250)),
                jitter: Duration::from_millis(rng.random_range(0..250)),
                ..Mode::default()
            };
            (some_pairs(net, node, &others, rng), mode, format!("{:?}", mode.delay))
        }
        Fault::Throttle => {
            let mode = Mode {
                rate: rng.random_range(20_000..200_000),
                ..Mode::default()
            };
            (
                some_pairs(net, node, &others, rng),
                mode,
                format!("{} bytes/s", mode.rate),
            )
        }
        Fault::Cut => (
            some_pairs(net, node, &others, rng),
            Mode::default(),
            format!("links of node {node}"),
        ),
        _ => (Net::between(&[node], &others), cut, format!("node {node}")),
    };
    let before = net.affected(&pairs);
    match fault {
        Fault::Cut => cut_often(net, &pairs, time, rng).await,
        Fault::Flap => flap(net, &pairs, cut, time).await,
        _ => {
            net.set(&pairs, mode);
            tokio::time::sleep(time).await;
        }
    }
    let took_effect = net.affected(&pairs).since(before);
    net.set(&pairs, Mode::default());
    Effect {
        target: format!("{target} for {time:?}"),
        took_effect,
    }
}

/// Slows all links for long enough that a job of the maximum size can cross two of them in sequence. The fault took effect if
/// such a job was accepted.
async fn slow_links(injector: &Injector, rng: &mut StdRng) -> Effect {
    let (world, net) = (&injector.world, &injector.net);
    let mut pairs = Net::between(&net.ids(), &net.ids());
    pairs.sort_unstable();
    pairs.dedup();
    let time = Duration::from_millis(rng.random_range(25_000..35_000));
    let (accepted, before) = (AtomicU32::new(0), world.calls.acknowledged());
    net.set(
        &pairs,
        Mode {
            rate: SLOW_LINK_RATE,
            ..Mode::default()
        },
    );
    tokio::select! {
        () = load::enqueue_large(world, rng.random_range(0..1_000), &accepted) => {}
        () = tokio::time::sleep(time) => {}
    }
    if world.calls.acknowledged() == before && !accepts_calls_without_other_faults(injector).await {
        let complaint =
            format!("nothing was accepted while links were slow, even in {SLOW_RECOVERY:?} without new faults");
        world.complaints.add(complaint);
    }
    net.set(&pairs, Mode::default());
    let accepted = accepted.into_inner();
    Effect {
        target: format!("all links for {time:?}, {accepted} large jobs"),
        took_effect: accepted > 0,
    }
}

/// Starts no further fault until the cluster acknowledges an enqueue, and returns whether it did so in time. Every
/// change of leader restarts the transfer of a large log entry, so a cluster with slow links cannot be required to make
/// progress while its leaders are being killed.
async fn accepts_calls_without_other_faults(injector: &Injector) -> bool {
    let calls = &injector.world.calls;
    let before = calls.acknowledged();
    injector.paused.store(true, Ordering::Relaxed);
    let accepted = tokio::time::timeout(SLOW_RECOVERY, async {
        while calls.acknowledged() == before {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
    injector.paused.store(false, Ordering::Relaxed);
    accepted.is_ok()
}

/// Opens idle connections to a node and closes them after a while. The fault took effect if all connections were opened
/// and the node responds afterwards.
async fn idle_connections(injector: &Injector, rng: &mut StdRng) -> Effect {
    let id = injector.some_node(rng, LEADER_PERCENT);
    let address = {
        let cluster = injector.cluster();
        cluster.has(id).then(|| cluster.api(id))
    };
    let mut open = Vec::new();
    while let Some(address) = address.as_ref().filter(|_| open.len() < IDLE_CONNECTIONS) {
        match TcpStream::connect(address).await {
            Ok(connection) => open.push(connection),
            // The node is down, or this process has too many open files.
            Err(_) => break,
        }
    }
    tokio::time::sleep(Duration::from_millis(rng.random_range(2_000..10_000))).await;
    let opened = open.len();
    drop(open);
    let recovered = injector.wait_for(id).await;
    Effect {
        target: format!("{opened} connections to node {id}"),
        took_effect: opened == IDLE_CONNECTIONS && recovered,
    }
}

/// Makes the kernel drop some or all packets on a set of links.
async fn lose(injector: &Injector, fault: Fault, rng: &mut StdRng) -> Effect {
    let net = &injector.net;
    let node = injector.some_node(rng, LEADER_PERCENT);
    let others: Vec<u64> = net.ids().into_iter().filter(|id| *id != node).collect();
    let (pairs, links, percent, time) = if fault == Fault::Loss {
        let percent = rng.random_range(2..40);
        let pairs = some_pairs(net, node, &others, rng);
        let links = format!("{} links", pairs.len());
        (pairs, links, percent, rng.random_range(400..5_000))
    } else {
        let (pairs, links) = if rng.random_bool(0.5) {
            one_way(node, &others, rng)
        } else {
            (Net::between(&[node], &others), format!("node {node}"))
        };
        (pairs, links, 100, rng.random_range(1_000..MAX_BLACKHOLE_MS))
    };
    let time = Duration::from_millis(time);
    let lost = match net.lose(&pairs, percent) {
        Ok(packet_loss) => {
            tokio::time::sleep(time).await;
            packet_loss.count()
        }
        Err(fault) => Err(fault),
    };
    Effect {
        target: format!("{percent} % of packets, {links}, for {time:?}"),
        took_effect: match lost {
            Ok(packets) => packets > 0,
            Err(fault) => {
                injector.world.complaints.add(format!("losing packets: {fault}"));
                false
            }
        },
    }
}

/// Returns a minority that contains `node`, and the remaining nodes.
fn split(net: &Net, node: u64, rng: &mut StdRng) -> (Vec<u64>, Vec<u64>) {
    let mut others: Vec<u64> = net.ids().into_iter().filter(|id| *id != node).collect();
    others.shuffle(rng);
    let majority = others.split_off(others.len() / 2 - 1);
    others.push(node);
    (others, majority)
}

/// Randomly splits the nodes into two groups to be partitioned from each other, and one node that both can still reach.
fn bridge(net: &Net, rng: &mut StdRng) -> (Vec<u64>, u64, Vec<u64>) {
    let mut ids = net.ids();
    ids.shuffle(rng);
    let middle = ids.remove(0);
    let right = ids.split_off(ids.len() / 2);
    (ids, middle, right)
}

/// Chooses the links from `node` to one or all other nodes, or those in the opposite direction. Also returns their
/// description.
fn one_way(node: u64, others: &[u64], rng: &mut StdRng) -> (Vec<(u64, u64)>, String) {
    let all = rng.random_bool(0.5);
    let one = others.choose(rng).copied().unwrap_or(node);
    let ends: Vec<u64> = if all { others.to_vec() } else { vec![one] };
    if rng.random_bool(0.5) {
        let pairs = ends.iter().map(|end| (node, *end)).collect();
        (pairs, format!("from node {node} to {ends:?}"))
    } else {
        let pairs = ends.iter().map(|end| (*end, node)).collect();
        (pairs, format!("from {ends:?} to node {node}"))
    }
}

/// Chooses either all links or the links of `node`.
fn some_pairs(net: &Net, node: u64, others: &[u64], rng: &mut StdRng) -> Vec<(u64, u64)> {
    if rng.random_bool(0.3) {
        let mut pairs = Net::between(&net.ids(), &net.ids());
        pairs.sort_unstable();
        pairs.dedup();
        pairs
    } else {
        Net::between(&[node], others)
    }
}

/// Repeatedly closes a random connection after a random number of bytes.
async fn cut_often(net: &Net, pairs: &[(u64, u64)], time: Duration, rng: &mut StdRng) {
    let end = Instant::now() + time;
    while Instant::now() < end {
        if let Some((from, to)) = pairs.choose(rng) {
            net.flow(*from, *to).cut_after(rng.random_range(1..20_000));
        }
        tokio::time::sleep(Duration::from_millis(rng.random_range(20..200))).await;
    }
}

async fn flap(net: &Net, pairs: &[(u64, u64)], cut: Mode, time: Duration) {
    let end = Instant::now() + time;
    while Instant::now() < end {
        net.set(pairs, cut);
        tokio::time::sleep(FLAP_INTERVAL).await;
        net.set(pairs, Mode::default());
        tokio::time::sleep(FLAP_INTERVAL).await;
    }
}
