/** `taskd/outbox`: submits runs as part of a PostgreSQL transaction. */

import { invalid } from '../../base/errors.js';
import { checkNotMisplaced, checkOptions, type OptionNames, shown } from '../../base/options.js';
import { shareClass } from '../../base/package-copies.js';
import {
  checkSubmitOptions,
  type DeclaredTask,
  isTask,
  submissionOf,
  type TaskArguments,
  type TaskSubmitOptions,
} from '../../model/declared-task.js';
import { checkName, runSubmit, type Submission, type WorkFor } from '../../model/job-definition.js';
import { formatIn, type PayloadCodec, type PayloadFormat } from '../../model/payload.js';
import type { AnyTasks, ProcessorName, TaskMap } from '../../model/tasks.js';
import type { ClassList } from '../../model/values/classes.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { NodeClock } from '../../runtime/node/node-clock.js';
import { TaskdClient } from '../client.js';
import { checkDatabase, type Database } from './database.js';
import { OutboxRelay } from './outbox-relay.js';
import { OutboxTable, type RefusedRow } from './outbox-table.js';

export type { Database, OutboxRelay, RefusedRow };

/** The options of `new Outbox`. */
export interface OutboxOptions {
  /**
   * The table's name in lower case, optionally with a schema. Default: `taskd_outbox`. Drizzle and Prisma drop unknown
   * tables in the schemas that they manage, so with them give `taskd_outbox.submissions`.
   */
  readonly table?: string;
  /** Encodes arguments, like the option of `TaskdClient`. Default: JSON. */
  readonly codec?: PayloadCodec;
  /** The classes in arguments, like the option of `TaskdClient`. */
  readonly classes?: ClassList;
}

const outboxOptions: OptionNames<OutboxOptions> = { table: true, codec: true, classes: true };
const submitRemedy = 'put all settings into the third argument, such as { processor, arguments, delayMs }';

/**
 * A table of submissions in your PostgreSQL database (13 or later). `submit` adds a row within your transaction, and a
 * relay submits each committed row once. This object holds no connection.
 *
 * The optional type parameter `T` is the map of tasks, as for `TaskdClient`.
 */
export class Outbox<T extends TaskMap<T> = AnyTasks> {
  /**
   * SQL that creates the schema, the table and its index, unless they exist. Put it into a migration, or run it at each
   * start: it doesn't lock an existing table, and several processes may run it at once.
   */
  readonly sql: string;
  readonly #table: OutboxTable;
  readonly #clock = new NodeClock();
  readonly #format: PayloadFormat;

  /** Throws INVALID for an invalid option. */
  constructor(options: OutboxOptions = {}) {
    checkOptions(options, 'an outbox', outboxOptions);
    this.#table = new OutboxTable(options.table ?? 'taskd_outbox');
    this.#format = formatIn(options);
    this.sql = this.#table.definition;
  }

  /**
   * Like `client.submit` or `runs.submit`, but only inserts a row, so the run exists if and only if `transaction` commits.
   * Needs no taskd server. Rejects with INVALID or TOO_LARGE before it uses the transaction; the driver's errors pass
   * through. A pool, or a connection without an open transaction, gets no row, and the call rejects with INVALID.
   *
   * The rows of one transaction and app are submitted in the order of these calls, if you await each. `delayMs` and
   * `startWithinMs` and `finishWithinMs` count from this call.
   *
   * The run has no id yet: to find it later, give it an `idempotencyKey` and call
   * `runs.withKey`.
   */
  submit<A>(transaction: Database, task: DeclaredTask<A>, ...rest: TaskArguments<A, TaskSubmitOptions>): Promise<void>;
  submit<P extends ProcessorName<T>>(
    transaction: Database,
    appName: string,
    submission: WorkFor<Submission, T, P>,
    misplaced?: never,
  ): Promise<void>;
  async submit(
    transaction: Database,
    target: DeclaredTask | string,
    given?: unknown,
    options?: TaskSubmitOptions,
  ): Promise<void> {
    checkDatabase(transaction);
    if (isTask(target)) checkSubmitOptions(options, 'outbox.submit');
    else checkNotMisplaced(options, 'outbox.submit', 'three', submitRemedy);
    const appName = isTask(target) ? target.app : target;
    checkName(appName, 'the app');
    const made = isTask(target) ? submissionOf(target, given, options, this.#format) : (given as Submission);
    const submission = made instanceof Promise ? await made : made;
    const record = runSubmit(0, submission, this.#clock, this.#format);
    await this.#table.insert(transaction, appName, submission.processor, taskd.RunSubmit.encode(record).finish());
  }

  /**
   * Starts a relay, which submits committed rows with `client` and then deletes them. It looks for rows ten times a
   * second. After an error, it logs a warning with the client's logger and tries again. Any number of relays may run.
   * A relay runs at most two statements at a time, and waits for no locked row. It gives up a statement after 10 s; this
   * time doubles until the database answers again.
   *
   * `pool` must lead to the primary server, and commit each statement at once. `client` is a `TaskdClient` with any task
   * map, from `taskd` or `taskd-client`.
   */
  relay(
    pool: Database,
    client: Omit<TaskdClient, 'apps' | 'jobs' | 'runs' | 'submit' | 'submitMany' | 'run'>,
  ): OutboxRelay {
    checkDatabase(pool);
    if (!(client instanceof TaskdClient)) throw invalid(`the client is ${shown(client)}: give a TaskdClient`);
    return new OutboxRelay(this.#table, pool, client.outboxLink);
  }

  /** Returns the oldest 1,000 rows that taskd has refused. They stay in the table until you retry or delete them. */
  async refused(database: Database): Promise<RefusedRow[]> {
    checkDatabase(database);
    return this.#table.refused(database);
  }

  /** Gives the refused row with this id back to the relays; without an id, all refused rows. Returns their number. */
  async retry(database: Database, id?: string): Promise<number> {
    checkDatabase(database);
    if (id !== undefined && (typeof id !== 'string' || !/^\d{1,18}$/.test(id))) {
      throw invalid(`id is ${shown(id)}: give the id of a row from outbox.refused, or none for all rows`);
    }
    return this.#table.retry(database, id);
  }
}
shareClass('Outbox', Outbox);
