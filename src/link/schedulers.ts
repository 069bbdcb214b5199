import { BoundedMap } from '../base/bounded-map.js';
import { ErrorCode, isTaskdError, mayRepeat, Retry, TaskdError } from '../base/errors.js';
import { deliveryTimeoutMs } from '../base/limits.js';
import type { Logger } from '../base/logger.js';
import { lacksRoute } from '../base/no-route.js';
import { isUnverifiedServer } from '../base/unverified.js';
import { checkName } from '../model/job-definition.js';
import { floorRelease, ownRelease, type Release } from '../model/releases.js';
import type { Verb } from '../net/rpc/access.js';
import { pauseLimitMs } from '../net/rpc/backoff.js';
import type { Caller } from '../net/rpc/caller.js';
import type { taskd } from '../net/wire/generated/messages.js';
import { checkShardMarks, listApps, type Method, resolveApp } from '../net/wire/methods.js';
import type { Clock } from '../runtime/clock.js';
import { type Address, formatAddress, parseAddress } from '../runtime/net.js';
import type { Paging } from '../runtime/paging.js';
import { elapse, wokenWithin } from '../runtime/waiting.js';
import { Deadline, type Limit } from './deadline.js';
import { dataReplaced, type LogMark } from './log-mark.js';
import { RulesWait } from './rules-wait.js';

/** Where an app is stored. The app's id and its home shard never change. */
export interface App {
  readonly name: string;
  readonly appId: number;
  readonly shard: number;
  /**
   * The id of the topic `taskd.jobs`. A new data folder gives this topic a new id, so the id also identifies the
   * broker's data folder.
   */
  readonly jobsTopicId: number;
  /**
   * Identifies the record that created the app. It is used to detect that the log of apps was restored from an older
   * copy.
   */
  readonly mark: LogMark | undefined;
}

/** The position of a command's record in the log of its shard. */
export interface Stored {
  readonly offset: number;
  readonly appendTimestampMs: number;
  /** The run that the record has created or repeated, if the acknowledgement has named it. */
  readonly run?: number | undefined;
  /** Set if `offset` may be that of an earlier record with the request id: where the record with this time is. */
  readonly repeatedAt?: number;
}

interface Location {
  readonly app: App;
  readonly owner: Address | undefined;
}

type LookupRequest = taskd.IResolveAppRequest & { readonly app: string };

/** The location of an app, and the replay rules that the scheduler has read from its shard. */
interface Resolved extends Location {
  readonly rules: number;
}

interface AppLookup {
  /** The permission that the caller needs for its next request. Without it, permission to view the app is enough. */
  readonly verb?: Verb | undefined;
  /** Creates a missing app, instead of rejecting with NOT_FOUND. */
  readonly create?: boolean;
  /** Waits while the shard is being loaded. Otherwise `Location.owner` may be a former owner then. */
  readonly needsLoad?: boolean;
  readonly deadline?: Deadline | undefined;
}

type AppUse<T> = (app: App, deadline: Deadline) => Promise<T>;

interface AskOptions {
  /** Ask again after this long without an answer: the scheduler may have stalled, and another may own the shard now. */
  readonly tryMs?: number;
  readonly payload?: readonly Uint8Array[];
  readonly signal?: AbortSignal | undefined;
}

/** Access to the schedulers: their addresses from discovery, and a caller for each address. */
export interface SchedulerNetwork extends Paging {
  readonly clock: Clock;
  readonly logger?: Pick<Logger, 'warn'>;
  /** Schedulers to ask, in order of preference; empty if none is known at present. */
  schedulers(): Promise<readonly Address[]>;
  /** Reports the result of a request: `scheduler` answered, or failed with `error`. */
  report?(scheduler: Address, error?: unknown): void;
  /** The error to show if no broker is registered. A scheduler then holds requests back, or is not ready. */
  missingBroker?(): TaskdError | undefined;
  callerTo(address: Address): Caller;
}

export const callDeadlineMs = 10_000;
const answerMsMax = 3_000;
const pauseMinMs = 20;
const pauseMaxMs = 500;
const replacedPauseMs = 100;
/**
 * A broker can't restart in less than this time. So if a scheduler answers sooner, `confirm` skips its check of whether
 * the log was restored from an older copy.
 */
export const restartMsMin = 100;
const markCheckMs = 2_000;
/** The limit for one lookup of a `RulesWait`. */
const rulesLookupMs = 1_000;
const appsMax = 10_000;
/** Stands for the shard in a request that any scheduler can answer. */
export const anyShard = -1;

