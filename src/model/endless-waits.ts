/**
 * Records the *endless waits* of processors: those that only the end of another run can end. The client writes them, and
 * worker/wait-reports.ts sends them to the schedulers' search for deadlocks.
 */
import { sharedValue } from '../base/package-copies.js';

export interface EndlessWait {
  readonly run: string;
  /** Identifies the cluster of that run. 0 if it is unknown. */
  readonly jobsTopicId: number;
  /** The steps whose functions wait. */
  readonly steps: readonly string[];
}

/** An attempt. Those of a batch have one call of their processor, and so the same waits. */
export interface WaitingHandler {
  readonly batch?: object | undefined;
}

const byCall = sharedValue('endlessWaits', new WeakMap<object, Set<EndlessWait>>());

export function endlessWaitsOf(handler: WaitingHandler): ReadonlySet<EndlessWait> | undefined {
  return byCall.get(handler.batch ?? handler);
}

/** Returns a function that removes the wait. */
export function addEndlessWait(handler: WaitingHandler, wait: EndlessWait): () => void {
  const call = handler.batch ?? handler;
  const waits = byCall.get(call) ?? new Set();
  byCall.set(call, waits.add(wait));
  return () => void waits.delete(wait);
}

/** For a processor in another thread or process. */
export function setEndlessWaits(handler: WaitingHandler, waits: readonly EndlessWait[]): void {
  byCall.set(handler.batch ?? handler, new Set(waits));
}
