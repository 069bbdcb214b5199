import type { EventLoop, EventOwner } from './event-loop.js';

/** Thrown by the simulated `exit` to keep the calling code from continuing. It doesn't fail the simulation. */
export class SimExit extends Error {
  override readonly name = 'SimExit';

  constructor(code: number) {
    super(`exit ${code}`);
  }
}

/** Holds resources, such as files or sockets, for a `SimIncarnation`. Releases them when the incarnation dies. */
export interface ResourceHolder {
  /** Number of resources held now. */
  readonly held: number;
  /** Called when the incarnation dies. If `powerLoss` is true, the host is down too and can't notify its peers. */
  ownerDied(powerLoss: boolean): void;
}

/** If a deferred callback defers another callback, the second one runs after this delay. */
const turnMs = 0.005;

/**
 * One lifetime of a simulated process, from its start until it exits or is killed. After that, `isAlive` is false, its
 * callbacks are not called any more, and its pending operations never settle.
 */
export class SimIncarnation implements EventOwner {
  /** 1 for the first incarnation of a process. */
  readonly number: number;
  readonly processName: string;
  isAlive = true;
  pausedUntilMs = 0;
  readonly holdings: Set<ResourceHolder> = new Set();
  readonly #loop: EventLoop;
  #deferred: (() => void)[] = [];
  #atTurnEnd: (() => void)[] = [];
  #operationsLeft = Number.POSITIVE_INFINITY;
  #onLastOperation: (() => void) | undefined;

  constructor(loop: EventLoop, processName: string, number: number) {
    this.#loop = loop;
    this.processName = processName;
    this.number = number;
  }

  defer(callback: () => void): void {
    if (this.isAlive) this.#deferred.push(callback);
  }

  get hasDeferred(): boolean {
    return this.#deferred.length > 0;
  }

  /** Calls `callback` in this event-loop turn, after promise continuations and before callbacks passed to `defer`. */
  atTurnEnd(callback: () => void): void {
    this.#atTurnEnd.push(callback);
  }

  endTurn(): void {
    if (this.#atTurnEnd.length === 0) return;
    const callbacks = this.#atTurnEnd;
    this.#atTurnEnd = [];
    for (const callback of callbacks) callback();
  }

  /** Runs the deferred callbacks. Callbacks that are deferred meanwhile run in a later turn. */
  flush(): void {
    const callbacks = this.#deferred;
    this.#deferred = [];
    for (const callback of callbacks) {
      if (!this.isAlive) return;
      callback();
    }
  }

  /** Call this after `flush` and its promise continuations. Starts another turn if either has deferred a callback. */
  planNextTurn(): void {
    if (this.hasDeferred && this.isAlive) this.#loop.at(turnMs, this, () => {});
  }

  /** Lets `count` more file or socket operations pass. Calls `then` just before the operation that follows them. */
  afterOperations(count: number, then: () => void): void {
    this.#operationsLeft = count;
    this.#onLastOperation = then;
  }

  /**
   * Call this before each file or socket operation. If it returns false, the process is dead, and the caller must skip
   * the operation.
   */
  mayOperate(): boolean {
    if (this.isAlive && this.#operationsLeft-- <= 0) {
      this.#operationsLeft = Number.POSITIVE_INFINITY;
      this.#onLastOperation?.();
    }
    return this.isAlive;
  }
}
