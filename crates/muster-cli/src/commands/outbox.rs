//! `muster outbox …`: relays rows of a PostgreSQL outbox table to the cluster as jobs, and manages the rows that could
//! not be enqueued.

use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use clap::{ArgGroup, Args, Subcommand};
use muster_client::direct::Cluster;
use muster_client::{JobId, shutdown_signal};
use muster_outbox::{Connection, Database, Error, FailedRow, Selection, SslModes, Table};
use muster_server::LogFormat;
use serde_json::{Value, json};

use crate::exit;
use crate::failure::Failure;
use crate::input::global::Global;
use crate::input::parse;
use crate::output::{Output, human};

const HEADINGS: [&str; 6] = ["ID", "TENANT", "KIND", "INSERTED", "REASON", "ERROR"];

/// Subcommands for the outbox.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Print the SQL that creates the outbox; --tenant sets the tenant of rows that do not specify one
    Schema {
        #[command(flatten)]
        table: TableArg,
    },
    /// Turn the committed rows of all tenants into jobs; if several relays run, one is active at a time
    Relay {
        #[command(flatten)]
        outbox: Outbox,
        /// Retain relayed rows in the table NAME_relayed for this long, e.g. 7d, so that they can be sent again after a restore
        #[arg(long, value_name = "DURATION", value_parser = retention)]
        retain: Option<Duration>,
        /// Serve Prometheus metrics on this address, e.g. 127.0.0.1:7301
        #[arg(long, value_name = "IP:PORT")]
        metrics: Option<SocketAddr>,
        /// Format of the log on standard error; RUST_LOG filters it
        #[arg(long, value_enum, default_value = "text")]
        log_format: LogFormat,
    },
    /// List the rows that were set aside, oldest first
    List {
        #[command(flatten)]
        outbox: Outbox,
        /// List only rows with this error reason, e.g. TENANT_NOT_FOUND
        #[arg(long)]
        reason: Option<String>,
        /// Maximum number of rows
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
        limit: u32,
    },
    /// Retry rows that were set aside; --all omits rows whose outcome is unknown
    Retry(Rows),
    /// Delete rows that were set aside
    Discard(Rows),
}

/// Names the outbox table.
#[derive(Args, Debug)]
pub struct TableArg {
    /// Name of the outbox table, optionally as SCHEMA.NAME
    #[arg(long, default_value = "muster_outbox", value_name = "NAME")]
    table: Table,
}

/// Locates the outbox.
#[derive(Args, Debug)]
pub struct Outbox {
    /// The database, as postgres://USER@HOST:PORT/DATABASE; the password can be in the URL or in PGPASSWORD
    #[arg(long, env = "MUSTER_OUTBOX_DATABASE", hide_env_values = true, value_name = "URL", value_parser = secret_url)]
    database: SecretUrl,
    /// Interpret the URL's sslmode as psql does, so that only verify-full verifies the server's host name
    #[arg(long)]
    libpq_sslmode: bool,
    #[command(flatten)]
    table: TableArg,
}

/// Selects rows that were set aside.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("selection").required(true))]
pub struct Rows {
    #[command(flatten)]
    outbox: Outbox,
    /// Job ids of the rows
    #[arg(group = "selection", value_name = "ID")]
    ids: Vec<JobId>,
    /// Select the rows with this error reason
    #[arg(long, group = "selection")]
    reason: Option<String>,
    /// Select all rows that were set aside
    #[arg(long, group = "selection")]
    all: bool,
}

/// A URL that may contain a password. It is validated later, because clap prints the values that it rejects.
#[derive(Clone)]
struct SecretUrl(String);

impl std::fmt::Debug for SecretUrl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SecretUrl")
    }
}

fn secret_url(text: &str) -> Result<SecretUrl, &'static str> {
    if text.is_empty() {
        return Err("the URL is empty");
    }
    Ok(SecretUrl(text.to_owned()))
}

fn retention(text: &str) -> Result<Duration, String> {
    let duration = parse::duration(text)?;
    if duration.is_zero() || duration > Duration::from_hours(3650 * 24) {
        return Err("expected a duration greater than 0 and at most 3650d".to_owned());
    }
    Ok(duration)
}

impl Outbox {
    fn database(&self) -> Result<Database, Error> {
        let modes = if self.libpq_sslmode {
            SslModes::Libpq
        } else {
            SslModes::Strict
        };
        Database::parse_with(&self.database.0, modes)
    }

    async fn connect(&self, output: Output) -> Result<(Connection, &Table), Error> {
        let (connection, table) = (self.database()?.connect().await?, &self.table.table);
        if connection.has_row_security(table).await? {
            output.remark("warning: row-level security applies to this role; the command ignores rows that it hides");
        }
        Ok((connection, table))
    }
}

