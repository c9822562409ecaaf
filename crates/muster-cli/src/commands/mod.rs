//! The client subcommands of the `muster` binary, with one module per top-level command.

mod across;
mod admin;
mod alerts;
mod audit;
mod backup;
pub(crate) mod batches;
mod cluster;
mod context;
mod dead;
mod debug;
mod defaults;
pub(crate) mod events;
mod history;
pub(crate) mod jobs;
mod keyring;
pub(crate) mod keys;
pub(crate) mod kinds;
pub(crate) mod limits;
mod login;
mod names;
pub(crate) mod offline;
mod ordering_keys;
mod outbox;
mod patterns;
mod pauses;
pub(crate) mod queues;
mod rollouts;
mod scaling;
pub(crate) mod schedules;
mod stats;
pub(crate) mod tenants;
mod tls;
mod top;
mod usage;
mod watch_token;
pub(crate) mod workers;
pub(crate) mod workflows;

use clap::{Args, Subcommand};
use clap_complete::Shell;

use crate::exit;
use crate::failure::Failure;
use crate::input::global::{Access, Format, Global};
use crate::output::Output;

pub use context::ContextArgs;
pub use login::{LoginArgs, LogoutArgs};
pub use scaling::ScalingArgs;
pub use stats::StatsArgs;
pub use top::TopArgs;
pub use usage::UsageArgs;

/// The client commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Enqueue, inspect, cancel, redrive and replay jobs
    Job(JobArgs),
    /// List dead jobs grouped by error, and redrive or delete a group
    Dead(DeadArgs),
    /// List, pause, resume and configure queues, and release blocked ordering keys
    Queue(QueueArgs),
    /// List, pause, resume and configure job kinds
    Kind(KindArgs),
    /// Manage cron and interval schedules
    Schedule(ScheduleArgs),
    /// Run and manage workflows, which are graphs of dependent jobs
    Workflow(WorkflowArgs),
    /// Track a set of jobs as a batch, with callbacks when it finishes
    Batch(BatchArgs),
    /// Publish events and manage the rules that enqueue jobs from them
    Event(EventArgs),
    /// Enqueue jobs from a transactional outbox in PostgreSQL
    Outbox(OutboxArgs),
    /// Manage tenants and their weights, quotas and guaranteed slots
    Tenant(TenantArgs),
    /// Manage rate and concurrency limits for the cluster, tenants, queues, kinds and keys
    Limit(LimitArgs),
    /// Set retention for finished jobs, or purge them
    History(HistoryArgs),
    /// Create, list and revoke API keys
    Key(KeyArgs),
    /// Create an administrator key on a node's machine
    Admin(AdminArgs),
    /// List, export and verify the audit log
    Audit(AuditArgs),
    /// Show the cluster status, change its membership, and finish upgrades
    Cluster(ClusterArgs),
    /// List and drain workers, or run jobs from the command line
    Worker(WorkerArgs),
    /// Create, list, verify, restore and prune backups
    Backup(BackupArgs),
    /// Chart throughput, failures and wait times, or break them down by tenant, queue or kind
    Stats(StatsArgs),
    /// Show how many workers are needed to keep waits under a target
    Scaling(ScalingArgs),
    /// Manage alert rules and list firing alerts
    Alert(AlertArgs),
    /// Report usage, cost and waste, and set prices
    Usage(UsageArgs),
    /// Send a share of jobs to a new worker build, then promote it or roll it back
    Rollout(RolloutArgs),
    /// Show a live view of problems, queues, jobs, workers and tenants
    Top(TopArgs),
    /// Manage named connection settings for clusters
    Context(ContextArgs),
    /// Log in to a cluster with an API key or through its identity provider
    Login(LoginArgs),
    /// Remove the saved credentials for a cluster
    Logout(LogoutArgs),
    /// Create and rotate payload encryption keys
    Keyring(KeyringArgs),
    /// Create and inspect TLS certificates for nodes and clients
    Tls(TlsArgs),
    /// Print a completion script, e.g. `muster completion bash > /etc/bash_completion.d/muster`
    Completion {
        /// The shell to generate the script for
        shell: Shell,
    },
}

