/**
 * How a client waits for results, changes of runs, output, log lines and replies. All waits for a shard share one call
 * (shared-poll.ts), which usually brings their answers too. A wait makes its own call only if it gets none that way, as
 * for an error or if the scheduler has no room for it. Those calls take turns.
 */
import { onAbort } from '../../base/abortable.js';
import type { TaskdError } from '../../base/errors.js';
import { inFlightCallsMax } from '../../base/limits.js';
import { anyShard, type Schedulers } from '../../link/schedulers.js';
import { logReadersMax } from '../../model/run-log-limits.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import type { Clock, Timer } from '../../runtime/clock.js';
import { type Member, SharedPoll } from './shared-poll.js';
import { type Turn, Turns } from './turns.js';

const noRequest = {};

/** @internal */
export class Waits {
  readonly clock: Clock;
  readonly turns: Turns = new Turns(inFlightCallsMax / 2);
  /** A scheduler has few places for readers of logs. */
  readonly logTurns: Turns = new Turns(logReadersMax);
  readonly #schedulers: Schedulers;
  readonly #polls = new Map<number, SharedPoll>();

  constructor(clock: Clock, schedulers: Schedulers) {
    this.clock = clock;
    this.#schedulers = schedulers;
  }

  /** Makes a short call that thousands of waits may make at once. */
  async inTurn<A>(call: () => Promise<A>, signal: AbortSignal | undefined): Promise<A> {
    const wait = new Wait(this, anyShard);
    try {
      return (await wait.inTurn(call, Number.POSITIVE_INFINITY, signal)) as A;
    } finally {
      wait.end();
    }
  }

  sharedPoll(shard: number): SharedPoll {
    let poll = this.#polls.get(shard);
    if (poll === undefined) {
      poll = new SharedPoll(this.clock, this.#schedulers, shard);
      this.#polls.set(shard, poll);
    }
    return poll;
  }
}

/** A request that waits, in both of its forms. @internal */
export interface Poll<A> {
  readonly request: taskd.Wait.$Properties;
  /** Reads the `answer` of its outcome. */
  decode(answer: Uint8Array): A;
  /** Makes its own call, which may wait for `pollMs`. */
  ask(pollMs: number): Promise<A>;
}

/**
 * One caller's wait. Its methods resolve with undefined after `limitMs`, and reject with the reason of an aborted `signal`.
 * The wait keeps its place then, so that the same call can continue it. `end` gives that place up.
 * @internal
 */
export class Wait implements Member {
  request: taskd.Wait.$Properties = noRequest;
  readonly #waits: Waits;
  readonly #shard: number;
  readonly #turns: Turns;
  /** Set while the wait is a member. */
  #poll: SharedPoll | undefined;
  /** An outcome that has come between two calls. */
  #outcome: taskd.WaitOutcome | null | undefined;
  #turn: Turn | undefined;
  #hasHadTurn = false;
  /** Set during `#sleep`. */
  #resolve: ((outcome: taskd.WaitOutcome | null | undefined) => void) | undefined;
  #timer: Timer | undefined;
  #forgetSignal: (() => void) | undefined;

  constructor(waits: Waits, shard: number, turns: Turns = waits.turns) {
    this.#waits = waits;
    this.#shard = shard;
    this.#turns = turns;
  }

  /** Why the shared call fails at present, if it does. */
  get cause(): TaskdError | undefined {
    return this.#poll?.cause;
  }

  /** Waits in the shared call, and then makes the request's own call if it must. */
  async poll<A>(poll: Poll<A>, limitMs: number, signal: AbortSignal | undefined): Promise<A | undefined> {
    const { clock } = this.#waits;
    const endMs = clock.monotonicMs() + limitMs;
    if (this.#turn === undefined) {
      const outcome = await this.shared(poll.request, limitMs, signal);
      if (outcome === undefined) return undefined;
      if (outcome?.answer.length) return poll.decode(outcome.answer);
    }
    return this.inTurn(poll.ask, endMs - clock.monotonicMs(), signal);
  }

  /** Waits in the shared call. Resolves with null if that can't be used. */
  shared(
    request: taskd.Wait.$Properties,
    limitMs: number,
    signal: AbortSignal | undefined,
  ): Promise<taskd.WaitOutcome | null | undefined> {
    const outcome = this.#outcome;
    this.#outcome = undefined;
    if (outcome !== undefined) return Promise.resolve(outcome);
    if (this.#poll === undefined) {
      this.#poll = this.#waits.sharedPoll(this.#shard);
      this.request = request;
      this.#poll.add(this);
    }
    return this.#sleep(limitMs, signal);
  }

  /** Makes a call when it has its turn. */
  async inTurn<A>(ask: Poll<A>['ask'], limitMs: number, signal: AbortSignal | undefined): Promise<A | undefined> {
    const { clock } = this.#waits;
    const endMs = clock.monotonicMs() + limitMs;
    const turn = (this.#turn ??= this.#turns.reserve(() => this.#wake(undefined), !this.#hasHadTurn));
    if (turn.state === 'waiting') await this.#sleep(limitMs, signal);
    const leftMs = endMs - clock.monotonicMs();
    if (turn.state !== 'granted' || leftMs <= 0) return undefined;
    this.#turn = undefined;
    this.#hasHadTurn = true;
    try {
      return await ask(Math.min(this.#turns.pollMs, leftMs));
    } finally {
      this.#turns.release(turn);
    }
  }

  settle(outcome: taskd.WaitOutcome | null): void {
    this.#poll = undefined;
    if (this.#resolve === undefined) this.#outcome = outcome;
    else this.#wake(outcome);
  }

  /** The wait can then be used for another request. */
  end(): void {
    this.#poll?.remove(this);
    if (this.#turn !== undefined) this.#turns.release(this.#turn);
    this.#poll = this.#turn = this.#outcome = undefined;
    this.#wake(undefined);
  }

  #sleep(limitMs: number, signal: AbortSignal | undefined): Promise<taskd.WaitOutcome | null | undefined> {
    if (signal?.aborted) return Promise.reject(signal.reason);
    return new Promise((resolve, reject) => {
      this.#resolve = resolve;
      if (limitMs < Number.POSITIVE_INFINITY)
        this.#timer = this.#waits.clock.timer(limitMs, () => this.#wake(undefined));
      if (signal === undefined) return;
      this.#forgetSignal = onAbort(signal, () => {
        reject(signal.reason);
        this.#wake(undefined);
      });
    });
  }

  #wake(outcome: taskd.WaitOutcome | null | undefined): void {
    this.#timer?.cancel();
    this.#forgetSignal?.();
    this.#resolve?.(outcome);
    this.#resolve = this.#timer = this.#forgetSignal = undefined;
  }
}
