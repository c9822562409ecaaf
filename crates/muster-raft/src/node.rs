//! Starts, runs and shuts down everything on a node's Raft thread.

mod watchers;

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use muster_core::{Command, LogIndex, Reply, SECOND_RELEASE, SessionId, SetHistory};
use muster_failpoint::{Injected, failpoint};
use muster_net::{CANCELLED_MAX, NEVER};
use muster_proto::peer as wire;
use muster_proto::peer::peer_server::PeerServer as PeerService;
use muster_store::Store;
use openraft::{Config, SnapshotPolicy};
use parking_lot::Mutex;
use tokio::sync::mpsc::{self, UnboundedReceiver};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::transport::Server;

use self::watchers::spawn_watchers;
use crate::blocking::blocking;
use crate::cluster::bootstrap::{self, Starter};
use crate::cluster::rollback_detection::SeenPositions;
use crate::environment::{self, WallClock};
use crate::error::{Error, ProposeError};
use crate::membership::{self, Membership};
use crate::options::RaftOptions;
use crate::peer::{
    Channels, Followers, Guard, Lane, MESSAGE_BYTES_MAX, Network, PeerServer, Running, SILENCE, WINDOW, session_out,
};
use crate::proposer::{Call, Capacity, Proposed, Proposer, Submitter};
use crate::reads::{ReadCall, Reader, confirm};
use crate::resources::disk_space::DiskAlarm;
use crate::resources::memory::Memory;
use crate::sink::ApplySink;
use crate::status::agreement::StateHashes;
use crate::status::availability::Availability;
use crate::status::contact::Contact;
use crate::status::facts::Facts;
use crate::status::freshness::Confirmations;
use crate::status::gauges::GaugePublisher;
use crate::status::leadership::{CurrentLeader, watch_leadership};
use crate::status::level::NewCluster;
use crate::status::local_clients::LocalClients;
use crate::status::metrics::{stop_reason, watch_server};
use crate::status::role::Role;
use crate::storage::{AppliedState, BusyTime, CheckpointWriter, LogAdapter, Machine, MachineParts, Watches};
use crate::time::clock::ReplicatedClock;
use crate::time::heartbeats::send_heartbeats;
use crate::types::{Address, LeaderId, OpenRaft};

/// The inputs for starting a node's Raft thread.
pub(crate) struct StartParams {
    pub(crate) options: RaftOptions,
    pub(crate) store: Store,
    pub(crate) sink: Arc<dyn ApplySink>,
    pub(crate) peer_listener: TcpListener,
    pub(crate) wall_clock: WallClock,
    pub(crate) stop: CancellationToken,
}

/// The parts of a running node that the `Raft` handle uses.
pub(crate) struct Started {
    pub(crate) raft: OpenRaft,
    pub(crate) state: Arc<Mutex<AppliedState>>,
    pub(crate) checkpointer: CheckpointWriter,
    pub(crate) submitter: Submitter,
    pub(crate) clients: LocalClients,
    pub(crate) reads: mpsc::UnboundedSender<ReadCall>,
    pub(crate) vouches: mpsc::Sender<RenewSessionsCall>,
    pub(crate) applied: watch::Receiver<LogIndex>,
    pub(crate) lead: watch::Receiver<CurrentLeader>,
    pub(crate) role: watch::Receiver<Role>,
    pub(crate) fatal: Arc<watch::Sender<Option<Error>>>,
    pub(crate) cluster: u128,
    pub(crate) clock: Arc<ReplicatedClock>,
    pub(crate) proposed: Proposed,
    pub(crate) busy: BusyTime,
    pub(crate) memory: Memory,
    pub(crate) availability: Availability,
    /// The index of the first log entry from the current leader's term that this node has applied.
    pub(crate) term_start: Arc<AtomicU64>,
    /// The index of the last log entry that this node may have received before it started.
    pub(crate) received_before_start: LogIndex,
    /// Whether the node had applied no log entry when it started, because it is new or has discarded its data.
    pub(crate) empty_at_start: bool,
    pub(crate) archived: Arc<AtomicU64>,
    pub(crate) confirmations: Confirmations,
    /// The context for reading and changing the membership.
    pub(crate) membership: membership::Parts,
    pub(crate) facts: Facts,
}

