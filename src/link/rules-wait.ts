/**
 * The one place where a client or worker waits for a cluster's upgrade. The lookup of an app comes here if its shard's
 * replay rules are too old. That is also the case while a shard is new or loading, which is no reason for a warning.
 */
import { mayRepeat, notReady, type TaskdError } from '../base/errors.js';
import type { Release } from '../model/releases.js';
import { replayRulesFirst } from '../model/replay-rules.js';
import { pauseLimitMs } from '../net/rpc/backoff.js';
import type { Clock } from '../runtime/clock.js';
import { elapse } from '../runtime/waiting.js';
import type { Deadline } from './deadline.js';

/** The first pauses are short, because a server that has just started acquires its shards within milliseconds. */
const pauseMinMs = 4;
const pauseMaxMs = 500;
/** Unless the upgrade is incomplete, a scheduler gives a loaded shard the newest rules within this time. */
const acquireMs = 2_000;

export interface RulesSource<T extends { readonly rules: number }> {
  readonly shard: number;
  readonly needed: Release;
  /** Looks the shard up again. With `needsLoad`, it rejects with the reason if the shard is loading or damaged. */
  lookUp(needsLoad: boolean): Promise<T>;
  /** Called at each poll that shows the upgrade to be incomplete. */
  warn(cause: TaskdError): void;
  ended(): void;
}

/** Polls a shard until it has the needed rules. All calls with the same lookup share the poll, and continue in order. */
export class RulesWait<T extends { readonly rules: number }> {
  readonly #clock: Clock;
  readonly #source: RulesSource<T>;
  /** The deadlines of the calls that wait. */
  readonly #deadlines: Set<Deadline> = new Set<Deadline>();
  #found: Promise<T> | undefined;
  #cause: TaskdError;
  /** Since when the shard is known to be loaded, and to have older rules. */
  #olderSinceMs: number | undefined;

  constructor(clock: Clock, source: RulesSource<T>) {
    this.#clock = clock;
    this.#source = source;
    this.#cause = notAcquired(source.shard);
  }

  /** Resolves with the first answer that has the rules. At the deadline, rejects with the reason for the wait. */
  async join(deadline: Deadline): Promise<T> {
    this.#deadlines.add(deadline);
    deadline.failed(this.#cause);
    try {
      return await deadline.join((this.#found ??= this.#poll()), () => this.#cause);
    } finally {
      this.#deadlines.delete(deadline);
    }
  }

  async #poll(): Promise<T> {
    const beganMs = this.#clock.monotonicMs();
    try {
      for (let polls = 0; this.#deadlines.size > 0; polls++) {
        await elapse(this.#clock, pauseLimitMs(pauseMinMs, pauseMaxMs, polls));
        const found = await this.#ask(beganMs).catch((error: unknown) => this.#failed(error));
        if (found !== undefined) return found;
      }
      throw this.#cause;
    } finally {
      this.#source.ended();
    }
  }

  async #ask(beganMs: number): Promise<T | undefined> {
    const { shard, needed } = this.#source;
    // A loading shard answers with the rules that it has read so far. If these suffice, don't wait for the rest.
    const early = await this.#source.lookUp(false);
    if (early.rules >= needed.rules) return early;
    if (early.rules === replayRulesFirst && this.#clock.monotonicMs() - beganMs < acquireMs) return undefined;
    const loaded = await this.#source.lookUp(true);
    if (loaded.rules >= needed.rules) return loaded;
    if (loaded.rules === replayRulesFirst) this.#note(notAcquired(shard));
    else this.#foundOlder();
    return undefined;
  }

  #foundOlder(): void {
    const nowMs = this.#clock.monotonicMs();
    this.#note(upgradeIncomplete(this.#source.needed));
    if (nowMs - (this.#olderSinceMs ??= nowMs) >= acquireMs) this.#source.warn(this.#cause);
  }

  #failed(error: unknown): undefined {
    if (!mayRepeat(error)) throw error;
    this.#olderSinceMs = undefined;
    this.#note(error);
  }

  #note(cause: TaskdError): void {
    if (cause.message === this.#cause.message) return;
    this.#cause = cause;
    for (const deadline of this.#deadlines) deadline.failed(cause);
  }
}

function notAcquired(shard: number): TaskdError {
  return notReady(`shard ${shard} is not in service yet: try again, and see the schedulers' logs if this lasts`, 100);
}

function upgradeIncomplete({ name }: Release): TaskdError {
  const remedy = `upgrade all servers to ${name} or later, and remove --compatible-with from those that have it`;
  return notReady(`the cluster's upgrade to ${name} is not complete, and this program needs it: ${remedy}`, 1_000);
}