pub(crate) async fn run(global: Global, verb: Verb) -> Result<(), Failure> {
    let output = Output::new(global.output);
    let tenant = global.access()?.0.tenant.filter(|tenant| !tenant.is_empty());
    match verb {
        Verb::Schema { table } => {
            let sql = table.table.schema(tenant.as_deref().unwrap_or("default"));
            let sql = sql.map_err(|error| failure("print the schema", &error))?;
            output.text(json!({ "sql": sql }), sql.trim_end());
        }
        Verb::Relay {
            outbox,
            retain,
            metrics,
            log_format,
        } => {
            let failed = |error| failure("run the relay", &error);
            let database = outbox.database().map_err(failed)?;
            muster_server::start_logs(log_format, "info");
            let cluster = cluster(&global).await?;
            if let Some(address) = metrics {
                muster_outbox::serve_metrics(address).await.map_err(failed)?;
            }
            let relay = muster_outbox::run_relay(database, outbox.table.table, retain, cluster, shutdown_signal());
            relay.await.map_err(failed)?;
        }
        Verb::List { outbox, reason, limit } => {
            let failed = |error| failure("list the rows", &error);
            let selection = Selection {
                ids: Vec::new(),
                tenant,
                reason,
            };
            let (connection, table) = outbox.connect(output).await.map_err(failed)?;
            let rows = connection.list(table, &selection, limit).await.map_err(failed)?;
            let value: Value = rows.iter().map(row_json).collect();
            output.rows(value, &HEADINGS, rows.iter().map(row_cells).collect());
            if rows.len() == limit as usize {
                output.remark("there may be more rows; raise --limit to see them");
            }
        }
        Verb::Retry(rows) => {
            let failed = |error| failure("retry the rows", &error);
            let (connection, table) = rows.outbox.connect(output).await.map_err(failed)?;
            let retried = connection.retry(table, &rows.selection(tenant)).await.map_err(failed)?;
            if retried.ordered > 0 {
                muster_print::remark(format_args!(
                    "warning: {} row(s) have an ordering key, and run after any later rows with that key that were \
                     relayed in the meantime",
                    human::count(retried.ordered)
                ));
            }
            rows.report(output, "retried", retried.rows)?;
        }
        Verb::Discard(rows) => {
            let failed = |error| failure("discard the rows", &error);
            let (connection, table) = rows.outbox.connect(output).await.map_err(failed)?;
            let count = connection.discard(table, &rows.selection(tenant)).await;
            rows.report(output, "discarded", count.map_err(failed)?)?;
        }
    }
    Ok(())
}

impl Rows {
    fn selection(&self, tenant: Option<String>) -> Selection {
        Selection {
            ids: self.ids.iter().map(|id| id.as_uuid()).collect(),
            tenant,
            reason: self.reason.clone(),
        }
    }

    fn report(&self, output: Output, action: &str, count: u64) -> Result<(), Failure> {
        if count == 0 && !self.ids.is_empty() {
            let message = "no row with any of these ids has been set aside";
            return Err(Failure::local("find the rows", message, exit::NOT_FOUND).with_hint("see `muster outbox list`"));
        }
        let noun = if count == 1 { "row" } else { "rows" };
        output.text(json!({ action: count }), &format!("{count} {noun} {action}"));
        Ok(())
    }
}

async fn cluster(global: &Global) -> Result<Cluster, Failure> {
    let access = global.access()?.renewed().await?;
    let cluster = access.direct(global.deadline())?;
    let context = access.0;
    if context.keyring.is_some() {
        tracing::warn!(
            "the relay does not use the keyring; payloads are encrypted only if the application encrypts them"
        );
    }
    if context.token.is_some() {
        tracing::warn!("the relay does not renew a login token and stalls when it expires; use an API key");
    }
    Ok(cluster)
}

fn failure(action: &str, error: &Error) -> Failure {
    match error {
        Error::Invalid(message) => Failure::usage(action, message),
        _ => Failure::local(action, error.to_string(), exit::FAILED),
    }
}

fn row_json(row: &FailedRow) -> Value {
    json!({
        "id": row.id.to_string(),
        "tenant": row.tenant,
        "kind": row.kind,
        "created_at": jiff::Timestamp::try_from(row.created_at).ok(),
        "reason": row.reason,
        "error": row.error,
    })
}

fn row_cells(row: &FailedRow) -> Vec<String> {
    vec![
        row.id.to_string(),
        row.tenant.clone(),
        human::shorten(&row.kind, 128),
        human::relative(Some(row.created_at), SystemTime::now()),
        row.reason.clone(),
        human::shorten(&row.error, 200),
    ]
}