/// A request to notify the leader that these worker sessions are alive, so that it does not expire them.
pub(crate) struct RenewSessionsCall {
    pub(crate) sessions: Vec<SessionId>,
    pub(crate) reply: oneshot::Sender<Result<(), ProposeError>>,
}

/// The timeout of the call that notifies the leader that this node's worker sessions are alive. A failed call is
/// superseded by the next one.
const VOUCH_DEADLINE: Duration = Duration::from_secs(2);
/// How long a stopping node waits for open gRPC streams from other nodes to close.
const SERVER_STOP: Duration = Duration::from_millis(500);

/// Runs a node's Raft layer until its stop token is cancelled. `started` receives the parts that the `Raft` handle
/// needs, or the startup error.
pub(crate) async fn run(params: StartParams, started: oneshot::Sender<Result<Started, Error>>) {
    let stop = params.stop.clone();
    let closing = CancellationToken::new();
    let outcome = tokio::select! {
        outcome = start(params, closing.clone()) => outcome,
        () = stop.cancelled() => Err(Error::Stopped),
    };
    let (handle, server) = match outcome {
        Ok(parts) => parts,
        Err(error) => {
            closing.cancel();
            // The receiver is gone if the caller cancelled the start.
            let _gone = started.send(Err(error));
            return;
        }
    };
    let (raft, checkpointer, fatal) = (handle.raft.clone(), handle.checkpointer.clone(), handle.fatal.clone());
    if started.send(Ok(handle)).is_ok() {
        stop.cancelled().await;
    }
    if fatal.borrow().is_some() {
        closing.cancel();
        server.abort();
        return;
    }
    if let Err(error) = raft.shutdown().await {
        tracing::error!(%error, "raft did not shut down cleanly");
    }
    closing.cancel();
    if tokio::time::timeout(SERVER_STOP, server).await.is_err() {
        tracing::debug!("closed open peer streams at shutdown");
    }
    // The final checkpoint is optional, and only speeds up the next start.
    match blocking(move || checkpointer.write()).await {
        Ok(Ok(stats)) => tracing::info!(applied = stats.applied, "final checkpoint written"),
        Ok(Err(error)) => tracing::warn!(%error, "could not write the final checkpoint"),
        Err(error) => tracing::warn!(%error, "could not write the final checkpoint"),
    }
}

type ServerTask = tokio::task::JoinHandle<()>;

