//! Runs one trial: arms failpoints on a node, triggers them and waits for recovery.

use std::io::{Read, Seek, SeekFrom};
use std::path::PathBuf;
use std::process::ExitStatus;
use std::sync::atomic::Ordering;
use std::time::Duration;

use muster_sim::history::{Fault as Written, FaultKind, OperationKind, Record};
use tokio::sync::watch;
use tokio::time::Instant;

use super::plan::{Action, Role, Trial, Trigger};
use super::triggers::TriggerRunner;
use crate::chaos::faults::{EXIT_REJECTED, Injector, RECOVERY_TIMEOUT};

/// The exit code of a node that encountered corruption or another failure while it was running.
const FAILED_RUNNING: i32 = 5;
/// The interval at which a node's log output is read to detect that a failpoint has fired.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The number of enqueues that must be acknowledged before the next failpoint trial starts, to show that the cluster
/// has recovered.
const MIN_ENQUEUES: u64 = 20;
/// How long to wait for a node to exit after an injected error. A node exits within a second of a fatal error, so one
/// that is still running has tolerated it.
const EXIT_GRACE_PERIOD: Duration = Duration::from_millis(1_200);

/// The result of arming failpoints on one node and triggering them.
pub(super) struct TrialResult {
    /// How often each failpoint fired, in the order of the trial's failpoints.
    pub(super) hits: Vec<u64>,
    /// Whether the process exited.
    pub(super) ended: bool,
    /// The node on which the failpoints were armed.
    pub(super) node: u64,
    pub(super) took: Duration,
}

/// Returns how long to wait for a node to reach a failpoint.
fn budget(trigger: Trigger) -> Duration {
    let seconds = match trigger {
        Trigger::Load | Trigger::Drain => 6,
        Trigger::HandOver | Trigger::Workers => 10,
        Trigger::KillLeader | Trigger::Down | Trigger::Backup => 15,
        Trigger::Purge | Trigger::SendSnapshot | Trigger::CutOff => 25,
        // These triggers run only once, so they get enough time to complete.
        Trigger::Start | Trigger::Refill | Trigger::Members | Trigger::Join => 150,
    };
    Duration::from_secs(seconds)
}

