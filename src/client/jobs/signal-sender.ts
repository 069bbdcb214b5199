/**
 * Stores signals in the order of the calls, and then asks the shard's owner for their outcome. A signal's arrival in the
 * log decides its race with a timer, so the sender asks a scheduler first only if it lacks something for the record.
 */
import { ErrorCode, isTaskdError, mayRepeat } from '../../base/errors.js';
import { lacksRoute } from '../../base/no-route.js';
import type { Deadline } from '../../link/deadline.js';
import { needing } from '../../link/needed-right.js';
import type { App, Schedulers, Stored } from '../../link/schedulers.js';
import { formatRunId, parseRunId } from '../../model/run-id.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { appSettings, awaitSignal } from '../../net/wire/methods.js';
import { needsArtifact } from '../artifacts/large-payloads.js';
import { firstRunAfter } from './first-run.js';
import { KeyTurns, type Turn } from './key-turns.js';
import type { ReplyTicket } from './replies.js';
import type { RunSources } from './run-lookup.js';
import type { LogPlace, ShardLog } from './shard-log.js';
import type { KeyedRun, SignalMessage } from './signal-message.js';
import { explained, headOf } from './signal-targets.js';

/** @internal */
export interface SendOptions {
  /** Leaves a signal by key out of the audit trail. */
  readonly isRoutine?: boolean;
  readonly wantsReply?: boolean;
  /** Until this is aborted, the wait for the outcome of a stored signal has no time limit. */
  readonly patientUntil?: AbortSignal;
}

/** @internal */
export interface AcceptedSignal {
  /** The run that has got the signal. */
  readonly id: string;
  readonly isDuplicate: boolean;
  readonly ticket: ReplyTicket;
}

/** One call. `V` is what it resolves with. */
interface Sending<V> extends SendOptions {
  readonly message: SignalMessage;
  readonly deadline: Deadline;
  readonly turn: Turn;
  confirm(signal: StoredSignal): Promise<V>;
}

interface StoredSignal {
  /** Names the signal in errors. */
  readonly what: string;
  /** Absent if the signal was stored without a lookup. */
  readonly app: App | undefined;
  readonly place: LogPlace;
  readonly stored: Stored;
  readonly deadline: Deadline;
}

/** @internal */
export class SignalSender {
  /** The HTTP API clears this. Its requests have no order, so one caller's upload must not delay the others. */
  keepsOrder = true;
  readonly #sources: RunSources;
  readonly #schedulers: Schedulers;
  readonly #log: ShardLog;
  readonly #turns = new KeyTurns();

  constructor(sources: RunSources, log: ShardLog) {
    this.#sources = sources;
    this.#schedulers = sources.schedulers;
    this.#log = log;
  }

  /** Resolves once the signal is accepted. */
  async send(message: SignalMessage): Promise<void> {
    const confirm = (signal: StoredSignal): Promise<unknown> => {
      const { what, app, place, stored, deadline } = signal;
      if (app !== undefined) return this.#log.applied(app, what, stored, deadline);
      const request = { shard: place.shard, jobsTopicId: place.jobsTopicId, atLeast: stored.offset };
      return this.#schedulers.confirm(what, place, stored, appSettings, request, deadline);
    };
    await this.#schedulers.command(this.#inOrder(message, { confirm }));
  }

  /** Like `send`, but says what has become of the signal. A promised message keeps its place among the calls. */
  deliver(message: SignalMessage | Promise<SignalMessage>, options: SendOptions): Promise<AcceptedSignal> {
    const confirm = (signal: StoredSignal): Promise<AcceptedSignal> => this.#accepted(signal, options.patientUntil);
    return this.#schedulers.command(this.#inOrder(message, { ...options, confirm }));
  }

