import { ErrorCode, invalid, isTaskdError, type TaskdError } from '../../base/errors.js';
import { type App, appFields, type Schedulers } from '../../link/schedulers.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { outboxRows } from '../../net/wire/methods.js';
import type { Runtime } from '../../runtime/runtime.js';
import { type LargePayloads, needsArtifact } from '../artifacts/large-payloads.js';
import type { ClientNetwork } from '../client-network.js';
import type { ShardLog } from '../jobs/shard-log.js';
import type { Row } from './outbox-table.js';

/** What became of a row: taken, refused, or neither, in which case it must be read again. @internal */
export type Outcome = Pick<taskd.OutboxOutcome, 'isTaken' | 'refusal'>;

/** @internal */
export interface OfferedRow extends Pick<Row, 'key' | 'ageMs'> {
  /** An encoded RunSubmit, or the reason why the row has none. */
  readonly submission: Row['submission'] | TaskdError;
}

/** Where an app's log ended before its rows were read. @internal */
export interface Position {
  readonly app: App;
  readonly readAt: number;
}

/** True if the same row would get the same error again, until a person acts. @internal */
export function isRefusal(error: unknown): error is TaskdError {
  const { INVALID, TOO_LARGE, FORBIDDEN, QUOTA, NOT_FOUND } = ErrorCode;
  return isTaskdError(error, INVALID, TOO_LARGE, FORBIDDEN, QUOTA, NOT_FOUND);
}

/** A client's calls for the relays of outboxes. All rows go to their app's home shard, which has the keys. @internal */
export class OutboxLink {
  /** The relays that close with the client. */
  readonly relays: Set<{ close(): Promise<void> }> = new Set();
  readonly #network: ClientNetwork;
  readonly #schedulers: Schedulers;
  readonly #log: ShardLog;
  readonly #payloads: LargePayloads;

  constructor(network: ClientNetwork, schedulers: Schedulers, log: ShardLog, payloads: LargePayloads) {
    this.#network = network;
    this.#schedulers = schedulers;
    this.#log = log;
    this.#payloads = payloads;
  }

  get runtime(): Runtime {
    return this.#network.brokerNetwork().runtime;
  }

  position(appName: string): Promise<Position> {
    const deadline = this.#schedulers.queryDeadline();
    return this.#schedulers.changeApp(appName, { verb: 'submit', create: true, deadline }, async (app) => {
      return { app, readAt: (await this.#schedulers.ask(app.shard, outboxRows, appFields(app))).readAt };
    });
  }

  /** Submits rows that were read after `position` was called, in their order. Returns an outcome for each. */
  async submit({ app, readAt }: Position, rows: readonly OfferedRow[]): Promise<Outcome[]> {
    const refusals = new Map<string, string>();
    const refuse = (key: string, error: unknown): undefined => {
      if (!isRefusal(error)) throw error;
      refusals.set(key, error.message);
    };
    const records = new Map<string, taskd.RunSubmit.$Properties>();
    for (const row of rows) {
      const record = await this.#recordOf(app, row).catch((error: unknown) => refuse(row.key, error));
      if (record !== undefined) records.set(row.key, record);
    }
    const keys = [...records.keys()];
    const stored = await Promise.all(
      keys.map((key, i) => {
        const record = records.get(key)!;
        const outboxRow = { ...record.outboxRow, key, readAt, after: keys[i - 1] ?? '' };
        const value = taskd.RunSubmit.encode({ ...record, appId: app.appId, outboxRow }).finish();
        return this.#log.append(app, taskd.RecordType.RUN_SUBMIT, value).catch((error: unknown) => refuse(key, error));
      }),
    );
    // Ask about the rows that were refused here too: an earlier relay may have submitted them.
    const atLeast = Math.max(0, ...stored.map((each) => each?.offset ?? 0));
    const request = { ...appFields(app), atLeast, readAt, keys: rows.map(({ key }) => key) };
    const { outcomes } = await this.#schedulers.ask(app.shard, outboxRows, request);
    return (outcomes as Outcome[]).map(({ isTaken, refusal }, i) => ({
      isTaken,
      refusal: isTaken ? '' : (refusals.get(rows[i]!.key) ?? refusal),
    }));
  }

  /** Resolves once the release is on disk. */
  async release({ app }: Position, rows: readonly Pick<Row, 'key'>[]): Promise<void> {
    const value = taskd.OutboxRelease.encode({ appId: app.appId, keys: rows.map(({ key }) => key) }).finish();
    await this.#log.append(app, taskd.RecordType.OUTBOX_RELEASE, value);
  }

  async #recordOf(app: App, { submission, ageMs }: OfferedRow): Promise<taskd.RunSubmit.$Properties> {
    if (isTaskdError(submission)) throw submission;
    let record: taskd.RunSubmit;
    try {
      record = taskd.RunSubmit.decode(submission!) as taskd.RunSubmit;
    } catch {
      throw invalid("the column submission can't be decoded: delete the row, and add rows only with outbox.submit");
    }
    const waitedMs = Math.min(ageMs, record.delayMs ?? 0);
    // The deadlines, which may come from the task, count from `lateMs` earlier.
    record.outboxRow = { lateMs: ageMs - waitedMs, waitedMs };
    if (record.delayMs) record.delayMs -= waitedMs;
    return needsArtifact(record) ? this.#payloads.stored(app, record) : record;
  }
}
