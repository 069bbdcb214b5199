import { invalid } from '../../base/errors.js';
import { shown } from '../../base/options.js';
import { type Database, execute, select } from './database.js';

/** A row whose submission was refused. */
export interface RefusedRow {
  /** The row's `id` in the table. */
  readonly id: string;
  /** The app to which the run was to be submitted. */
  readonly app: string;
  /** The processor that the submission names. */
  readonly processor: string;
  /** When the row was inserted, in milliseconds since 1970 on the database's clock. */
  readonly createdMs: number;
  /** The cause of the refusal. */
  readonly error: string;
}

/** @internal */
export interface Row {
  readonly id: string;
  readonly key: string;
  /** An encoded RunSubmit. Undefined if the row is marked as submitted. */
  readonly submission: Uint8Array | undefined;
  readonly ageMs: number;
}

const batchRowsMax = 500;
/** A batch ends with the row that exceeds this size. */
const batchBytesMax = 4 * 1024 * 1024;
const claimTime = "interval '3 seconds'";

/** A restored database uses ids again, so a row is identified by its key too. Takes the values of `idsAndKeys`. */
const isAmong = 'id = ANY ($1::text::bigint[]) AND key = ANY ($2::text::uuid[])';
const idsAndKeys = (rows: readonly Row[]): string[] => [
  `{${rows.map(({ id }) => id).join()}}`,
  `{${rows.map(({ key }) => key).join()}}`,
];

/**
 * All SQL of the outbox. Drivers differ in how they convert types and names, and in what they return for an UPDATE. So
 * all values are text, result columns have one-word names, and each statement with a result is a SELECT.
 * @internal
 */
export class OutboxTable {
  readonly definition: string;
  readonly #name: string;
  /** Like `isAmong`, but the statement fails at once if another transaction has locked one of the rows. */
  readonly #isAmongNoWait: string;

  constructor(name: string) {
    if (typeof name !== 'string' || !/^([a-z_][a-z\d_]{0,62}\.)?[a-z_][a-z\d_]{0,54}$/.test(name)) {
      throw invalid(
        `table is ${shown(name)}: give up to 55 lower-case letters, digits and underscores, such as taskd_outbox or jobs.outbox`,
      );
    }
    this.#name = name.replace(/\w+/g, '"$&"');
    this.#isAmongNoWait = `id = ANY (ARRAY(SELECT id FROM ${this.#name} WHERE ${isAmong} FOR UPDATE NOWAIT))`;
    const [table, schema] = name.split('.').reverse();
    // CREATE SCHEMA IF NOT EXISTS needs the right to create schemas even if the schema exists.
    const createSchema =
      schema === undefined ? '' : `IF to_regnamespace('"${schema}"') IS NULL THEN CREATE SCHEMA "${schema}"; END IF;\n`;
    // CREATE INDEX locks the table before it looks for the index, and IF NOT EXISTS doesn't see a concurrent creation.
    this.definition = `DO $$ BEGIN
PERFORM pg_advisory_xact_lock(hashtext('taskd outbox'));
IF EXISTS (
  SELECT FROM pg_indexes
  WHERE schemaname = ${schema === undefined ? 'current_schema()' : `'${schema}'`} AND indexname = '${table}_pending'
) THEN RETURN; END IF;
${createSchema}CREATE TABLE IF NOT EXISTS ${this.#name} (
  id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  key uuid NOT NULL DEFAULT gen_random_uuid(),
  app text NOT NULL,
  processor text NOT NULL,
  submission bytea NOT NULL,
  created_at timestamptz NOT NULL DEFAULT clock_timestamp(),
  claimed_at timestamptz,
  is_submitted boolean NOT NULL DEFAULT false,
  error text
);
CREATE INDEX IF NOT EXISTS "${table}_pending" ON ${this.#name} (app, id) WHERE error IS NULL;
END $$;
`;
  }

  /**
   * The statement inserts only if its transaction had an id before, as it has after a write. Otherwise it assigns one,
   * so the second try succeeds unless each statement is a transaction of its own.
   */
  async insert(database: Database, app: string, processor: string, submission: Uint8Array): Promise<void> {
    const text = `WITH inserted AS (
        INSERT INTO ${this.#name} (app, processor, submission) SELECT $1::text, $2::text, decode($3, 'base64')
        WHERE pg_current_xact_id_if_assigned() IS NOT NULL RETURNING 1
      ) SELECT count(*)::text AS count, pg_current_xact_id()::text AS transaction FROM inserted`;
    const values = [app, processor, Buffer.from(submission).toString('base64')];
    for (let tries = 0; tries < 2; tries++) {
      const [row] = await select<{ count: string }>(database, text, ...values);
      if (row?.count === '1') return;
      if (row?.count !== '0') throw invalid('query did not execute the statement: it must resolve with its rows');
    }
    throw invalid(
      'the first argument has no open transaction, so a rollback would not remove the run: ' +
        'give your transaction instead of the pool, and await outbox.submit before the commit',
    );
  }

