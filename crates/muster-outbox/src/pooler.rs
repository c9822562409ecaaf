//! Detects a connection pooler that shares server sessions between its clients.
//!
//! The relay's timeouts and advisory lock belong to its session, so such a pooler would pass them on to the application. Poolers do not
//! announce themselves, so the check compares the backend processes that serve two connections. It uses only simple, read-only queries.

use std::time::Duration;

use tokio_postgres::SimpleQueryMessage;
use tokio_postgres::config::TargetSessionAttrs;

use crate::database::with_timeout;
use crate::{Connection, Database, Error};

/// How many times the check for a session-sharing connection pooler is repeated. One round detects an idle pool, but in
/// a busy pool, other clients can make a round pass by chance.
const ROUNDS: usize = 10;
/// The time after which the check for a connection pooler assumes that the query on its second connection is queued in
/// the pooler.
const QUEUED: Duration = Duration::from_secs(1);
/// The SQL expression that identifies the current server process.
pub(crate) const BACKEND_ID: &str = "concat(pg_backend_pid(), ' ', extract(epoch FROM pg_postmaster_start_time()))";

/// Fails if `connection` goes through a pooler that shares its PostgreSQL session with other clients.
pub(crate) async fn require_own_session(database: &Database, connection: &Connection) -> Result<(), Error> {
    let other = match database.connect_to(&connection.server, TargetSessionAttrs::Any).await {
        // PostgreSQL itself rejected the connection, so nothing offered it the first connection's idle session.
        Err(error) if error.is_connection_limit() => return Ok(()),
        result => result?,
    };
    let is_shared = is_shared(connection, &other).await?;
    other.close().await;
    if is_shared {
        return Err(Error::SharedSession(format!(
            "{} is a connection pooler in transaction or statement mode, which would apply the relay's settings and lock to other \
             clients; set --database to PostgreSQL itself, or to a pool with pool_mode = session",
            connection.server
        )));
    }
    Ok(())
}

/// Returns whether a pooler shares the connection's PostgreSQL session with other clients. A pool that reuses the most
/// recent session gives both connections the same backend. A pool that rotates its sessions gives consecutive queries
/// different backends.
async fn is_shared(connection: &Connection, other: &Connection) -> Result<bool, Error> {
    let own = backend(connection).await?;
    let has_moved = || async { Ok::<_, Error>(backend(connection).await? != own || backend(connection).await? != own) };
    for _ in 0..ROUNDS {
        // A full pool in session mode never serves the second connection. In the other modes, the first connection
        // could not overtake the second.
        let overtake = async {
            tokio::time::sleep(QUEUED).await;
            has_moved().await
        };
        let others = tokio::select! {
            biased;
            others = backend(other) => others?,
            has_moved = overtake => return has_moved,
        };
        if others == own || has_moved().await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Identifies the server process that runs the connection's next query.
pub(crate) async fn backend(connection: &Connection) -> Result<Option<String>, Error> {
    let query = format!("SELECT {BACKEND_ID}");
    let messages = with_timeout(connection.client.simple_query(&query)).await?;
    Ok(messages.iter().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
        _ => None,
    }))
}