/**
 * Sends requests to the scheduler that owns a shard. If a scheduler answers NOT_OWNER with the owner's address as a
 * hint, the request goes to that address. If a scheduler is unavailable, the others are tried. Requests are retried
 * until their deadline, which is safe because all of them are idempotent.
 *
 * A lookup returns an `App` only once its shard has the newest replay rules. So no other code needs to check whether the
 * servers know a feature.
 */
export class Schedulers implements Paging {
  readonly pageSizeMax: number | undefined;
  readonly #network: SchedulerNetwork;
  readonly #owners: Map<number, Address> = new Map<number, Address>();
  readonly #apps = new BoundedMap<string, App>(appsMax, 'clear');
  readonly #rulesWaits: Map<string, RulesWait<Resolved>> = new Map<string, RulesWait<Resolved>>();
  readonly #changeMs: number;
  #needed: Release = ownRelease;
  #hasWarned = false;
  #isUpgraded = false;
  #isClosed = false;
  #commands = 0;
  readonly #stepEnded: (() => void)[] = [];

  constructor(network: SchedulerNetwork, changeMs: number = deliveryTimeoutMs) {
    this.#network = network;
    this.#changeMs = changeMs;
    this.pageSizeMax = network.pageSizeMax;
  }

  /** For servers and `taskctl`, which must work in the middle of an upgrade: `floorRelease` is enough for them. */
  workDuringUpgrade(): this {
    this.#needed = floorRelease;
    return this;
  }

