/**
 * Records which runs a processor waits for, so that its worker can detect a deadlock (see worker/slot-deadlock.ts). The
 * client writes these records, because only it sees the waiting. A worker and a client know nothing else of each other.
 */

import { sharedValue } from '../base/package-copies.js';
import { hasCode } from '../base/reason-sentences.js';
import { callingHandler } from '../runtime/node/scope.js';
import type { Run } from './run.js';

/** The fields of a run that tell whether it waits for a slot of a certain worker. */
export type AwaitedRun = Pick<Run, 'id' | 'app' | 'processor' | 'waitsFor' | 'waitReason'>;

/** Asks for the current state of an awaited run. */
export type Look = () => Promise<AwaitedRun>;

export class AwaitedRuns {
  /** One for each pending call of `runs.result`. */
  readonly pending: Set<Look> = new Set<Look>();
  /** Set while the processor polls a run: its last two questions were about the same run. */
  #polled: Look | undefined;
  #askedId = '';

  get isEmpty(): boolean {
    return this.pending.size === 0 && this.#polled === undefined;
  }

  /** Call this when the processor has learned that a run hasn't ended. */
  asked(id: string, look: Look): void {
    this.#polled = id === this.#askedId ? look : undefined;
    this.#askedId = id;
  }

  /** Looks at one of the runs; at another one each time. Resolves with undefined if there is none or no answer. */
  async look(): Promise<AwaitedRun | undefined> {
    const [look = this.#polled] = this.pending;
    if (look === undefined) return undefined;
    if (this.pending.delete(look)) this.pending.add(look);
    const run = await look().catch(() => undefined);
    if (look === this.#polled && !(run && waitsForSlot(run))) this.#polled = undefined;
    return run;
  }
}

/** Copies these fields, so that the run's payloads are not sent to another thread or process. */
export function awaitedFields({ id, app, processor, waitsFor, waitReason }: AwaitedRun): AwaitedRun {
  return { id, app, processor, waitsFor, ...(waitReason && { waitReason }) };
}

function usualReason(reason: AwaitedRun['waitReason']): AwaitedRun['waitReason'] {
  return hasCode(reason, 'runDeadlock') ? (reason!['first'] as typeof reason) : reason;
}

/** True if the run waits for a limit that counts prefetched runs too. */
export function waitsForPlace({ waitReason }: AwaitedRun): boolean {
  return hasCode(waitReason, 'budgetConcurrency', 'appConcurrency', 'concurrency');
}

/** True if the run only lacks a slot at some worker. */
export function waitsForSlot({ waitReason }: AwaitedRun): boolean {
  return hasCode(usualReason(waitReason), 'slot', 'batch', 'freeSlot', 'otherSlot', 'noWorker');
}

/** True if the run can't start until the run with the id `runId` has ended. */
export function waitsBehind({ waitReason }: AwaitedRun, runId: string): boolean {
  const reason = usualReason(waitReason);
  if (!hasCode(reason, 'orderTurn', 'debounceTurn', 'jobTurn', 'descendantEnd')) return false;
  return `${reason!['shard']}:${reason!['run']}` === runId;
}

/** The runs that each handler waits for. A handler that has never waited has no entry. */
export const awaitedBy: WeakMap<object, AwaitedRuns> = sharedValue('awaitedBy', new WeakMap<object, AwaitedRuns>());

const soleHandler = sharedValue<{ current?: () => AwaitedRuns | undefined }>('soleHandler', {});

/** For a thread or process that executes one run at a time: attributes all waits to what `current` returns. */
export function attributeWaits(current: () => AwaitedRuns | undefined): void {
  soleHandler.current = current;
}

/** Returns the record of the calling handler, if there is one. */
export function callersAwaitedRuns(): AwaitedRuns | undefined {
  if (soleHandler.current !== undefined) return soleHandler.current();
  const handler = callingHandler();
  if (handler === undefined) return undefined;
  if (!awaitedBy.has(handler)) awaitedBy.set(handler, new AwaitedRuns());
  return awaitedBy.get(handler);
}