async fn start(params: StartParams, closing: CancellationToken) -> Result<(Started, ServerTask), Error> {
    let StartParams {
        options,
        store,
        sink,
        peer_listener,
        wall_clock,
        stop,
    } = params;
    let channels = Channels::new(&options, environment::connect(options.tls.clone()));
    let contact = Contact::new();
    let server = PeerServer {
        node: options.node,
        configured: bootstrap::configured(&options),
        store: store.clone(),
        // The cluster id must be in the very first response, because the peer that asks may be about to choose an id
        // for a new cluster.
        cluster: Arc::new(watch::Sender::new(store.identity().map(|identity| identity.cluster))),
        running: Arc::new(OnceLock::new()),
        receiving: Arc::default(),
        contact: contact.clone(),
        tls: options.tls.clone(),
    };
    let serving = serve(peer_listener, &options, server.clone(), closing)?;
    let state = Arc::new(Mutex::new(load(&store).await?));
    let members = state.lock().members();
    channels.set_members(members.iter().map(|member| (member.id, member.peer.clone())).collect());
    if store.refilling() {
        channels.note(store.members());
    }
    let starter = Starter {
        options: &options,
        store: &store,
        channels: &channels,
        cluster: &server.cluster,
        saved_addresses: members.into_iter().find(|member| member.id == options.node),
    };
    let belongs = starter.identify().await?;
    let cluster = belongs.cluster;
    channels.bind(cluster);
    check_cluster(&state, cluster)?;
    check_level(&state, &options)?;
    let memory = Memory::new(options.jobs_memory);
    let checkpointer = CheckpointWriter::new(store.clone(), state.clone(), memory.clone());
    let applied = watch::Sender::new(0);
    let applied_lead = watch::Sender::new(None::<LeaderId>);
    let term_start = Arc::<AtomicU64>::default();
    // A node that is repairing corrupt data from its peers has lost its log.
    let logged = store.log().bounds().last.filter(|_| !store.refilling());
    let received_before_start = logged.map_or(LogIndex::MAX, |last| last.index);
    let changed = watch::Sender::default();
    let watch_changes = changed.subscribe();
    if let Some(hooks) = &options.test_hooks {
        state.lock().core.seed_jitter(hooks.jitter_seed);
    }
    let manual_clock = options.test_hooks.as_ref().map(|hooks| hooks.clock.clone());
    let clock = Arc::new(ReplicatedClock::new(options.node, wall_clock).with_manual(manual_clock));
    let proposed = Proposed::default();

    let state_hashes = StateHashes::new(options.state_hash_every);
    let fatal = Arc::new(watch::Sender::new(None));
    let machine = Machine::new(MachineParts {
        state: state.clone(),
        store: store.clone(),
        checkpointer: checkpointer.clone(),
        sink: sink.clone(),
        watches: Watches {
            applied: applied.clone(),
            lead: applied_lead.clone(),
            term_start: term_start.clone(),
            changed,
        },
        clock: clock.clone(),
        proposed: proposed.clone(),
        memory: memory.clone(),
        state_hashes: state_hashes.clone(),
        node: options.node,
        level_max: options.level_max,
        fatal: fatal.clone(),
    });
    let busy = machine.busy.clone();
    let alarm = fatal.clone();
    store.on_failure(Box::new(move |failure| {
        let reason = failure.error.to_string();
        let error = if failure.damage {
            Error::Damaged(reason)
        } else {
            Error::Storage(reason)
        };
        alarm.send_replace(Some(error));
    }));
    let log = LogAdapter::new(store.clone());
    let syncs = log.syncs.clone();
    let config = Arc::new(config(&options, cluster, !store.refilling())?);
    let network = Network {
        channels: channels.clone(),
        store: store.clone(),
        followers: Followers::default(),
    };
    let raft = OpenRaft::new(options.node, config, network, log, machine).await;
    let raft = raft.map_err(|err| Error::Raft(err.to_string()))?;
    let empty_at_start = state.lock().core.meta().applied == 0;
    if !belongs.address_checked {
        // Neither a peer nor a checkpoint had this node's addresses, so check them against the membership in the local
        // log, if it lists this node.
        let logged = raft.with_raft_state(|state| Membership::from(&**state.membership_state.effective()));
        let logged = logged.await.map_err(|err| Error::Raft(err.to_string()))?;
        let own = logged.members.iter().find(|member| member.id == options.node);
        own.map_or(Ok(()), |own| bootstrap::check_addresses(&options, own))?;
    }

    let lead = watch::Sender::new(CurrentLeader::Nobody { term: 0 });
    let role = watch::Sender::new(Role::Follower { term: 0, leader: None });
    let (calls, received_calls) = mpsc::unbounded_channel();
    let (reads, received_reads) = mpsc::unbounded_channel();
    let (vouches, received_vouches) = mpsc::channel(64);
    let submitter = Submitter::new(&options, cluster, calls.clone());
    let witnesses = SeenPositions::default();
    let (facts, disk_alarm) = (Facts::new(options.level_max, clock.clone()), DiskAlarm::default());
    facts.set_jobs_memory(memory.own());
    let parts = membership::Parts {
        options: options.clone(),
        server: watch_server(&raft),
        raft: raft.clone(),
        store: store.clone(),
        state: state.clone(),
        channels: channels.clone(),
        submitter: submitter.clone(),
        role: role.subscribe(),
        lead: lead.subscribe(),
        changed: watch_changes,
        contact,
        cluster,
        fatal: fatal.clone(),
        stage: Arc::new(watch::Sender::new(None)),
    };
    membership::spawn(&parts, &stop);
    tokio::spawn(send_heartbeats(
        raft.clone(),
        parts.server.clone(),
        options.heartbeat,
        stop.clone(),
    ));
    let clients = LocalClients::new(sink.clone());
    let running = Running {
        cluster,
        syncs,
        membership: parts.clone(),
        raft: raft.clone(),
        calls,
        reads: reads.clone(),
        admission: submitter.admission.clone(),
        clients: clients.clone(),
        sink: sink.clone(),
        lead: lead.subscribe(),
        role: role.subscribe(),
        witnesses: witnesses.clone(),
        facts: facts.clone(),
        clock: clock.clone(),
    };
    let _only_once = server.running.set(running);

    let handle = Started {
        raft: raft.clone(),
        state: state.clone(),
        checkpointer,
        submitter: submitter.clone(),
        clients,
        reads,
        vouches,
        applied: applied.subscribe(),
        lead: lead.subscribe(),
        role: role.subscribe(),
        fatal: fatal.clone(),
        clock,
        proposed,
        busy,
        cluster,
        archived: Arc::default(),
        availability: Availability::new(raft.clone(), options.election_max),
        term_start,
        received_before_start,
        empty_at_start,
        confirmations: Confirmations::default(),
        membership: parts,
        facts: facts.clone(),
        memory: memory.clone(),
    };
    tokio::spawn(witnesses.watch(raft.clone(), stop.clone()));
    spawn_watchers(&handle, disk_alarm.clone(), state_hashes, &stop);
    spawn_tasks(
        &handle,
        &options,
        &channels,
        Received {
            calls: received_calls,
            reads: received_reads,
            vouches: received_vouches,
        },
        Capacity {
            room: disk_alarm,
            memory: memory.clone(),
        },
        &stop,
    );
    tokio::spawn(first_command(
        role.subscribe(),
        state,
        submitter,
        cluster,
        NewCluster {
            raft: raft.clone(),
            facts,
            node: options.node,
        },
        fatal.clone(),
        stop.clone(),
    ));
    let node = options.node;
    let lead_task = watch_leadership(
        node,
        handle.membership.server.clone(),
        applied_lead.subscribe(),
        lead,
        role,
        stop.clone(),
    );
    let (stopped, watched) = (stop.clone(), raft.clone());
    tokio::spawn(async move {
        lead_task.await;
        if !stopped.is_cancelled() {
            let reason = stop_reason(&watched).await;
            tracing::error!(node, reason, "raft stopped; the process must exit");
            // Keep an earlier storage error, because it is the root cause.
            fatal.send_if_modified(|fatal| {
                let first = fatal.is_none();
                fatal.get_or_insert(Error::Raft(reason));
                first
            });
        }
    });

    // A node that is repairing corrupt data from its peers was initialised before, even if its log is now empty.
    let initialised = store.refilling()
        || raft
            .is_initialized()
            .await
            .map_err(|err| Error::Raft(err.to_string()))?;
    if !initialised && belongs.founder && starter.prepare_initialise(cluster).await? {
        let members: BTreeMap<_, _> = options
            .members
            .iter()
            .map(|member| {
                let address = Address {
                    peer: member.peer.clone(),
                    api: member.api.clone(),
                };
                (member.id, address)
            })
            .collect();
        if let Err(error) = raft.initialize(members).await {
            // A vote request from a faster node may have arrived in the meantime, in which case the cluster already
            // exists.
            tracing::info!(node, %error, "raft was not initialised on this node");
        }
    }
    Ok((handle, serving))
}

