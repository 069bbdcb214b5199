import { ErrorCode, isTaskdError, TaskdError, unlessNotFound } from '../../base/errors.js';
import { isSameList } from '../../base/lists.js';
import type { Deadline } from '../../link/deadline.js';
import { letSend } from '../../link/producer/producer.js';
import type { App, Schedulers, Stored } from '../../link/schedulers.js';
import type { Submission } from '../../model/job-definition.js';
import { itemsWaitMs } from '../../model/policy-rules.js';
import type { DescribedSubmitted, FinalState, Submitted } from '../../model/run.js';
import { formatRunId, parseRunId } from '../../model/run-id.js';
import { FieldWriter, fieldBytesMax, textBytesMax } from '../../net/wire/fields.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { getRun } from '../../net/wire/methods.js';
import { encodeBriefly } from '../../net/wire/protobuf.js';
import type { Clock } from '../../runtime/clock.js';
import { pageSize } from '../../runtime/paging.js';
import { type LargePayloads, needsArtifact } from '../artifacts/large-payloads.js';
import type { KeyTurns, Turn } from './key-turns.js';
import { warnOfOwnDuplicate } from './own-duplicate.js';
import type { OwnRuns } from './own-runs.js';
import { RunFinder } from './run-finder.js';
import type { RunFolders } from './run-folders.js';
import type { RunSources } from './run-lookup.js';
import type { ShardLog } from './shard-log.js';
import { Spreader } from './spreader.js';
import type { Queued, RunQueue } from './submit-many.js';
import type { Outcome } from './submit-outcomes.js';

/** Maximum number of `runs.map` items that are written concurrently. */
const itemsInFlightMax = 2_000;

/** Writes the records that submit runs. */
export class Submitter {
  readonly #clock: Clock;
  readonly #schedulers: Schedulers;
  readonly #log: ShardLog;
  readonly #payloads: LargePayloads;
  readonly #folders: RunFolders;
  readonly #own: OwnRuns;
  readonly #spreader: Spreader;
  readonly #finder: RunFinder;
  readonly #turns: KeyTurns;
  readonly #isDating: boolean;

  /** With `isDating`, the outcome of a submission that has created its run has `createdMs`. */
  constructor(
    { clock, schedulers, payloads, folders }: RunSources,
    log: ShardLog,
    own: OwnRuns,
    turns: KeyTurns,
    isDating = false,
  ) {
    this.#isDating = isDating;
    this.#turns = turns;
    this.#clock = clock;
    this.#schedulers = schedulers;
    this.#log = log;
    this.#payloads = payloads;
    this.#own = own;
    this.#folders = folders;
    this.#finder = new RunFinder(schedulers);
    this.#spreader = new Spreader(clock, schedulers);
  }

  /** The time limit counts from `sinceMs`. */
  submit(
    appName: string,
    record: taskd.RunSubmit.$Properties,
    sinceMs: number = this.#clock.monotonicMs(),
  ): Promise<Submitted> {
    const target = this.#targetOf(appName, record);
    if (target === undefined) return this.submitWithin(appName, record, this.#schedulers.changeDeadline(sinceMs));
    const submitting = this.#submitAtOnce(target, record, sinceMs);
    return needsAnswer(record) ? this.#schedulers.command(submitting) : submitting;
  }

  /** The shard for a record that can be sent at once, without a lookup, an upload or a turn. Otherwise undefined. */
  #targetOf(appName: string, record: taskd.RunSubmit.$Properties): App | undefined {
    const app = this.#schedulers.known(appName);
    if (app === undefined || record.debounce != null || needsArtifact(record)) return undefined;
    // A record that is sent at once can't be overtaken. It only must not overtake an earlier call with its key.
    if (keepsOrder(record.policy) && !this.#turns.isEmpty && this.#turns.has(turnKey(appName, record.policy!.key!))) {
      return undefined;
    }
    return record.idempotencyKey ? app : this.#spreader.target(app, record);
  }

