//! Faults that make workers crash, hang or send false reports.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;

use super::Fault;
use super::schedule::{Effect, Injector};
use crate::chaos::work::{Instruction, TTL};

pub(in crate::chaos) async fn inject(injector: &Injector, fault: Fault, rng: &mut StdRng) -> Effect {
    let workers = &injector.workers;
    let order = match fault {
        Fault::WorkerHang => Instruction::Hang(TTL * 4 / 3 + Duration::from_millis(rng.random_range(500..5_000))),
        Fault::DoubleReport => Instruction::Repeat,
        Fault::LateReport => Instruction::Delay,
        Fault::WorkerDrop => Instruction::Die,
        _ => {
            let killed = workers.kill_busy(rng).await;
            return Effect {
                target: killed.map_or("none ran a job".to_owned(), |(at, running)| {
                    format!("worker {at} with {running} jobs")
                }),
                took_effect: killed.is_some(),
            };
        }
    };
    let took_effect = workers.random_faulty_worker(rng).instruct(order).await;
    Effect {
        target: format!("{order:?}"),
        took_effect,
    }
}