/// The receiving ends of the channels through which the `Raft` handle sends proposals, reads and session renewals to
/// the Raft thread.
struct Received {
    calls: UnboundedReceiver<Call>,
    reads: UnboundedReceiver<ReadCall>,
    vouches: mpsc::Receiver<RenewSessionsCall>,
}

fn spawn_tasks(
    handle: &Started,
    options: &RaftOptions,
    channels: &Channels,
    received: Received,
    capacity: Capacity,
    stop: &CancellationToken,
) {
    let raft = &handle.raft;
    let proposer = Proposer::new(options.clone(), handle, channels.clone(), received.calls, capacity);
    tokio::spawn(proposer.run(stop.clone()));
    let reader = Reader {
        raft: raft.clone(),
        channels: channels.clone(),
        lead: handle.lead.clone(),
        confirmations: handle.confirmations.clone(),
    };
    tokio::spawn(reader.run(received.reads, stop.clone()));
    tokio::spawn(confirm(handle.reads.clone(), stop.clone()));
    tokio::spawn(send_vouches(
        channels.clone(),
        handle.lead.clone(),
        received.vouches,
        stop.clone(),
    ));
    let gauges = GaugePublisher {
        node: options.node,
        raft: raft.clone(),
        state: handle.state.clone(),
        confirmations: handle.confirmations.clone(),
        busy: handle.busy.clone(),
    };
    tokio::spawn(gauges.publish(stop.clone()));
}