  /** This usually has only one step, so it needs no `Deadline`. */
  async #submitAtOnce(target: App, record: taskd.RunSubmit.$Properties, sinceMs: number): Promise<Submitted> {
    let stored: Stored;
    try {
      const value = encodeSubmit(record, target);
      stored = await this.#log.send(target, taskd.RecordType.RUN_SUBMIT, value, sinceMs, needsAnswer(record));
    } catch (error) {
      if (!isAppStale(error)) throw error;
      return this.#submitAgain(target, record, this.#schedulers.changeDeadline(sinceMs));
    }
    return this.#acknowledged(target, record, stored, sinceMs);
  }

  /** Looks the app up again, and repeats a submission that the broker's new data folder lacks. */
  #submitAgain({ name }: App, record: taskd.RunSubmit.$Properties, deadline: Deadline): Promise<Submitted> {
    this.#schedulers.forget(name);
    return this.submitWithin(name, record, deadline);
  }

  /** Returns the outcome of a stored record. That takes a call only if the acknowledgement doesn't tell it. */
  #acknowledged(
    app: App,
    record: taskd.RunSubmit.$Properties,
    stored: Stored,
    sinceMs: number,
  ): Submitted | Promise<Submitted> {
    if (isAnswered(record, stored)) return this.#outcome(app, record, stored, stored.run);
    const deadline = this.#schedulers.changeDeadline(sinceMs);
    deadline.mayHaveChanged = true;
    return this.#submitted(app, record, stored, deadline).catch((error: unknown) => {
      if (!isTaskdError(error, ErrorCode.DATA_REPLACED)) throw deadline.outcomeOf(error);
      return this.#submitAgain(app, record, deadline);
    });
  }

  submitWithin(appName: string, record: taskd.RunSubmit.$Properties, deadline: Deadline): Promise<Submitted> {
    const turn = this.#turnOf(appName, record, deadline);
    const submitting = this.#schedulers.changeApp(appName, { verb: 'submit', create: true, deadline }, (app) =>
      this.#submit(app, record, deadline, turn),
    );
    return turn === undefined ? submitting : submitting.finally(turn.end);
  }

  /** `run` is the run that the record has created, repeated or updated. */
  #outcome(
    app: App,
    record: taskd.RunSubmit.$Properties,
    stored: Stored,
    run: number = stored.offset,
    isUpdate = false,
  ): DescribedSubmitted {
    const id = formatRunId(app.shard, run);
    if (run !== stored.offset) {
      if (isUpdate) return { id };
      warnOfOwnDuplicate(app.name, id);
      return { id, isDuplicate: true };
    }
    this.#folders.add(app, stored);
    this.#own.keep(id, app, stored, record);
    return this.#isDating ? { id, createdMs: stored.appendTimestampMs } : { id };
  }

  /** Where the order of submissions matters, one must not overtake another that still uploads its arguments. */
  #turnOf(appName: string, record: taskd.RunSubmit.$Properties, deadline: Deadline): Turn | undefined {
    const { processor, debounce, policy } = record;
    if (keepsOrder(policy)) return this.#keyTurn(appName, policy!.key!, deadline);
    return debounce == null
      ? undefined
      : this.#turns.take(JSON.stringify([appName, processor, debounce.key]), deadline);
  }

  #keyTurn(appName: string, key: string, deadline: Deadline): Turn {
    return this.#turns.take(turnKey(appName, key), deadline);
  }

  /** Returns the queue for one call of `runs.submitMany`. `runs` are not checked yet. */
  queueOf(appName: string, runs: readonly (Partial<Submission> | undefined)[]): RunQueue {
    // Take these turns now, so that no later call overtakes the runs of later windows.
    const keyTurns = new Map<string, Turn>();
    const keysDeadline = this.#schedulers.changeDeadline();
    for (const run of runs) {
      const key = keepsOrder(run) ? run!.key : undefined;
      if (typeof key === 'string' && !keyTurns.has(key)) keyTurns.set(key, this.#keyTurn(appName, key, keysDeadline));
    }
    // Look the app up once. Otherwise each run would wait for the same refusal.
    let located: Promise<App> | undefined;
    // The first runs share their limit with the lookup of the app. After any progress, each run has its own.
    let sinceMs: number | undefined = this.#clock.monotonicMs();
    const progressed = (): void => {
      sinceMs = undefined;
    };
    const queue = async (record: taskd.RunSubmit.$Properties, deadline: Deadline, turn?: Turn): Promise<Queued> => {
      const app =
        this.#schedulers.known(appName) ??
        (await (located ??= this.#schedulers.app(appName, { verb: 'submit', create: true, deadline })));
      if (isPlain(record)) return { submitted: this.submit(appName, record, sinceMs) };
      return this.#queue(app, record, deadline, turn);
    };
    return {
      targetOf: (record) => this.#targetOf(appName, record),
      addSeries: (target, records) => this.#submitSeries(appName, target, records, sinceMs).finally(progressed),
      add: async (record) => {
        const keyTurn = keepsOrder(record.policy) ? keyTurns.get(record.policy!.key!) : undefined;
        if (keyTurn?.begun !== undefined) {
          await keyTurn.begun;
          if (sinceMs !== undefined) sinceMs = keysDeadline.sinceMs;
        }
        const deadline = this.#schedulers.changeDeadline(sinceMs);
        const turn = keyTurn === undefined ? this.#turnOf(appName, record, deadline) : undefined;
        try {
          const queued = await queue(record, deadline, turn);
          if (deadline.sinceMs !== sinceMs) progressed();
          else queued.submitted.then(progressed, progressed);
          return queued;
        } finally {
          turn?.end();
        }
      },
      end: () => {
        if (sinceMs === undefined) keysDeadline.renew();
        for (const turn of keyTurns.values()) turn.end();
      },
      letSend: () => letSend(this.#clock),
    };
  }

  async #submitSeries(
    appName: string,
    target: App,
    records: taskd.RunSubmit.$Properties[],
    sinceMs?: number,
  ): Promise<Outcome[]> {
    const values = records.map((record) => encodeSubmit(record, target));
    const beganMs = sinceMs ?? this.#clock.monotonicMs();
    const sent = await this.#log
      .sendSubmissions(target, values, beganMs, records.some(needsAnswer))
      .catch((error: TaskdError) => values.map(() => error));
    if (sent.some(isAppStale)) this.#schedulers.forget(appName);
    const submitted = sent.map((each, i) => {
      if (!(each instanceof Error)) return this.#acknowledged(target, records[i]!, each, beganMs);
      return isAppStale(each) ? this.submit(appName, records[i]!, sinceMs) : Promise.reject(each);
    });
    if (submitted.some((each) => each instanceof Promise)) return Promise.allSettled(submitted);
    return submitted.map((value) => ({ status: 'fulfilled', value: value as Submitted }));
  }

  async #queue(app: App, record: taskd.RunSubmit.$Properties, deadline: Deadline, turn?: Turn): Promise<Queued> {
    const ready = needsArtifact(record) ? await this.#payloads.stored(app, record, deadline) : record;
    if (turn?.begun !== undefined) await turn.begun;
    const value = encodeSubmit(ready, app);
    const storing = this.#log.append(app, taskd.RecordType.RUN_SUBMIT, value, deadline, needsAnswer(record));
    const submitted = storing
      .then((stored) => this.#submitted(app, ready, stored, deadline))
      .catch((error: unknown) => {
        if (!isTaskdError(error, ErrorCode.DATA_REPLACED)) throw error;
        return this.submit(app.name, record, deadline.sinceMs);
      });
    return { submitted };
  }

  /**
   * Implements `runs.map`: submits the parent run, then its items. If a parent with the same idempotency key may lack
   * items, all items are submitted again. The scheduler ignores the items that it already has.
   */
  map(appName: string, record: taskd.RunSubmit.$Properties, items: readonly Uint8Array[]): Promise<Submitted> {
    return this.#schedulers.changeApp(appName, { verb: 'submit', create: true }, async (app, deadline) => {
      const sinceMs = this.#clock.wallMs();
      let submitted = await this.#submit(app, record, deadline);
      if (submitted.isDuplicate) {
        const resumes = parseRunId(submitted.id).run;
        const lacking = await this.#lackingMap(app, resumes, record, items.length, deadline);
        if (lacking === undefined) return submitted;
        if (lacking.endedMs) {
          const { id } = await this.#submit(app, { ...record, resumes }, deadline);
          if (id === submitted.id) throw deadMap(id, "it can't be replayed any more, so use another idempotency key");
          submitted = { id, isDuplicate: true };
        }
      }
      const { run: parent } = parseRunId(submitted.id);
      const store = async (given: Uint8Array, part: number): Promise<Stored> => {
        const item = { arguments: given, parent, part, traceparent: record.traceparent ?? '' };
        return this.#store(
          app,
          needsArtifact(item) ? await this.#payloads.stored(app, item, deadline) : item,
          deadline,
        );
      };
      const size = pageSize(this.#schedulers, itemsInFlightMax);
      for (let from = 0; from < items.length; from += size) {
        await Promise.all(items.slice(from, from + size).map((given, i) => store(given, from + i)));
        deadline.renew();
      }
      // The scheduler ignores the items of a map that it has given up.
      const isSlow = this.#clock.wallMs() - sinceMs >= itemsWaitMs;
      if (isSlow && (await this.#lackingMap(app, parent, record, items.length, deadline))?.endedMs)
        throw deadMap(submitted.id, 'repeat the call with the same idempotency key, or map the missing items anew');
      return submitted;
    });
  }

  /**
   * Returns `run`, the parent of an earlier `runs.map`, if it is unfinished, or has died for lack of items. Rejects with
   * CONFLICT if `run` is not a map of `count` items, or if it lacks items and was begun with another list than `record`.
   */
  async #lackingMap(
    { shard, jobsTopicId }: App,
    run: number,
    record: taskd.RunSubmit.$Properties,
    count: number,
    deadline: Deadline,
  ): Promise<taskd.RunView.$Properties | undefined> {
    const answer = await unlessNotFound(this.#schedulers.ask(shard, getRun, { shard, run, jobsTopicId }, deadline));
    if (!answer) return undefined;
    const total = answer.run?.links?.parts?.total;
    const digest = answer.run?.itemsDigest;
    if (total === count && digest?.length && Buffer.compare(digest, record.itemsDigest!) !== 0) {
      const problem = `run ${formatRunId(shard, run)} has this idempotency key, and only some of its items were stored. This call has other items, or another order`;
      const remedy = 'pass the same items in the same order, or cancel that run and use another idempotency key';
      throw new TaskdError(ErrorCode.CONFLICT, `${problem}: ${remedy}`);
    }
    if (total === count) {
      const { state, endedMs, links } = answer.run!;
      const hasDied = state === taskd.RunState.DEAD && links!.parts!.succeeded! + links!.parts!.failed! < count;
      return !endedMs || hasDied ? answer.run! : undefined;
    }
    const what = total == null ? 'is not a map' : `has ${total} items, not ${count}`;
    const message = `run ${formatRunId(shard, run)} has this idempotency key and ${what}: pass the same items as before, or use another idempotency key`;
    throw new TaskdError(ErrorCode.CONFLICT, message);
  }

  async #submit(app: App, record: taskd.RunSubmit.$Properties, deadline: Deadline, turn?: Turn): Promise<Submitted> {
    const ready = needsArtifact(record) ? await this.#payloads.stored(app, record, deadline) : record;
    return await this.#submitted(app, ready, await this.#store(app, ready, deadline, turn), deadline);
  }

  async #submitted(
    app: App,
    record: taskd.RunSubmit.$Properties,
    stored: Stored,
    deadline: Deadline,
  ): Promise<Submitted> {
    if (isAnswered(record, stored)) return this.#outcome(app, record, stored, stored.run);
    const { run, isUpdate, state } = await this.#finder.find(app, stored, deadline);
    const submitted = this.#outcome(app, record, stored, run!, Boolean(isUpdate));
    return state ? { ...submitted, state: taskd.RunState[state] as FinalState } : submitted;
  }

  async #store(app: App, record: taskd.RunSubmit.$Properties, deadline: Deadline, turn?: Turn): Promise<Stored> {
    const value = encodeSubmit(record, app);
    if (turn?.begun !== undefined) await turn.begun;
    const storing = this.#log.append(app, taskd.RecordType.RUN_SUBMIT, value, deadline, needsAnswer(record));
    turn?.end();
    return storing;
  }
}

