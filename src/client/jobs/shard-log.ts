import { ErrorCode, isTaskdError, type TaskdError } from '../../base/errors.js';
import type { Deadline } from '../../link/deadline.js';
import { dataReplaced } from '../../link/log-mark.js';
import type { Producer } from '../../link/producer/producer.js';
import { type App, appFields, type Schedulers, type Stored } from '../../link/schedulers.js';
import { authorHeaders } from '../../model/audit.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { appSettings, awaitErasure } from '../../net/wire/methods.js';
import { BatchClass } from '../../storage/batch/header.js';

const { RecordType } = taskd;

/** The methods of `Producer` that `ShardLog` needs. A record is on disk when `send` resolves. */
export type RecordSender = Pick<Producer, 'send' | 'sendEach'>;

/** The log of a shard. `mark` is set if the record names an app. */
export type LogPlace = Pick<App, 'jobsTopicId' | 'shard' | 'mark'>;

/** Appends a client's commands to the log of a shard. */
export class ShardLog {
  /** What this client says about itself in the audit trail. */
  via: string;
  readonly #sender: RecordSender;
  readonly #schedulers: Schedulers;
  /** Whether the audit trail lists the records. Undefined: that depends on their type. */
  #isListed: boolean | undefined;

  constructor(sender: RecordSender, schedulers: Schedulers, via: string) {
    this.via = via;
    this.#schedulers = schedulers;
    this.#sender = sender;
  }

  /** Returns a log whose submissions are listed in the audit trail too. */
  byHand(): ShardLog {
    return this.#listing(true);
  }

  /** Returns a log whose signals by key are left out of the audit trail. */
  routine(): ShardLog {
    return this.#listing(false);
  }

  #listing(isListed: boolean): ShardLog {
    const log = new ShardLog(this.#sender, this.#schedulers, this.via);
    log.#isListed = isListed;
    return log;
  }

  /** Like `append`, but doesn't convert NOT_FOUND to DATA_REPLACED. Faster, because it avoids an extra promise. */
  send(
    { jobsTopicId, shard, mark }: LogPlace,
    type: number,
    value: Uint8Array,
    sinceMs?: number,
    findRun?: boolean,
  ): Promise<Stored> {
    const isListed = this.#isListed ?? (type !== RecordType.RUN_SUBMIT && type !== RecordType.OUTBOX_RELEASE);
    const record = isListed ? { type, value, headers: authorHeaders({ via: this.via }) } : { type, value };
    return this.#sender.send(jobsTopicId, shard, record, BatchClass.CLIENT, sinceMs, mark, findRun);
  }

  /** Like `send` for each of these encoded submissions. They are not listed in the audit trail. */
  sendSubmissions(
    { jobsTopicId, shard, mark }: App,
    values: Uint8Array[],
    sinceMs: number | undefined,
    findRuns: boolean,
  ): Promise<readonly (Stored | TaskdError)[]> {
    const records = values.map((value) => ({ type: RecordType.RUN_SUBMIT, value }));
    return this.#sender.sendEach(jobsTopicId, shard, records, BatchClass.CLIENT, mark, sinceMs, findRuns);
  }

  /**
   * Resolves once the record is on disk. Rejects with DATA_REPLACED if `app` is stale: the broker's data folder was
   * replaced, and the new one lacks the app or its topic. `findRun` asks for `Stored.run`.
   */
  async append(
    app: LogPlace,
    type: number,
    value: Uint8Array,
    deadline?: Deadline,
    findRun?: boolean,
  ): Promise<Stored> {
    try {
      const stored = await this.send(app, type, value, deadline?.sinceMs, findRun);
      if (deadline !== undefined) deadline.mayHaveChanged = true;
      return stored;
    } catch (error) {
      throw isTaskdError(error, ErrorCode.NOT_FOUND) ? dataReplaced(error) : error;
    }
  }

  /**
   * Stores a command that concerns a whole app, and waits until the scheduler has applied it. If the scheduler refuses
   * the command, rejects with its reason. `what` names the command in error messages.
   */
  async command(
    app: App,
    what: string,
    type: number,
    value: Uint8Array,
    deadline: Deadline,
  ): Promise<{ readonly stored: Stored; readonly settings: taskd.AppSettingsResponse }> {
    const stored = await this.append(app, type, value, deadline);
    return { stored, settings: await this.applied(app, what, stored, deadline) };
  }

  /** Waits until the scheduler has applied a stored command. If it has refused the command, rejects with its reason. */
  applied(app: App, what: string, stored: Stored, deadline: Deadline): Promise<taskd.AppSettingsResponse> {
    const request = { ...appFields(app), atLeast: stored.offset };
    return this.#schedulers.confirm(what, app, stored, appSettings, request, deadline);
  }

  /** Like `applied`, for an erasure or a retention. Also waits until the history obeys it. */
  async obeyed(app: App, what: string, stored: Stored, deadline: Deadline): Promise<void> {
    const request = { shard: app.shard, appId: app.appId, jobsTopicId: app.jobsTopicId, atLeast: stored.offset };
    await this.#schedulers.confirm(what, app, stored, awaitErasure, request, deadline);
    deadline.renew();
  }
}