/// Builds openraft's configuration. `votes` is false for a node that is repairing corrupt data from its peers, which
/// must not stand for election.
fn config(options: &RaftOptions, cluster: u128, votes: bool) -> Result<Config, Error> {
    let (least, lease) = options.election_timeouts();
    let config = Config {
        cluster_name: format!("{cluster:032x}"),
        // openraft uses this value as the timeout of a heartbeat response. `heartbeats.rs` decides when heartbeats are
        // sent.
        heartbeat_interval: options.heartbeat_timeout().as_millis() as u64,
        enable_tick: false,
        election_timeout_min: least.as_millis() as u64,
        election_timeout_max: lease.as_millis() as u64,
        max_payload_entries: 1_024,
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        enable_pre_vote: Some(true),
        // A former leader would otherwise stand for election as soon as it starts, even if it is not eligible.
        enable_leader_restore: Some(false),
        enable_elect: votes,
        // A node that is repairing corrupt data from its peers starts with an empty log. That is safe as long as a node
        // that has lost acknowledged entries does not vote, and such a node abstains.
        allow_log_reversion: Some(true),
        backoff: Some("100ms".to_owned()),
        ..Config::default()
    };
    config.validate().map_err(|err| Error::Options(err.to_string()))
}

fn serve(
    listener: TcpListener,
    options: &RaftOptions,
    server: PeerServer,
    closing: CancellationToken,
) -> Result<ServerTask, Error> {
    let (tls, running) = (server.tls.clone(), server.running.clone());
    let service = PeerService::new(server)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let service = Guard { service, tls, running };
    let router = Server::builder()
        .initial_stream_window_size(WINDOW)
        .initial_connection_window_size(WINDOW)
        .http2_keepalive_interval(Some(SILENCE / 3))
        .http2_keepalive_timeout(Some(NEVER))
        .http2_max_pending_accept_reset_streams(Some(CANCELLED_MAX))
        .add_service(service);
    let end = Box::pin(closing.cancelled_owned());
    let served = environment::serve(listener, options.connections_max, options.tls.clone(), router, end);
    let served = served.map_err(|error| Error::Start(format!("peer listener: {error}")))?;
    Ok(tokio::spawn(async move {
        if let Err(error) = served.await {
            tracing::error!(%error, "the peer server failed");
        }
    }))
}

async fn load(store: &Store) -> Result<AppliedState, Error> {
    let store = store.clone();
    let started_at = Instant::now();
    let loaded = blocking(move || {
        let applied = AppliedState::restore(store.state().restore()?)?;
        tracing::info!(jobs = applied.core.live().total(), took = ?started_at.elapsed(), "loaded the saved state");
        Ok(applied)
    });
    loaded.await.map_err(|err| Error::Start(err.to_string()))?
}

/// Fails if the replicated state has a different cluster id than the data directory's identity file. The state has no
/// cluster id until the first command is applied.
fn check_cluster(state: &Mutex<AppliedState>, identity: u128) -> Result<(), Error> {
    let state = state.lock().core.meta().cluster;
    if state == 0 || state == identity {
        return Ok(());
    }
    Err(Error::MixedData { state, identity })
}