const deadMap = (id: string, remedy: string): TaskdError =>
  new TaskdError(ErrorCode.CONFLICT, `the map ${id} has died before all its items had arrived: ${remedy}`);

const turnKey = (appName: string, key: string): string => JSON.stringify([appName, key]);

/** Both errors of a send mean that the broker's data folder was replaced, and that nothing was stored. */
const isAppStale = (error: unknown): boolean =>
  isTaskdError(error, ErrorCode.NOT_FOUND) || isTaskdError(error, ErrorCode.DATA_REPLACED);

/** True if the record may create no run, so that only the scheduler knows the run's id. Its keys are in the home shard. */
const mayJoinRun = (record: taskd.RunSubmit.$Properties): boolean =>
  !!record.idempotencyKey || record.debounce != null || record.policy?.overlap === taskd.Overlap.OVERLAP_SKIP;

/** True if the submissions with this key must reach the log in the order of their calls. */
const keepsOrder = (settings: { readonly ordered?: unknown; readonly overlap?: unknown } | null | undefined): boolean =>
  settings != null && Boolean(settings.ordered || settings.overlap);

/** True if the record can't have a turn or an upload. */
const isPlain = (record: taskd.RunSubmit.$Properties): boolean =>
  record.debounce == null && record.policy == null && !record.idempotencyKey && !needsArtifact(record);

