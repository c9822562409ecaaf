//! Detects row-level security on the outbox tables. A policy hides rows from a statement without causing an error.

use tokio_postgres::types::Type;

use crate::backend::{Backend, Parameter};
use crate::database::with_timeout;
use crate::{Connection, Error, Table};

/// Fails if the policies do not permit a command that the relay needs. Otherwise, returns the names of the relay's
/// tables to which row-level security applies.
pub(crate) async fn check(backend: &Backend, table: &Table, retains: bool) -> Result<Vec<String>, Error> {
    let sql = table.sql(include_str!("policies.sql"));
    let parameters: [Parameter<'_>; 1] = [(&retains, Type::BOOL)];
    let mut tables = Vec::new();
    for row in backend.query(&sql, &parameters).await? {
        let (name, role, missing): (String, String, String) = (row.try_get(0)?, row.try_get(1)?, row.try_get(2)?);
        if !missing.is_empty() {
            return Err(Error::Rejected(format!(
                "no row-level security policy permits the role {role} to run {missing} on {name}; create such a policy, or \
                 give the role BYPASSRLS"
            )));
        }
        tables.push(name);
    }
    Ok(tables)
}

impl Connection {
    /// Returns true if row-level security may hide rows of the outbox table from this connection.
    pub async fn has_row_security(&self, table: &Table) -> Result<bool, Error> {
        let sql = table.sql("SELECT row_security_active('{table}'::regclass)");
        let row = with_timeout(self.client.query_typed_one(&sql, &[])).await?;
        Ok(row.try_get(0)?)
    }
}
