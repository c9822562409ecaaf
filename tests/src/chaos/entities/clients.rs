//! The senders of messages and orders, and their worker.

use std::sync::Arc;
use std::time::Duration;

use muster_client::{Client, Code, NewTenant, Signal};
use rand::RngExt;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::TENANT;
use super::handlers::{self, Account, Order, Refund, SIGNAL, persistent};
use super::ledger::{Ending, SharedLedger};
use crate::chaos::Fault;
use crate::chaos::end::DRAIN_TIMEOUT;
use crate::chaos::world::World;
use crate::eventually;

/// The number of senders of messages. Each entity has two.
const SENDERS: u32 = 4;
/// The maximum number of violations that a run prints.
const PRINTED_MAX: usize = 10;

/// The running clients.
pub(in crate::chaos) struct Clients {
    shared: Shared,
    worker: JoinHandle<()>,
    stop: watch::Sender<bool>,
}

#[derive(Clone)]
struct Shared {
    world: Arc<World>,
    ledger: SharedLedger,
}

impl Clients {
    /// Creates the tenant and starts the clients. The senders are added to `tasks`, and finish when the run is over.
    pub(in crate::chaos) async fn start(world: &Arc<World>, tasks: &mut Vec<JoinHandle<()>>) -> Self {
        eventually("the tenant of the entities", DRAIN_TIMEOUT, || async {
            let created = world.client(0).create_tenant(NewTenant::new(TENANT)).await;
            (!created.is_err_and(|error| error.code() != Some(Code::AlreadyExists))).then_some(())
        })
        .await;
        let shared = Shared {
            world: Arc::clone(world),
            ledger: SharedLedger::default(),
        };
        tasks.extend((0..SENDERS).map(|sender| tokio::spawn(shared.clone().send_messages(sender))));
        tasks.push(tokio::spawn(shared.clone().send_orders()));
        let (stop, stopped) = watch::channel(false);
        let worker = tokio::spawn(shared.clone().work(stopped));
        Self { shared, worker, stop }
    }

    /// Stops the worker and checks the ledger. All jobs must have finished. Returns how often each feature took effect.
    pub(in crate::chaos) async fn end(self, faults: &[Fault]) -> Vec<(&'static str, u64)> {
        let complaints = &self.shared.world.complaints;
        self.stop.send_replace(true);
        let _ = self.worker.await;
        let ledger = self.shared.ledger.lock();
        let violations = ledger.violations(faults.iter().any(|fault| fault.moves_clocks()));
        for violation in violations.into_iter().take(PRINTED_MAX) {
            complaints.add(violation);
        }
        ledger.coverage()
    }
}

impl Shared {
    fn client(&self, number: u32) -> Client {
        let client = self.world.client(number as usize);
        client.with_tenant(TENANT).expect("a valid name")
    }

    /// Runs a worker until `stopped` is set, and kills and replaces it every few seconds.
    async fn work(self, stopped: watch::Receiver<bool>) {
        let mut rng = self.world.rng("entity worker", 0);
        for number in 0.. {
            let worker = handlers::worker(&self.client(number), self.ledger.clone());
            let lifetime = Duration::from_millis(rng.random_range(4_000..20_000));
            let mut stopped = stopped.clone();
            let shutdown = async move { drop(stopped.wait_for(|stop| *stop).await) };
            match tokio::time::timeout(lifetime, worker.run_until(shutdown)).await {
                Ok(Ok(_)) => return,
                Ok(Err(error)) => return self.world.complaints.add(format!("a worker was rejected: {error}")),
                Err(_) => {}
            }
        }
    }

    /// Sends one message at a time, and repeats each call until it is acknowledged.
    async fn send_messages(self, sender: u32) {
        let mut rng = self.world.rng("entity sender", sender.into());
        let (mut client, mut number) = (self.client(sender), 0);
        let mut is_unacknowledged = false;
        while is_unacknowledged || !self.world.is_over() {
            let signal = Signal::new(SIGNAL).id(format!("{sender}-{number}"));
            let signal = signal.json(&(sender, number)).expect("two numbers");
            let options = persistent().unique(format!("account-{}", sender / 2));
            let sent = client.signal_with_start(Account { generation: 0 }, options, signal);
            is_unacknowledged = sent.await.is_err();
            if is_unacknowledged {
                client = self.client(rng.random());
            } else if self.world.is_over() || rng.random_bool(0.9) {
                // Otherwise, the sender repeats the acknowledged message.
                number += 1;
                self.ledger.lock().sent.insert(sender, number);
            }
            sleep(Duration::from_millis(rng.random_range(0..600))).await;
        }
    }

    async fn send_orders(self) {
        let (mut client, mut number) = (self.client(0), 0);
        let mut is_unacknowledged = false;
        while is_unacknowledged || !self.world.is_over() {
            let options = persistent().idempotency_key(number.to_string());
            let mut options = options.on_failure(&Refund(number), persistent()).expect("a number");
            if Ending::of(number) == Ending::Expires {
                options = options.job_deadline(Duration::from_secs(1));
            }
            is_unacknowledged = client.enqueue_with(Order(number), options).await.is_err();
            if is_unacknowledged {
                client = self.client(number);
            } else {
                number += 1;
                self.ledger.lock().orders = number;
            }
            sleep(Duration::from_millis(400)).await;
        }
    }
}