/// Fails if the state requires a feature level that this version does not support.
fn check_level(state: &Mutex<AppliedState>, options: &RaftOptions) -> Result<(), Error> {
    let state = state.lock();
    let needed = state.core.level();
    if needed > options.level_max {
        return Err(Error::LevelTooHigh {
            node: options.node,
            index: state.core.meta().applied,
            needed,
            newest: options.level_max,
        });
    }
    Ok(())
}

/// Once this node is the leader, proposes the `Bootstrap` command if the log has no cluster id yet, and raises the
/// feature level of a cluster that the first release created. Stops the node if the log belongs to another cluster.
async fn first_command(
    mut role: watch::Receiver<Role>,
    state: Arc<Mutex<AppliedState>>,
    submitter: Submitter,
    cluster: u128,
    new: NewCluster,
    fatal: Arc<watch::Sender<Option<Error>>>,
    stop: CancellationToken,
) {
    loop {
        let leads = role.borrow_and_update().is_leader();
        if let Err(error) = check_cluster(&state, cluster) {
            tracing::error!(%error, "fatal error; the process must exit");
            fatal.send_replace(Some(error));
            return;
        }
        if leads && state.lock().core.meta().cluster == cluster {
            if state.lock().core.level() >= SECOND_RELEASE || submitter.is_read_only {
                return;
            }
            if new.members_support(SECOND_RELEASE, &stop).await {
                if set_level(&submitter).await {
                    return;
                }
                continue;
            }
            // A member does not support the level. The next leader checks again, or an operator raises the level.
        } else if leads {
            let deadline = Instant::now() + Duration::from_secs(5);
            let history = Some(Box::new(SetHistory::of_new_cluster()));
            let begin = Command::Bootstrap { cluster, history };
            match submitter.submit(vec![begin], deadline).await {
                Ok(replies) if replies == [Reply::Done] => {
                    tokio::spawn(new.clone().raise(submitter.clone(), stop.clone()));
                }
                other => tracing::info!(?other, "the log is not bound to the cluster yet"),
            }
            if state.lock().core.meta().cluster != cluster {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            continue;
        }
        tokio::select! {
            changed = role.changed() => if changed.is_err() { return },
            () = stop.cancelled() => return,
        }
    }
}

/// Raises a cluster that the first release created to feature level `SECOND_RELEASE`. Nodes that still run the first
/// release use a different peer protocol, so they cannot participate.
async fn set_level(submitter: &Submitter) -> bool {
    let (level, deadline) = (SECOND_RELEASE, Instant::now() + Duration::from_secs(5));
    let raised = submitter.submit(vec![Command::SetLevel { level }], deadline).await;
    let done = raised.as_deref().is_ok_and(|replies| replies == [Reply::Done]);
    if !done {
        tracing::warn!(?raised, level, "the feature level has not been raised yet");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    done
}

async fn send_vouches(
    channels: Channels,
    lead: watch::Receiver<CurrentLeader>,
    mut calls: mpsc::Receiver<RenewSessionsCall>,
    stop: CancellationToken,
) {
    loop {
        let call = tokio::select! {
            call = calls.recv() => call,
            () = stop.cancelled() => return,
        };
        let Some(call) = call else { return };
        let (channels, lead) = (channels.clone(), *lead.borrow());
        tokio::spawn(async move {
            let result = vouch(&channels, lead, call.sessions).await;
            let _gone = call
                .reply
                .send(result.map_err(|reason| ProposeError::NotDone { reason }));
        });
    }
}

async fn vouch(channels: &Channels, lead: CurrentLeader, sessions: Vec<SessionId>) -> Result<(), String> {
    let CurrentLeader::Other { node, .. } = lead else {
        return Err("no leader is known".to_owned());
    };
    let mut client = channels
        .client(node, None, Lane::Control)
        .map_err(|err| err.to_string())?;
    let mut request = tonic::Request::new(wire::VouchRequest {
        header: Some(channels.header(node)),
        sessions: sessions.into_iter().map(session_out).collect(),
    });
    request.set_timeout(VOUCH_DEADLINE);
    failpoint!("peer.vouch.before_send", Injected::into_text);
    let response = client.vouch(request).await;
    response.map(drop).map_err(|status| status.to_string())
}
