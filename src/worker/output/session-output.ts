/**
 * Sends the output of one shard's attempts to its owner, through the worker's session.
 *
 * Values wait `sendMs` for others, and those of all runs are sent together. A lease has one request at a time. It keeps
 * its values until they are confirmed, and sends them again after any failure that passes, also on a new session.
 */

import { ErrorCode, isTaskdError } from '../../base/errors.js';
import { thrownMessage } from '../../base/thrown.js';
import { isJson } from '../../model/payload.js';
import { type OutputValue, outputBytes, outputPartBytes, outputRunBytesMax } from '../../model/run-output.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { storeOutput } from '../../net/wire/methods.js';
import type { Runtime } from '../../runtime/runtime.js';
import type { Attempt } from '../attempts/attempt.js';
import { isRunning, type LeaseCore } from '../lease-core.js';
import type { OwnerSession } from '../owner-session.js';
import type { Refusal } from '../steps/journal-link.js';
import { drainGraceMs, isPassing } from '../steps/session-steps.js';
import type { OutputAnswer, OutputHost, OutputLink } from './output-link.js';

const sendMs = 20;
const againMs = 200;
const warningMs = 10_000;
/** Size at which a request is full. Its message may have 1 MiB, and the last lease adds a part. */
const requestBytesMax = 512 * 1_024;

const leaseEnded: Refusal = { code: ErrorCode.CONFLICT, message: "the output can't be stored: the attempt has ended" };

export interface OutputEvents {
  leaseLost(attempt: Attempt): void;
  /** The worker drains, and has given up storing the attempt's output. */
  stalled(attempt: Attempt): void;
}

/** The values of one lease that are not confirmed yet. */
class LeaseOutput implements OutputLink {
  readonly attempt: Attempt;
  /** The number of the lease's values before `values`. */
  from = 0;
  values: OutputValue[] = [];
  isSending = false;
  /** Since when a draining worker has been failing to store these values. */
  stalledMs: number | undefined;
  #answer: OutputAnswer = { roomBytes: outputRunBytesMax };
  /** The calls of `flush`, each with the number of values that it waits for. */
  readonly #flushes: { readonly count: number; resolve(answer: OutputAnswer): void }[] = [];
  #lastStore: Promise<OutputAnswer> | undefined;
  readonly #plan: (delayMs: number) => void;

  constructor(attempt: Attempt, plan: (delayMs: number) => void) {
    this.attempt = attempt;
    this.#plan = plan;
  }

  get isAwaited(): boolean {
    return this.#flushes.length > 0;
  }