  /** All signals pass one line until their shard is known, and then the line of that shard. */
  async #inOrder<V>(
    given: SignalMessage | Promise<SignalMessage>,
    call: Omit<Sending<V>, 'message' | 'deadline' | 'turn'>,
  ): Promise<V> {
    const deadline = this.#schedulers.changeDeadline();
    const turns = this.keepsOrder ? this.#turns : new KeyTurns();
    const entry = turns.take('', deadline);
    let turn: Turn | undefined;
    try {
      const message = await given;
      const { target } = message;
      const isByKey = typeof target === 'object' && target !== null;
      const { shard } = isByKey ? await this.#appOf(target, message, deadline) : parseRunId(target);
      await entry.begun;
      turn = turns.take(String(shard), deadline);
      entry.end();
      const sending = { ...call, message, deadline, turn };
      return await (isByKey
        ? this.#byKey(target, sending)
        : this.#byId(target, sending).catch(async (error: unknown) =>
            this.#byId(await firstRunAfter(this.#sources, target, error), sending),
          ));
    } finally {
      entry.end();
      turn?.end();
    }
  }

  #appOf({ app }: KeyedRun, { start }: SignalMessage, deadline: Deadline): Promise<App> {
    return this.#schedulers.app(app, { verb: 'submit', create: start !== undefined, deadline });
  }

  async #byId<V>(id: string, sending: Sending<V>): Promise<V> {
    const { message, deadline } = sending;
    const signal = await this.#schedulers.current(
      async () => (await this.#storeUnasked(id, sending)) ?? this.#storeAfterLookup(id, sending),
      deadline,
    );
    if (signal.app !== undefined) return sending.confirm(signal);
    try {
      return await sending.confirm(signal);
    } catch (error) {
      throw await explained(this.#sources, message, error, deadline);
    }
  }

  /** Stores a signal without a scheduler. Resolves with undefined if that isn't possible. */
  async #storeUnasked(id: string, sending: Sending<unknown>): Promise<StoredSignal | undefined> {
    const { message, deadline } = sending;
    const { shard, run } = parseRunId(id);
    // An artifact belongs to an app, and only a scheduler knows the app of a run.
    if (needsArtifact({ arguments: message.fields.value })) return undefined;
    const topic = await this.#sources.jobsTopic?.(deadline);
    if (topic === undefined || shard >= topic.partitions) return undefined;
    if ((this.#sources.folders.of(shard, run)?.jobsTopicId ?? topic.topicId) !== topic.topicId) return undefined;
    const place = { shard, jobsTopicId: topic.topicId, mark: undefined };
    const stored = await this.#append(place, { ...message.fields, run }, sending);
    return { what: `the signal to run ${id}`, app: undefined, place, stored, deadline };
  }

  async #storeAfterLookup(id: string, sending: Sending<unknown>): Promise<StoredSignal> {
    const { deadline } = sending;
    const { shard, run } = parseRunId(id);
    const { app: name } = await needing('submit', headOf(this.#sources, id, deadline));
    const home = await this.#schedulers.app(name, { deadline });
    const app = { ...home, shard };
    const stored = await this.#append(app, { ...(await this.#fieldsOf(home, sending)), run }, sending);
    return { what: `the signal to run ${id}`, app, place: app, stored, deadline };
  }

  #byKey<V>(target: KeyedRun, sending: Sending<V>): Promise<V> {
    const { message, deadline } = sending;
    return this.#schedulers.current(async () => {
      const app = await this.#appOf(target, message, deadline);
      const { start: given } = message;
      const start = given && needsArtifact(given) ? await this.#sources.payloads.stored(app, given, deadline) : given;
      const key = { appId: app.appId, runKey: target.idempotencyKey, start: start ?? null };
      const stored = await this.#append(app, { ...(await this.#fieldsOf(app, sending)), ...key }, sending);
      try {
        return await sending.confirm({
          what: 'the signal',
          app,
          place: app,
          stored,
          deadline,
        });
      } catch (error) {
        throw await explained(this.#sources, message, error, deadline);
      }
    }, deadline);
  }

  /** Uploads a large value. */
  async #fieldsOf(app: App, { message: { fields }, deadline }: Sending<unknown>): Promise<taskd.RunSignal.$Properties> {
    const payload: { arguments: Uint8Array; argumentsArtifact?: string } = { arguments: fields.value };
    if (!needsArtifact(payload)) return fields;
    const stored = await this.#sources.payloads.stored(app, payload, deadline);
    return { ...fields, value: stored.arguments, valueArtifact: stored.argumentsArtifact! };
  }

  async #append(place: LogPlace, fields: taskd.RunSignal.$Properties, sending: Sending<unknown>): Promise<Stored> {
    const { turn, deadline, isRoutine, wantsReply } = sending;
    const record = taskd.RunSignal.encode({ ...fields, wantsReply: wantsReply || null }).finish();
    await turn.begun;
    const log = isRoutine ? this.#log.routine() : this.#log;
    const storing = log.append(place, taskd.RecordType.RUN_SIGNAL, record, deadline);
    turn.end();
    return storing;
  }

  async #accepted(signal: StoredSignal, patientUntil: AbortSignal | undefined): Promise<AcceptedSignal> {
    const { what, app, place, stored } = signal;
    const { shard, jobsTopicId } = place;
    const request = { shard, jobsTopicId, atLeast: stored.offset };
    for (let { deadline } = signal; ; deadline = this.#schedulers.changeDeadline()) {
      try {
        const answer = await this.#schedulers.confirm(what, place, stored, awaitSignal, request, deadline);
        if (app !== undefined && answer.run === stored.offset) this.#sources.folders.add(app, stored);
        const ticket = { shard, jobsTopicId, at: answer.firstAt, stored };
        return { id: formatRunId(shard, answer.run), isDuplicate: answer.isDuplicate, ticket };
      } catch (error) {
        const cause = isTaskdError(error, ErrorCode.OUTCOME_UNKNOWN) ? error.cause : undefined;
        if (patientUntil?.aborted !== false || !mayRepeat(cause) || lacksRoute(cause)) throw error;
      }
    }
  }
}
