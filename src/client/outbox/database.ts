import { invalid } from '../../base/errors.js';
import { shown } from '../../base/options.js';

/**
 * A transaction, connection or pool of a PostgreSQL driver: an object with `query`, as in pg and TypeORM, or with
 * `unsafe`, as in postgres.js. For another library, write `{ query: (text, values) => … }`.
 *
 * `text` has the placeholders `$1`, `$2` and so on, each once and in this order. All values are strings. The call must
 * resolve with an array of rows, or with `{ rows }`.
 */
export type Database =
  | { query(text: string, values: string[]): PromiseLike<unknown> }
  | { unsafe(text: string, values: string[]): PromiseLike<unknown> };

/** @internal */
export function checkDatabase(given: Database): void {
  const { query, unsafe } = Object(given) as Record<string, unknown>;
  if (typeof query === 'function' || typeof unsafe === 'function') return;
  throw invalid(
    `the first argument is ${shown(given)}: give a transaction or pool of pg, postgres.js or TypeORM, or { query(text, values) }`,
  );
}

/** @internal */
export async function execute(database: Database, text: string, ...values: string[]): Promise<unknown> {
  return 'unsafe' in database ? database.unsafe(text, values) : database.query(text, values);
}

/** @internal */
export async function select<R>(database: Database, text: string, ...values: string[]): Promise<R[]> {
  const result = await execute(database, text, ...values);
  const rows: unknown = Array.isArray(result) ? result : Object(result).rows;
  if (Array.isArray(rows)) return rows;
  throw invalid(`query resolved with ${shown(result)}: it must return an array of rows, or { rows }`);
}