  add(value: OutputValue): void {
    if (this.#answer.refusal === undefined && this.values.push(value) === 1) this.#plan(sendMs);
  }

  flush(): Promise<OutputAnswer> {
    if (this.values.length === 0) return Promise.resolve(this.#answer);
    this.#plan(0);
    return new Promise((resolve) => this.#flushes.push({ count: this.from + this.values.length, resolve }));
  }

  storeAt(from: number, values: readonly OutputValue[]): Promise<OutputAnswer> {
    const store = async (): Promise<OutputAnswer> => {
      this.from = from;
      this.values = [...values];
      const answer = await this.flush();
      this.#answer = { roomBytes: answer.roomBytes };
      return answer;
    };
    return (this.#lastStore = this.#lastStore?.then(store) ?? store());
  }

  /** Returns false if no further value was stored. */
  confirmed(taken: number, roomBytes: number): boolean {
    const stored = this.values.splice(0, Math.max(0, taken - this.from));
    this.from += stored.length;
    this.#answer = { roomBytes };
    while (this.#flushes[0] !== undefined && this.#flushes[0].count <= this.from) {
      this.#flushes.shift()!.resolve(this.#answer);
    }
    return stored.length > 0;
  }

  refused(refusal: Refusal): void {
    this.values = [];
    this.#answer = { ...this.#answer, refusal };
    for (const { resolve } of this.#flushes.splice(0)) resolve(this.#answer);
  }
}

export class SessionOutput implements OutputHost<Attempt> {
  readonly #runtime: Runtime;
  readonly #core: LeaseCore<Attempt>;
  readonly #session: () => OwnerSession;
  readonly #events: OutputEvents;
  /** The leases that have values to send. */
  readonly #waiting = new Set<LeaseOutput>();
  /** The delays for which a send is planned. */
  readonly #planned = new Set<number>();
  #warnedMs = Number.NEGATIVE_INFINITY;

  constructor(runtime: Runtime, core: LeaseCore<Attempt>, session: () => OwnerSession, events: OutputEvents) {
    this.#runtime = runtime;
    this.#core = core;
    this.#session = session;
    this.#events = events;
  }

  linkOf(attempt: Attempt): OutputLink {
    const lease: LeaseOutput = new LeaseOutput(attempt, (delayMs) => this.#plan(lease, delayMs));
    return lease;
  }

  #plan(lease: LeaseOutput, delayMs: number): void {
    if (lease.isSending || lease.values.length === 0) return;
    this.#waiting.add(lease);
    if (this.#planned.has(delayMs)) return;
    this.#planned.add(delayMs);
    const send = (): void => {
      this.#planned.delete(delayMs);
      this.#sendWaiting();
    };
    if (delayMs === 0) this.#runtime.clock.defer(send);
    else this.#runtime.clock.timer(delayMs, send);
  }

  #sendWaiting(): void {
    const session = this.#session();
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    let request = new Map<LeaseOutput, OutputValue[]>();
    let bytes = 0;
    for (const lease of waiting) {
      if (!isRunning(lease.attempt)) lease.refused(leaseEnded);
      // Run ids and tokens are valid only in the data folder of their lease.
      else if (session.logTarget === undefined || lease.attempt.folder !== this.#core.folder) this.#failed(lease);
      else {
        const values: OutputValue[] = [];
        const endBytes = bytes + outputPartBytes;
        for (const value of lease.values) {
          values.push(value);
          if ((bytes += outputBytes(value)) >= endBytes) break;
        }
        request.set(lease, values);
        if (bytes < requestBytesMax) continue;
        void this.#send(request);
        request = new Map();
        bytes = 0;
      }
    }
    if (request.size > 0) void this.#send(request);
  }

  async #send(request: ReadonlyMap<LeaseOutput, OutputValue[]>): Promise<void> {
    const sent = [...request.keys()];
    const leases = [...request].map(([{ attempt, from }, values]) => {
      return { run: attempt.run, token: attempt.token, from, values, hasCodec: !isJson(attempt.stepHost!.format) };
    });
    for (const lease of sent) lease.isSending = true;
    const outcome = await this.#session()
      .connection!.call(storeOutput, { shard: sent[0]!.attempt.shard, leases })
      .catch((error: unknown) => ({ error }));
    for (const [i, lease] of sent.entries()) {
      lease.isSending = false;
      if ('message' in outcome) this.#answered(lease, outcome.message.leases[i] as taskd.StoredOutput);
      else if (isPassing(outcome.error)) this.#failed(lease, outcome.error);
      else {
        const message = `the output can't be stored: ${thrownMessage(outcome.error)}`;
        lease.refused({ code: isTaskdError(outcome.error) ? outcome.error.code : ErrorCode.INTERNAL, message });
      }
    }
  }

  #answered(lease: LeaseOutput, { taken, roomBytes, code, message }: taskd.StoredOutput): void {
    const hasAdvanced = lease.confirmed(taken, roomBytes);
    if (code !== 0) {
      if (code === ErrorCode.CONFLICT) this.#events.leaseLost(lease.attempt);
      lease.refused({ code: code as ErrorCode, message });
    } else if (!hasAdvanced) this.#failed(lease);
    else {
      lease.stalledMs = undefined;
      this.#plan(lease, lease.isAwaited ? 0 : sendMs);
    }
  }

  /** Tries again later. A draining worker hands the run back if that goes on for long. */
  #failed(lease: LeaseOutput, error?: unknown): void {
    const { clock, logger } = this.#runtime;
    const nowMs = clock.monotonicMs();
    if (isTaskdError(error, ErrorCode.STORAGE_FULL, ErrorCode.DEADLINE) && nowMs - this.#warnedMs >= warningMs) {
      this.#warnedMs = nowMs;
      const message = "output can't be stored; its runs wait, and the worker tries again: check the brokers' disks";
      logger.warn({ error: thrownMessage(error) }, message);
    }
    if (this.#core.isDraining && isRunning(lease.attempt) && nowMs - (lease.stalledMs ??= nowMs) >= drainGraceMs) {
      this.#events.stalled(lease.attempt);
    }
    if (isRunning(lease.attempt)) this.#plan(lease, againMs);
    else lease.refused(leaseEnded);
  }
}
