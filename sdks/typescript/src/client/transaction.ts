// Ties a statement that is sent late to the PostgreSQL transaction that was current when the application requested it.
//
// The mark is a session setting, because a commit retains its value and a rollback, even to a savepoint, reverts it.

import { newNonce } from "../core/id.js";

/** A PostgreSQL connection, such as a `Client` or `PoolClient` of node-postgres. */
export interface OutboxConnection {
  query(text: string, values: string[]): PromiseLike<unknown>;
}

/** The part of node-postgres's result that is used here. An adapter for another library need not return it. */
export type QueryResult = { rowCount?: number; rows?: Record<string, string | undefined>[] } | undefined;

/** PostgreSQL never frees the name of a setting, so the names are reused. */
const freeSettings: string[] = [];
let settingCount = 0;

/**
 * Marks the current point of the transaction. `use` receives an SQL condition that holds unless that point has been
 * rolled back, or `undefined` outside a transaction block.
 */
export async function withMark(
  connection: OutboxConnection,
  use: (condition: string | undefined) => Promise<void>,
): Promise<void> {
  const setting = freeSettings.pop() ?? `muster.mark_${settingCount++}`;
  const token = newNonce();
  try {
    const text = `SELECT set_config('${setting}', '${token}', false), pg_backend_pid() AS pid, pg_current_xact_id() AS xid
      WHERE transaction_timestamp() <> statement_timestamp()`;
    const { pid, xid } = ((await connection.query(text, [])) as QueryResult)?.rows?.[0] ?? {};
    // After the transaction, a pooler can send the statement to another session.
    const condition = `CASE WHEN pg_backend_pid() = ${pid} THEN current_setting('${setting}', true) = '${token}'
      ELSE pg_xact_status('${xid}') = 'committed' END`;
    await use(xid === undefined ? undefined : condition);
  } finally {
    freeSettings.push(setting);
  }
}