/// Runs one failpoint trial: arms its failpoints on a node, triggers them and waits for the node to recover.
pub(super) async fn make(injector: &Injector, trial: &Trial, number: u64) -> TrialResult {
    let started = Instant::now();
    settle(injector, trial).await;
    let node = match trial.role {
        Role::Leader => injector.observer.leader().unwrap_or_default(),
        Role::Follower => follower(injector, number),
        Role::Newcomer => injector.next_id.load(Ordering::Relaxed),
    };
    let start = injector.world.recorder.now();
    let mut armed = Armed::new(injector, trial, node);
    let (stop, stopped) = watch::channel(false);
    let runner = TriggerRunner {
        injector,
        node,
        number: number as u32,
        stop: stopped,
        rng: injector.world.rng("failpoint", number),
    };
    let mut triggering = std::pin::pin!(runner.push(trial.trigger));
    let limit = started + budget(trial.trigger);
    loop {
        tokio::select! {
            () = &mut triggering => break,
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
        armed.poll();
        if armed.is_done() || Instant::now() >= limit {
            armed.disarm();
            stop.send_replace(true);
        }
    }
    armed.disarm();
    armed.poll();
    injector.net.heal();
    if injector.stays(node) {
        injector.start(node);
        injector.wait_for(node).await;
    }
    armed.check_exit();
    let tried = TrialResult {
        ended: armed.ended.is_some(),
        hits: armed.hits,
        node,
        took: started.elapsed(),
    };
    injector.world.recorder.record(&Record::Fault(Written {
        kind: match trial.action {
            Action::Die => FaultKind::Kill,
            Action::Fail if tried.ended => FaultKind::Kill,
            Action::Fail => FaultKind::Other,
            Action::Pause => FaultKind::Slow,
        },
        target: format!("{trial}: node {node}"),
        start,
        end: injector.world.recorder.now(),
        took_effect: tried.hits.iter().any(|hits| *hits > 0),
    }));
    tried
}

/// Chooses the follower on which to arm failpoints, alternating by the trial's `number`.
fn follower(injector: &Injector, number: u64) -> u64 {
    let leader = injector.observer.leader();
    let mut ids = injector.net.ids();
    ids.retain(|id| Some(*id) != leader);
    ids[number as usize % ids.len()]
}

/// Waits until all nodes respond and follow the same leader, and enqueues are being acknowledged.
async fn settle(injector: &Injector, trial: &Trial) {
    let acknowledged = || {
        let calls = injector.world.calls.by_kind();
        calls.get(&OperationKind::Enqueue).map_or(0, |outcomes| outcomes[0])
    };
    let (before, end) = (acknowledged(), Instant::now() + RECOVERY_TIMEOUT);
    while Instant::now() < end {
        let mut leaders = Vec::new();
        for id in injector.net.ids() {
            leaders.push(
                injector
                    .observer
                    .fetch_status(id)
                    .await
                    .and_then(|status| status.leader_id),
            );
        }
        let leader = injector.observer.leader();
        let one = leader.is_some() && leaders.iter().all(|known| *known == leader);
        if one && acknowledged() >= before + MIN_ENQUEUES {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let complaint = format!("the nodes did not come to rest {RECOVERY_TIMEOUT:?} before this trial: {trial}");
    injector.world.complaints.add(complaint);
}

/// Monitors a node with armed failpoints.
struct Armed<'a> {
    injector: &'a Injector,
    trial: &'a Trial,
    node: u64,
    log: PathBuf,
    /// The length of the node's log file before the failpoints were armed.
    from: u64,
    /// The node's log output since the failpoints were armed.
    output: String,
    hits: Vec<u64>,
    /// When a failpoint first fired.
    hit_at: Option<Instant>,
    active: bool,
    ended: Option<ExitStatus>,
}

impl<'a> Armed<'a> {
    fn new(injector: &'a Injector, trial: &'a Trial, node: u64) -> Self {
        injector.expect_down(node);
        let log = injector.cluster().log_file(node);
        let from = log.metadata().map_or(0, |found| found.len());
        let points = trial.points.iter().map(|point| point.name.as_str());
        injector
            .cluster()
            .arm(node, points.map(|name| (name, trial.action.armed())));
        Self {
            from,
            hits: vec![0; trial.points.len()],
            output: String::new(),
            hit_at: None,
            active: true,
            ended: None,
            injector,
            trial,
            node,
            log,
        }
    }

    fn disarm(&mut self) {
        if self.active {
            self.active = false;
            self.injector.cluster().arm(self.node, []);
            if self.trial.role == Role::Newcomer {
                // From now on, supervise the node like any other node that is being removed.
                self.injector.start(self.node);
            }
        }
    }

    /// Reads the node's new log output. If the node has exited, disarms the failpoints and restarts it.
    fn poll(&mut self) {
        let (injector, node) = (self.injector, self.node);
        let exited = {
            let mut cluster = injector.cluster();
            cluster.has(node).then(|| cluster.exited(node)).flatten()
        };
        self.read();
        let Some(status) = exited else { return };
        let newcomer = self.trial.role == Role::Newcomer;
        if newcomer && (!self.active || status.code() == Some(EXIT_REJECTED)) {
            return self.disarm();
        }
        injector.cluster().ended(node);
        // A node whose log the trigger corrupted also exits if it detects the corruption after startup. That exit is
        // not caused by the failpoint.
        let for_point = self.fatal_error().is_some_and(|message| message.contains("failpoint "));
        if self.trial.trigger != Trigger::Refill || status.code() != Some(FAILED_RUNNING) || for_point {
            if self.active {
                self.ended = Some(status);
            } else {
                self.complain(&format!("ended by itself: {status}"));
            }
            self.disarm();
        }
        if injector.stays(node) {
            injector.start(node);
            if !newcomer {
                injector.expect_down(node);
            }
        }
    }

    fn read(&mut self) {
        let Ok(mut file) = std::fs::File::open(&self.log) else {
            return;
        };
        let mut new = String::new();
        let read = file
            .seek(SeekFrom::Start(self.from + self.output.len() as u64))
            .and_then(|_| file.read_to_string(&mut new));
        if read.is_err() {
            // The log ends with an incomplete UTF-8 character. The next poll reads all of it.
            return;
        }
        self.output.push_str(&new);
        for (hits, point) in self.hits.iter_mut().zip(&self.trial.points) {
            let line = format!("failpoint {}: {}", point.name, argument(self.trial.action));
            *hits = self.output.lines().filter(|said| *said == line).count() as u64;
        }
        if self.hit_at.is_none() && self.hits.iter().any(|hits| *hits > 0) {
            self.hit_at = Some(Instant::now());
        }
    }

    /// Returns whether the trial can stop, because the node has exited, has survived the injected error, or has paused
    /// as often as requested.
    fn is_done(&self) -> bool {
        if self.ended.is_some() {
            return true;
        }
        let Some(hit_at) = self.hit_at else { return false };
        match self.trial.action {
            // The node is about to exit, which ends the trial.
            Action::Die => false,
            Action::Fail => hit_at.elapsed() > EXIT_GRACE_PERIOD,
            Action::Pause => self.hits.iter().all(|hits| *hits >= self.trial.action.times()),
        }
    }

    /// Checks that the node did not panic, and that it exited only because of the failpoint. After an injected error,
    /// its message must name the failpoint.
    fn check_exit(&self) {
        if let Some(line) = self.output.lines().find(|line| line.contains("panicked at")) {
            self.complain(&format!("panicked: {line}"));
        }
        let Some(status) = self.ended else { return };
        match self.trial.action {
            Action::Die if self.hit_at.is_some() && status.code().is_none() => {}
            Action::Fail if self.hit_at.is_some() => {
                let name = &self.trial.points[0].name;
                let message = self.fatal_error().unwrap_or("nothing");
                if !message.contains(&format!("failpoint {name}:")) {
                    self.complain(&format!(
                        "ended ({status}) and did not name the error; it said: {message}"
                    ));
                }
            }
            _ => self.complain(&format!("ended by itself: {status}")),
        }
    }

    /// Returns the node's first fatal error message after the failpoint fired, or since the start of the trial if it
    /// has not fired.
    fn fatal_error(&self) -> Option<&str> {
        let acted = self.output.find(&format!("failpoint {}: ", self.trial.points[0].name));
        let mut lines = self.output[acted.unwrap_or_default()..].lines();
        lines.find(|line| line.starts_with("muster: "))
    }

    fn complain(&self, what: &str) {
        let complaint = format!("{}: node {} {what}", self.trial, self.node);
        self.injector.world.complaints.add(complaint);
    }
}

/// Returns the word that a failpoint logs when it performs the action.
fn argument(action: Action) -> &'static str {
    match action {
        Action::Die => "die",
        Action::Fail => "error",
        Action::Pause => "pause",
    }
}