/** True if the submission resolves only with the scheduler's answer. Only that knows the app's budgets. */
const needsAnswer = (record: taskd.RunSubmit.$Properties): boolean =>
  mayJoinRun(record) || !!record.policy?.uses?.length || !!record.policy?.map;

const isAnswered = (record: taskd.RunSubmit.$Properties, { run }: Stored): boolean =>
  run !== undefined || !needsAnswer(record);

const fields = new FieldWriter();

let lastRetry: taskd.RetryPolicy.$Properties = {};
let lastRetryBytes: Uint8Array = new Uint8Array(0);

/** The runs of a task have equal policies, and comparing is much faster than encoding. */
function encodedRetry(retry: taskd.RetryPolicy.$Properties): Uint8Array {
  const isSame =
    retry.attemptsMax === lastRetry.attemptsMax &&
    retry.inherited === lastRetry.inherited &&
    retry.explicit === lastRetry.explicit &&
    retry.fromTask === lastRetry.fromTask &&
    isSameList(retry.delaysMs, lastRetry.delaysMs) &&
    isSameList(retry.ownLabels, lastRetry.ownLabels) &&
    isSameList(retry.ownUses, lastRetry.ownUses);
  if (!isSame) [lastRetry, lastRetryBytes] = [retry, taskd.RetryPolicy.encode(retry).finish()];
  return lastRetryBytes;
}