  /** The apps that have rows to relay. Reads one index entry for each, however many rows wait. */
  async apps(database: Database): Promise<string[]> {
    const first = `SELECT min(app) FROM ${this.#name} WHERE error IS NULL`;
    const text = `WITH RECURSIVE apps (name) AS (
        ${first} UNION ALL SELECT (${first} AND app > name) FROM apps WHERE name IS NOT NULL
      ) SELECT name FROM apps WHERE name IS NOT NULL`;
    return (await select<{ name: string }>(database, text)).map(({ name }) => name);
  }

  /**
   * Claims the app's oldest row for a short time. Returns false if there is none, or if it is claimed or locked. Claims
   * only keep relays from doing the same work: no guarantee depends on them.
   */
  async claim(database: Database, app: string): Promise<boolean> {
    const text = `WITH claimed AS (
        UPDATE ${this.#name} SET claimed_at = now() WHERE id = (
          SELECT id FROM ${this.#name}
          WHERE id = (SELECT id FROM ${this.#name} WHERE app = $1 AND error IS NULL ORDER BY id LIMIT 1)
            AND (claimed_at IS NULL OR claimed_at NOT BETWEEN now() - ${claimTime} AND now() + ${claimTime})
          FOR UPDATE SKIP LOCKED
        ) RETURNING id
      ) SELECT id::text FROM claimed`;
    return (await select(database, text, app)).length > 0;
  }

  /** The app's oldest rows. Call it after `claim`, whose write reveals a transaction that is still open. */
  async batch(database: Database, app: string): Promise<Row[]> {
    const text = `SELECT id::text AS number, key::text, pg_current_xact_id_if_assigned()::text AS transaction,
        CASE WHEN NOT is_submitted THEN encode(submission, 'base64') END AS submission,
        floor(extract(epoch FROM clock_timestamp() - created_at) * 1000)::text AS age
      FROM (
        SELECT *, sum(length(submission)) OVER (ORDER BY id) - length(submission) AS bytes_before
        FROM (SELECT * FROM ${this.#name} WHERE app = $1 AND error IS NULL ORDER BY id LIMIT ${batchRowsMax}) oldest
      ) sized WHERE bytes_before < ${batchBytesMax} ORDER BY id`;
    type Found = Record<'number' | 'key' | 'age', string> & Record<'submission' | 'transaction', string | null>;
    const rows = await select<Found>(database, text, app);
    if (rows[0]?.transaction != null)
      throw invalid("the relay's connection is in a transaction: give the relay a pool");
    return rows.map(({ number, key, submission, age }) => ({
      id: number,
      key,
      submission: submission === null ? undefined : Buffer.from(submission, 'base64'),
      ageMs: Math.max(0, Number(age)),
    }));
  }

  /** The mark must survive a crash of the database, so this commit is synchronous whatever the session's setting. */
  async markSubmitted(database: Database, rows: readonly Row[]): Promise<void> {
    const text = `WITH marked AS (UPDATE ${this.#name} SET is_submitted = true, error = NULL WHERE ${this.#isAmongNoWait})
      SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'`;
    await execute(database, text, ...idsAndKeys(rows));
  }

  async markRefused(database: Database, rows: readonly Row[], error: string): Promise<void> {
    const text = `WITH refused AS (SELECT id FROM ${this.#name} WHERE ${isAmong} FOR UPDATE NOWAIT)
      UPDATE ${this.#name} SET error = $3, claimed_at = NULL WHERE id IN (SELECT id FROM refused) AND NOT is_submitted`;
    await execute(database, text, ...idsAndKeys(rows), error.replaceAll('\0', ''));
  }

  async delete(database: Database, rows: readonly Row[]): Promise<void> {
    await execute(database, `DELETE FROM ${this.#name} WHERE ${this.#isAmongNoWait}`, ...idsAndKeys(rows));
  }

  async lastId(database: Database): Promise<string> {
    const [row] = await select<{ id: string }>(database, `SELECT coalesce(max(id), 0)::text AS id FROM ${this.#name}`);
    return row!.id;
  }

  /** True if a row up to `lastId` is neither submitted nor refused. */
  async hasUnsubmitted(database: Database, lastId: string): Promise<boolean> {
    const text = `SELECT id::text FROM ${this.#name}
      WHERE id <= $1::text::bigint AND error IS NULL AND NOT is_submitted LIMIT 1`;
    return (await select(database, text, lastId)).length > 0;
  }

  async refused(database: Database): Promise<RefusedRow[]> {
    const text = `SELECT id::text AS number, app, processor, error,
        floor(extract(epoch FROM created_at) * 1000)::text AS created
      FROM ${this.#name} WHERE error IS NOT NULL ORDER BY id LIMIT 1000`;
    const rows = await select<Record<'number' | 'app' | 'processor' | 'error' | 'created', string>>(database, text);
    return rows.map(({ number, app, processor, created, error }) => ({
      id: number,
      app,
      processor,
      createdMs: Number(created),
      error,
    }));
  }

  async retry(database: Database, id: string | undefined): Promise<number> {
    const text = `WITH retried AS (
        UPDATE ${this.#name} SET error = NULL WHERE error IS NOT NULL ${id === undefined ? '' : 'AND id = $1::text::bigint'}
        RETURNING id
      ) SELECT count(*)::text AS count FROM retried`;
    const [row] = await select<{ count: string }>(database, text, ...(id === undefined ? [] : [id]));
    return Number(row!.count);
  }
}