  /** The deadline for a call that only reads. */
  queryDeadline(): Deadline {
    return new Deadline(this.#network.clock, callDeadlineMs);
  }

  /** The deadline for a call that submits or changes something, and began at `sinceMs` (default: now). */
  changeDeadline(sinceMs?: number): Deadline {
    return new Deadline(this.#network.clock, this.#changeMs, sinceMs);
  }

  /**
   * Stops further attempts: requests reject with CANCELLED instead of being sent or retried. A call that is already in
   * flight is not aborted, and can still succeed.
   */
  close(): void {
    this.#isClosed = true;
  }

  /** Waits up to `limitMs` until no command is in progress. A command is a submission, a job change or similar. */
  async commandsEnded(limitMs: number): Promise<void> {
    if (this.#commands === 0) return;
    const { clock } = this.#network;
    await wokenWithin(clock, limitMs, (wake) => {
      // Check the count only at the end of the event loop turn, because it also drops to 0 briefly between two steps of
      // one command.
      this.#stepEnded.push(() => clock.defer(() => this.#commands === 0 && wake()));
    });
  }

  /** Counts a command as in progress until the promise `step` settles, so that `commandsEnded` waits for it. */
  command<T>(step: Promise<T>): Promise<T> {
    this.#commands++;
    return step.then(this.#commandEnded, this.#commandFailed);
  }

  readonly #commandEnded = <T>(result: T): T => {
    if (--this.#commands === 0) for (const listener of this.#stepEnded) listener();
    return result;
  };

  readonly #commandFailed = (error: unknown): never => {
    throw this.#commandEnded(error);
  };

  /** The app's location if it is cached; sends no request. */
  known(name: string): App | undefined {
    return this.#apps.get(name);
  }

  /** Evicts the app from the cache, so that its next use looks it up again. */
  forget(name: string): void {
    this.#apps.delete(name);
  }

  /** Calls `use` with the location of an existing app. If that turns out to be stale, retries as `current` does. */
  queryApp<T>(name: string, use: AppUse<T>, deadline: Deadline = this.queryDeadline()): Promise<T> {
    return this.#withApp(name, { deadline }, use);
  }

  /** Like `queryApp`, for a command, so `commandsEnded` waits for it. */
  changeApp<T>(name: string, lookup: AppLookup & { readonly verb: Verb }, use: AppUse<T>): Promise<T> {
    return this.command(this.#withApp(name, { ...lookup, deadline: lookup.deadline ?? this.changeDeadline() }, use));
  }

  #withApp<T>(name: string, lookup: AppLookup & { readonly deadline: Deadline }, use: AppUse<T>): Promise<T> {
    const { deadline } = lookup;
    return this.current(() => {
      const known = this.#apps.get(name);
      return known === undefined ? this.app(name, lookup).then((app) => use(app, deadline)) : use(known, deadline);
    }, deadline);
  }

  /**
   * Calls `use()`, and calls it again if the cached app locations turn out to be stale.
   *
   * The locations become stale when the broker's data folder is replaced. `use()` then rejects with DATA_REPLACED, and
   * must be safe to call again. This method clears the cache and retries for up to `callDeadlineMs`,
   * within `deadline`.
   */
  async current<T>(use: () => Promise<T>, deadline?: Deadline): Promise<T> {
    let endMs: number | undefined;
    for (;;) {
      try {
        return await use();
      } catch (error) {
        if (!isTaskdError(error, ErrorCode.DATA_REPLACED)) throw deadline?.outcomeOf(error) ?? error;
        const { clock } = this.#network;
        // Stop early enough for a pause and one more answer to fit into the deadline.
        const leftMs = deadline === undefined ? callDeadlineMs : deadline.leftMs - 2 * replacedPauseMs;
        endMs ??= clock.monotonicMs() + Math.min(callDeadlineMs, leftMs);
        if (clock.monotonicMs() >= endMs) throw error;
        this.#apps.clear();
        // Give the schedulers time to notice that the folder was replaced.
        await elapse(clock, replacedPauseMs);
      }
    }
  }

  /** Returns the app's location, from the cache if possible. */
  async app(name: string, lookup?: AppLookup): Promise<App> {
    return this.#apps.get(name) ?? (await this.locate(name, lookup)).app;
  }

  /** Returns the shards that any app has ever used. */
  async usedShards(deadline: Deadline): Promise<readonly number[]> {
    return (await this.ask(anyShard, listApps, {}, deadline)).usedShards;
  }

  /** True if all shards have this release's replay rules. Once they have, no scheduler is asked again. */
  async isUpgraded(): Promise<boolean> {
    if (this.#isUpgraded) return true;
    const { rules } = await this.ask(anyShard, listApps, { mayBeStale: true, needsRules: true });
    return (this.#isUpgraded ||= rules >= ownRelease.rules);
  }

  /** Like `app()`, but bypasses the cache. Also returns the address of the shard's current owner, if any. */
  async locate(name: string, { create = false, needsLoad = false, verb, deadline }: AppLookup = {}): Promise<Location> {
    checkName(name, 'the app');
    const location = await this.#resolve({ app: name, create, needsRules: needsLoad, verb: verb ?? '' }, deadline);
    this.#apps.set(name, location.app);
    return location;
  }

  /** Looks an app up, and waits until its shard has the needed rules. */
  async #resolve(request: LookupRequest, deadline: Deadline = this.queryDeadline()): Promise<Location> {
    const resolved = await this.#lookUp(request, deadline);
    return resolved.rules >= this.#needed.rules
      ? resolved
      : this.#rulesWait(request, resolved.app.shard).join(deadline);
  }

  #rulesWait(request: LookupRequest, shard: number): RulesWait<Resolved> {
    const key = JSON.stringify(request);
    const wait =
      this.#rulesWaits.get(key) ??
      new RulesWait<Resolved>(this.#network.clock, {
        shard,
        needed: this.#needed,
        lookUp: (needsLoad) =>
          this.#lookUp({ ...request, needsRules: needsLoad || !!request.needsRules }, rulesLookupMs),
        warn: (cause) => {
          if (!this.#hasWarned) this.#network.logger?.warn({ app: request.app }, `waiting: ${cause.message}`);
          this.#hasWarned = true;
        },
        ended: () => this.#rulesWaits.delete(key),
      });
    this.#rulesWaits.set(key, wait);
    return wait;
  }

  async #lookUp(request: LookupRequest, limit: Limit): Promise<Resolved> {
    const answer = await this.ask(anyShard, resolveApp, request, limit);
    const { appsTopicId: topicId, appId: offset, appCreatedMs: appendMs } = answer;
    const app = {
      name: request.app,
      appId: answer.appId,
      shard: answer.shard,
      jobsTopicId: answer.jobsTopicId,
      mark: appendMs === 0 ? undefined : { topicId, partition: 0, offset, appendMs, startId: undefined },
    };
    const endpoint = answer.owner as taskd.Endpoint | null | undefined;
    const owner = endpoint?.host ? { host: endpoint.host, port: endpoint.port } : undefined;
    if (owner !== undefined) this.#owners.set(app.shard, owner);
    return { app, owner, rules: answer.rules };
  }

  /** Like `locate`, but for an extra shard of a split app. Doesn't update the cache of apps. */
  locateIn(name: string, shard: number, { verb, deadline, needsLoad = false }: AppLookup): Promise<Location> {
    return this.#resolve({ app: name, verb: verb ?? '', shard, needsRules: needsLoad }, deadline);
  }

  /** Marks a scheduler as unresponsive. Until it answers again, all other schedulers are tried first. */
  avoid(scheduler: Address): void {
    const address = formatAddress(scheduler);
    for (const [shard, owner] of this.#owners) if (formatAddress(owner) === address) this.#owners.delete(shard);
    this.#network.report?.(scheduler, new TaskdError(ErrorCode.DEADLINE, `${address} does not answer`));
  }

  /**
   * Sends a request to the owner of `shard`. Rejects with the last error once the deadline has passed, and with the
   * reason of `signal` if it is aborted.
   */
  async ask<Q, A, QIn, AIn>(
    shard: number,
    method: Method<Q, A, QIn, AIn>,
    request: QIn,
    limit: Limit = callDeadlineMs,
    { tryMs = answerMsMax, payload, signal }: AskOptions = {},
  ): Promise<A> {
    const deadline = Deadline.of(this.#network.clock, limit);
    for (let failures = 0; ; failures++) {
      if (this.#isClosed) throw new TaskdError(ErrorCode.CANCELLED, 'the client was closed: create a new one');
      let candidates: readonly Address[] = [];
      const isCached = this.#owners.has(shard);
      let unverified = 0;
      try {
        candidates = await this.#candidates(shard, deadline);
      } catch (error) {
        if (!mayRepeat(error)) throw error;
        deadline.failed(error);
      }
      // Schedulers that could not be reached in this pass over the candidates. Skip them if a hint names them again,
      // because each call would wait for another connection attempt.
      const unreachable = new Map<string, TaskdError>();
      let unready: TaskdError | undefined;
      for (const address of candidates) {
        let next: Address | undefined = address;
        // Follow NOT_OWNER hints, with a hop limit in case they form a cycle.
        for (let hops = 0; next !== undefined && hops < 3; hops++) {
          const { leftMs } = deadline;
          if (leftMs <= 0) throw deadline.cause ?? noneAnswered(deadline.limitMs);
          if (this.#isClosed || unreachable.has(formatAddress(next))) break;
          if (signal?.aborted) throw signal.reason;
          try {
            const { message } = await this.#network.callerTo(next).call(method, request, {
              deadlineMs: Math.min(leftMs, tryMs),
              ...(payload && { payload }),
              ...(signal && { signal }),
            });
            this.#network.report?.(next);
            this.#owners.set(shard, next);
            return message;
          } catch (error) {
            if (signal?.aborted) throw signal.reason;
            this.#network.report?.(next, error);
            if (isUnverifiedServer(error) && !mayRepeat(error)) unverified++;
            else if (!isTaskdError(error)) throw error;
            else if (!isRetriable(error) && error.code !== ErrorCode.DEADLINE) throw error;
            const problem = error as TaskdError;
            this.#noteFailure(deadline, problem);
            if (problem.code === ErrorCode.NOT_READY) unready = problem;
            deadline.noteEffect(method, problem);
            if (problem.code === ErrorCode.DEADLINE && leftMs <= tryMs) throw deadline.cause;
            if (problem.code === ErrorCode.NOT_SENT) unreachable.set(formatAddress(next), problem);
            this.#owners.delete(shard);
            next = problem.code === ErrorCode.NOT_OWNER ? parseAddress(problem.hint) : undefined;
            const ofOwner = next === undefined ? hops > 0 && problem : unreachable.get(formatAddress(next));
            if (lacksRoute(ofOwner)) throw ofOwner;
          }
        }
      }
      if (this.#isClosed) continue;
      const withoutRoute = candidates.map((each) => unreachable.get(formatAddress(each))).filter(lacksRoute);
      if (!isCached && withoutRoute.length > 0 && withoutRoute.length === candidates.length) throw withoutRoute[0];
      // Give up before the deadline also if every scheduler failed the certificate check. If just some failed it, one
      // of the others may yet become the shard's owner.
      if (!isCached && unverified > 0 && unverified === candidates.length) throw deadline.cause;
      // A scheduler that still loads the shard says more than another one, or than its former owner's silence.
      if (unready !== undefined && isTaskdError(deadline.cause, ErrorCode.NOT_OWNER, ErrorCode.NOT_SENT))
        this.#noteFailure(deadline, unready);
      await deadline.pause(pauseLimitMs(pauseMinMs, pauseMaxMs, failures), signal);
      if (deadline.hasPassed) throw deadline.cause ?? noneAnswered(deadline.limitMs);
    }
  }

  /** Notes a scheduler's error, and adds a missing broker as its likely cause. */
  #noteFailure(deadline: Deadline, error: TaskdError): void {
    const { code, message, retry, retryAfterMs, hint } = error;
    // The owner's own reason says more than a hint that leads back to it.
    if (code === ErrorCode.NOT_OWNER && hint !== '' && deadline.cause?.code === ErrorCode.NOT_READY) return;
    const cause =
      code === ErrorCode.DEADLINE || code === ErrorCode.NOT_READY ? this.#network.missingBroker?.() : undefined;
    deadline.failed(
      cause ? new TaskdError(code, `${message}; ${cause.message}`, { retry, retryAfterMs, hint, cause }) : error,
    );
  }

  /**
   * Like `ask`, but fetches the result of a command that is already stored. If no scheduler answers, rejects with
   * OUTCOME_UNKNOWN, because other codes would tell the caller to repeat the command. `what` names the command.
   *
   * `stored` is the position of the command's record. Rejects with DATA_REPLACED if the broker's data has meanwhile
   * been restored from a backup that lacks this record. The scheduler's answer would then describe a different record
   * at the same offset.
   */
  async confirm<Q, A, QIn, AIn>(
    what: string,
    log: ShardOfTopic,
    stored: Stored,
    method: Method<Q, A, QIn, AIn>,
    request: QIn,
    deadline: Deadline,
  ): Promise<A> {
    const { clock } = this.#network;
    const { shard, jobsTopicId: topicId } = log;
    const beganMs = clock.monotonicMs();
    const checkRecord = async (): Promise<void> => {
      if (clock.monotonicMs() - beganMs < restartMsMin) return;
      const offset = stored.repeatedAt ?? stored.offset;
      const marks = [{ topicId, partition: shard, offset, appendMs: stored.appendTimestampMs }];
      const answer = await this.ask(shard, checkShardMarks, { marks }, markCheckMs).catch(() => undefined);
      if (answer?.replaced) throw dataReplaced();
    };
    try {
      const answer = this.ask(shard, method, request, deadline);
      // Only an answer or a refusal can describe the wrong record.
      const checked = answer.then(checkRecord, (error: unknown) => (mayRepeat(error) ? undefined : checkRecord()));
      return await this.command(checked.then(() => answer));
    } catch (cause) {
      if (!isTaskdError(cause)) throw cause;
      if (!isRetriable(cause) && !isTaskdError(cause, ErrorCode.DEADLINE, ErrorCode.CANCELLED)) throw cause;
      const text = `${what} is stored, but no scheduler has confirmed it (${cause.message})`;
      const remedy = 'the next scheduler will accept or refuse it, so check the result before you repeat the call';
      throw new TaskdError(ErrorCode.OUTCOME_UNKNOWN, `${text}: ${remedy}`, { cause });
    }
  }

  /**
   * Returns the scheduler that last answered for this shard. If there is none, returns all schedulers that discovery
   * knows.
   */
  async #candidates(shard: number, deadline: Deadline): Promise<readonly Address[]> {
    const owner = this.#owners.get(shard);
    // If this scheduler fails, it is removed from the cache, and the next round asks discovery.
    if (owner !== undefined) return [owner];
    const all = await deadline.discover(this.#network.schedulers());
    const seen = new Set<string>();
    return all.filter((address) => !seen.has(formatAddress(address)) && seen.add(formatAddress(address)));
  }
}

type ShardOfTopic = Pick<App, 'shard' | 'jobsTopicId'>;

/** Returns the fields that identify an app in a request. */
export function appFields({
  shard,
  appId,
  jobsTopicId,
  mark,
}: Pick<App, 'shard' | 'appId' | 'jobsTopicId'> & Partial<App>): Record<
  'shard' | 'appId' | 'jobsTopicId' | 'appCreatedMs',
  number
> {
  return { shard, appId, jobsTopicId, appCreatedMs: mark?.appendMs ?? 0 };
}

function isRetriable(error: TaskdError): boolean {
  if (error.code === ErrorCode.CONNECTION_LOST || error.code === ErrorCode.NOT_SENT) return true;
  return error.code !== ErrorCode.DEADLINE && error.retry !== Retry.NEVER;
}

function noneAnswered(deadlineMs: number): TaskdError {
  return new TaskdError(
    ErrorCode.NOT_READY,
    `no scheduler was found within ${deadlineMs} ms: is one running and registered with these servers? A blocked event loop in this process has the same effect`,
    { retry: Retry.AFTER, retryAfterMs: 1_000 },
  );
}
