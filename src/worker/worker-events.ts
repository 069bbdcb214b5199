import { BoundedMap } from '../base/bounded-map.js';
import { invalid, isTaskdError } from '../base/errors.js';
import { loggedText } from '../base/logged-error.js';
import type { Logger } from '../base/logger.js';
import { nearestName, shown } from '../base/options.js';
import { describeThrown } from '../base/thrown.js';
import type { Clock } from '../runtime/clock.js';
import { outsideScope } from '../runtime/node/scope.js';
import type { Attempt } from './attempts/attempt.js';
import { errorOf } from './attempts/error-copy.js';
import { errorTextMax, type StopCause, type Throttle } from './attempts/run-error.js';

/** Describes an attempt to the listeners of a worker's events. */
export interface AttemptInfo {
  /** The run's id, `shard:offset`. */
  readonly id: string;
  /** The name of the processor that the attempt calls. */
  readonly processor: string;
  /** The job's name; empty if the run belongs to no job. */
  readonly job: string;
  /** 1 for the first attempt. */
  readonly attempt: number;
  /** When the run was due, on the wall clock. */
  readonly dueMs: number;
  /** How long the processor ran. Always 0 in the `started` event. */
  readonly ranMs: number;
}

/** The events of a worker. Each `started` is followed by one of `completed`, `failed`, `stopped` or `suspended`. */
export interface WorkerEvents {
  /** The worker has connected for the first time. */
  ready: [];
  /** An attempt has got a slot and begins, or a suspended run goes on. */
  started: [run: AttemptInfo];
  /** The processor has returned `result`. The server may not have stored it yet. */
  completed: [run: AttemptInfo, result: unknown];
  /**
   * `error` is what the processor threw. If the attempt timed out and the processor didn't stop, `error` is an
   * `AttemptStopped`.
   */
  failed: [run: AttemptInfo, error: Error];
  /** The attempt was cancelled, the worker lost its lease, or the worker is stopping. */
  stopped: [run: AttemptInfo, cause: StopCause];
  /**
   * The run has given up its slot, between two steps, for a restart, or because of a `Throttled`. It is `started` again,
   * here or elsewhere, when it can go on.
   */
  suspended: [run: AttemptInfo, throttle?: Throttle | undefined];
  /**
   * A problem with the worker itself. The possible causes are: a scheduler is unreachable, a report or a heartbeat
   * can't be stored, the retry rule has failed, a processor's `close` has failed, or all slots are held by processors
   * that wait for runs which need a slot. The worker keeps running.
   */
  error: [error: Error];
  /**
   * After `startInBackground`: the worker has stopped with an error that no retry mends, such as a refused token or
   * declaration. The error is logged too.
   */
  fatal: [error: Error];
}

type Listener = (...details: never[]) => unknown;

/** Log at most one failure per processor within this time. See `#logFailure`. */
const failureLogMs = 10_000;
/** Maximum size of `#loggedMs`. */
const processorsMax = 1_000;

/**
 * Calls a worker's event listeners. If a listener throws, the error is logged, and the run is not affected.
 * @internal
 */
export class WorkerEmitter {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #listeners: Readonly<Record<keyof WorkerEvents, Listener[]>> = {
    started: [],
    completed: [],
    failed: [],
    stopped: [],
    suspended: [],
    error: [],
    ready: [],
    fatal: [],
  };
  /** For each processor, when its last failure was logged. */
  readonly #loggedMs = new BoundedMap<string, number>(processorsMax, 'clear');

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock;
    this.#logger = logger;
  }

  on(event: keyof WorkerEvents, listener: Listener): void {
    const listeners = this.#of(event);
    if (typeof listener === 'function') listeners.push(listener);
    else throw invalid(`the listener for "${event}" is ${shown(listener)}: give a function`);
  }

  off(event: keyof WorkerEvents, listener: Listener): void {
    const listeners = this.#of(event);
    const at = listeners.indexOf(listener);
    if (at !== -1) listeners.splice(at, 1);
  }

  ready(): void {
    this.#emit('ready');
  }

  started(attempt: Attempt): void {
    if (this.#listeners.started.length > 0) this.#emit('started', infoOf(attempt));
  }

  completed(attempt: Attempt, result: unknown): void {
    if (this.#listeners.completed.length > 0) this.#emit('completed', this.info(attempt), result);
  }

  failed(attempt: Attempt, thrown: unknown): void {
    const error = errorOf(thrown);
    if (this.#listeners.failed.length > 0) this.#emit('failed', this.info(attempt), error);
    else this.#logFailure(attempt, error);
  }

  stopped(attempt: Attempt, cause: StopCause): void {
    if (this.#listeners.stopped.length > 0) this.#emit('stopped', this.info(attempt), cause);
  }

  suspended(attempt: Attempt, ...throttle: [Throttle] | []): void {
    if (this.#listeners.suspended.length > 0) this.#emit('suspended', this.info(attempt), ...throttle);
  }

  /** Logs a problem of the worker itself, and emits the `error` event. */
  trouble(thrown: unknown, message: string, fields: object = {}): void {
    const error = isTaskdError(thrown) ? loggedText(thrown) : describeThrown(thrown, errorTextMax, 0);
    this.#logger.warn({ ...fields, error }, message);
    this.error(thrown);
  }

  error(thrown: unknown): void {
    this.#emit('error', errorOf(thrown));
  }

  fatal(error: Error): void {
    const message = "the worker can't start, and executes no runs: fix the error, then restart the program";
    this.#logger.error({ error: loggedText(error) }, message);
    this.#emit('fatal', error);
  }

  info(attempt: Attempt): AttemptInfo {
    return infoOf(attempt, Math.round(this.#clock.monotonicMs() - attempt.startedMs));
  }

  #of(event: keyof WorkerEvents): Listener[] {
    if (Object.hasOwn(this.#listeners, event)) return this.#listeners[event];
    const names = Object.keys(this.#listeners);
    const near = nearestName(String(event), names);
    const remedy = near === undefined ? `choose ${names.join(', ')}` : `did you mean ${near}?`;
    throw invalid(`a worker has no event ${shown(event)}: ${remedy}`);
  }

  #emit<E extends keyof WorkerEvents>(event: E, ...details: WorkerEvents[E]): void {
    const failed = (thrown: unknown): void => {
      const error = describeThrown(thrown, errorTextMax);
      this.#logger.error({ event, error }, 'a listener of the worker threw; the run is not affected');
    };
    for (const listener of [...this.#listeners[event]] as ((...details: WorkerEvents[E]) => unknown)[]) {
      try {
        Promise.resolve(outsideScope(() => listener(...details))).catch(failed);
      } catch (error) {
        failed(error);
      }
    }
  }

  /**
   * Logs a failed attempt if the program has no listener for the `failed` event. Without this warning, retries could
   * hide a broken processor for hours.
   */
  #logFailure(attempt: Attempt, error: Error): void {
    const { processorName: processor, runId: run } = attempt;
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - (this.#loggedMs.get(processor) ?? Number.NEGATIVE_INFINITY) < failureLogMs) return;
    this.#loggedMs.set(processor, nowMs);
    this.#logger.warn(
      { processor, run, attempt: attempt.attempt, error: describeThrown(error, errorTextMax, 0) },
      'a processor failed',
    );
  }
}

function infoOf(attempt: Attempt, ranMs = 0): AttemptInfo {
  const { runId, processorName, job, dueMs } = attempt;
  return { id: runId, processor: processorName, job, attempt: attempt.attempt, dueMs, ranMs };
}