/**
 * Encodes a RunSubmit by hand, because the generated codec is several times slower. Falls back to that codec if the
 * record has a debounce key, a parent or a digest of items.
 */
export function encodeSubmit(record: taskd.RunSubmit.$Properties, { appId }: Pick<App, 'appId'>): Uint8Array {
  if (record.debounce != null || record.parent != null || record.itemsDigest != null) {
    return taskd.RunSubmit.encode({ ...record, appId }).finish();
  }
  const processor = record.processor ?? '';
  const traceparent = record.traceparent ?? '';
  const { arguments: given, runAtMs, delayMs } = record;
  const retry = record.retry && encodedRetry(record.retry);
  const artifact = record.argumentsArtifact ?? '';
  const policy = record.policy && encodeBriefly(taskd.RunPolicy, record.policy);
  const key = record.idempotencyKey ?? '';
  const textBytes = textBytesMax(processor) + textBytesMax(traceparent) + textBytesMax(artifact) + textBytesMax(key);
  fields.begin(15 * fieldBytesMax + textBytes + (given?.length ?? 0) + (retry?.length ?? 0) + (policy?.pos ?? 0));
  fields.number(0x08, appId);
  fields.text(0x12, processor);
  if (given) fields.bytes(0x1a, given);
  if (runAtMs != null) fields.optional(0x20, runAtMs);
  if (delayMs != null) fields.optional(0x28, delayMs);
  fields.number(0x30, record.priority ?? 0);
  if (retry) fields.bytes(0x3a, retry);
  fields.number(0x40, record.timeoutMs ?? 0);
  fields.text(0x4a, traceparent);
  fields.text(0x52, artifact);
  if (policy) fields.bytes(0x5a, policy.buf, policy.pos);
  fields.text(0x62, key);
  if (key !== '' && record.idempotencyMs != null) fields.optional(0x68, record.idempotencyMs);
  fields.number(0x88, record.followsTask ?? 0);
  if (record.argumentsChecksum != null) fields.optional(0x910, record.argumentsChecksum);
  return fields.finish();
}