macro_rules! noun {
    ($(#[$doc:meta])* $name:ident, $module:ident) => {
        $(#[$doc])*
        #[derive(Args, Debug)]
        pub struct $name {
            #[command(flatten)]
            global: Global,
            #[command(subcommand)]
            verb: $module::Verb,
        }
    };
}

noun!(
    /// `muster job …`
    JobArgs,
    jobs
);
noun!(
    /// `muster dead …`
    DeadArgs,
    dead
);
noun!(
    /// `muster queue …`
    QueueArgs,
    queues
);
noun!(
    /// `muster kind …`
    KindArgs,
    kinds
);
noun!(
    /// `muster schedule …`
    ScheduleArgs,
    schedules
);
noun!(
    /// `muster workflow …`
    WorkflowArgs,
    workflows
);
noun!(
    /// `muster batch …`
    BatchArgs,
    batches
);
noun!(
    /// `muster event …`
    EventArgs,
    events
);
noun!(
    /// `muster outbox …`
    OutboxArgs,
    outbox
);
noun!(
    /// `muster tenant …`
    TenantArgs,
    tenants
);
noun!(
    /// `muster limit …`
    LimitArgs,
    limits
);
noun!(
    /// `muster key …`
    KeyArgs,
    keys
);
noun!(
    /// `muster admin …`
    AdminArgs,
    admin
);
noun!(
    /// `muster audit …`
    AuditArgs,
    audit
);
noun!(
    /// `muster history …`
    HistoryArgs,
    history
);
noun!(
    /// `muster cluster …`
    ClusterArgs,
    cluster
);
noun!(
    /// `muster tls …`
    TlsArgs,
    tls
);
noun!(
    /// `muster worker …`
    WorkerArgs,
    workers
);

noun!(
    /// `muster backup …`
    BackupArgs,
    backup
);
noun!(
    /// `muster keyring …`
    KeyringArgs,
    keyring
);

noun!(
    /// `muster alert …`
    AlertArgs,
    alerts
);
noun!(
    /// `muster rollout …`
    RolloutArgs,
    rollouts
);

/// For reads.
#[derive(Args, Clone, Copy, Debug)]
pub struct Stale {
    /// Read from the contacted node's local state, which works without a leader but may be out of date; the output includes its maximum age
    #[arg(long)]
    stale: bool,
}

/// The cluster client, output format and global options with which a CLI command runs.
pub(crate) struct Run {
    client: muster_client::Client,
    /// The connection settings, used to create clients for individual nodes.
    access: Access,
    output: Output,
    global: Global,
}

pub(crate) async fn run(command: Command, mut root: clap::Command) -> u8 {
    let command = match command {
        Command::Context(args) => return report_outcome(args.output, context::run(args)),
        Command::Completion { shell } => {
            muster_print::bytes(&complete(shell, &mut root));
            return exit::OK;
        }
        other => other,
    };
    let global = match &command {
        Command::Job(args) => args.global.clone(),
        Command::Dead(args) => args.global.clone(),
        Command::Queue(args) => args.global.clone(),
        Command::Kind(args) => args.global.clone(),
        Command::Schedule(args) => args.global.clone(),
        Command::Workflow(args) => args.global.clone(),
        Command::Batch(args) => args.global.clone(),
        Command::Event(args) => args.global.clone(),
        Command::Outbox(args) => args.global.clone(),
        Command::Tenant(args) => args.global.clone(),
        Command::Limit(args) => args.global.clone(),
        Command::Key(args) => args.global.clone(),
        Command::Admin(args) => args.global.clone(),
        Command::History(args) => args.global.clone(),
        Command::Audit(args) => args.global.clone(),
        Command::Cluster(args) => args.global.clone(),
        Command::Worker(args) => args.global.clone(),
        Command::Backup(args) => args.global.clone(),
        Command::Keyring(args) => args.global.clone(),
        Command::Tls(args) => args.global.clone(),
        Command::Login(args) => args.global.clone(),
        Command::Logout(args) => args.global.clone(),
        Command::Stats(args) => args.global.clone(),
        Command::Scaling(args) => args.global.clone(),
        Command::Alert(args) => args.global.clone(),
        Command::Usage(args) => args.global.clone(),
        Command::Rollout(args) => args.global.clone(),
        Command::Top(args) => args.global.clone(),
        Command::Completion { .. } | Command::Context(_) => return exit::OK,
    };
    let format = global.output;
    report_outcome(format, Box::pin(dispatch(command, global)).await)
}

fn report_outcome(format: Format, outcome: Result<(), Failure>) -> u8 {
    match outcome {
        Ok(()) => exit::OK,
        Err(failure) => {
            muster_print::remark(failure.render(format));
            failure.exit_code()
        }
    }
}

async fn dispatch(command: Command, global: Global) -> Result<(), Failure> {
    // Commands that need no cluster. The stored key may be invalid, so a login creates its own client.
    let command = match command {
        Command::Keyring(args) => return keyring::run(Output::new(global.output), args.verb),
        Command::Tls(args) => return tls::run(Output::new(global.output), args.verb),
        Command::Login(args) => return Box::pin(login::run(args)).await,
        Command::Logout(args) => return Box::pin(login::logout(args)).await,
        Command::Admin(args) => return admin::run(global, args.verb).await,
        Command::Outbox(args) => return Box::pin(outbox::run(global, args.verb)).await,
        other => other,
    };
    let access = global.access()?.renewed().await?;
    let access = access.with_tenant(global.deadline()).await?;
    let run = Run {
        client: access.client(global.deadline())?,
        access,
        output: Output::new(global.output),
        global,
    };
    match command {
        Command::Job(args) => jobs::run(&run, args.verb).await,
        Command::Dead(args) => dead::run(&run, args.verb).await,
        Command::Queue(args) => queues::run(&run, args.verb).await,
        Command::Kind(args) => kinds::run(&run, args.verb).await,
        Command::Schedule(args) => schedules::run(&run, args.verb).await,
        Command::Workflow(args) => workflows::run(&run, args.verb).await,
        Command::Batch(args) => Box::pin(batches::run(&run, args.verb)).await,
        Command::Event(args) => Box::pin(events::run(&run, args.verb)).await,
        Command::Tenant(args) => tenants::run(&run, args.verb).await,
        Command::Limit(args) => limits::run(&run, args.verb).await,
        Command::Key(args) => keys::run(&run, args.verb).await,
        Command::History(args) => history::run(&run, args.verb).await,
        Command::Audit(args) => audit::run(&run, args.verb).await,
        Command::Cluster(args) => cluster::run(&run, args.verb).await,
        Command::Worker(args) => workers::run(&run, args.verb).await,
        Command::Backup(args) => Box::pin(backup::run(&run, args.verb)).await,
        Command::Stats(args) => stats::run(&run, &args).await,
        Command::Scaling(args) => scaling::run(&run, args).await,
        Command::Alert(args) => alerts::run(&run, args.verb).await,
        Command::Usage(args) => usage::run(&run, args).await,
        Command::Rollout(args) => rollouts::run(&run, args.verb).await,
        Command::Top(args) => top::run(&run, &args).await,
        Command::Admin(_)
        | Command::Completion { .. }
        | Command::Context(_)
        | Command::Keyring(_)
        | Command::Login(_)
        | Command::Logout(_)
        | Command::Outbox(_)
        | Command::Tls(_) => Ok(()),
    }
}

fn complete(shell: Shell, root: &mut clap::Command) -> Vec<u8> {
    let name = root.get_name().to_owned();
    let mut script = Vec::new();
    clap_complete::generate(shell, root, name, &mut script);
    script
}

#[cfg(test)]
mod tests;
