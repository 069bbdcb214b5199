/**
 * Checker: *nothing starts while it is throttled.* A throttle lasts at least from the throw for its `ms`. Other workers
 * can't know of it at once, so each start has a grace:
 *
 * | the start is                           | it may come until                                         |
 * | -------------------------------------- | --------------------------------------------------------- |
 * | in the same shard and process          | the throw                                                 |
 * | of the run that threw                  | the throw                                                 |
 * | in the same shard, under a later lease | the throttle is stored                                    |
 * | of a prefetched run, or another shard  | `recallMs` after that, for the messages that take it back |
 * | of a prefetched run, during faults     | 6 s after that, when the session of a cut-off worker ends |
 *
 * During faults, another shard may learn of the throttle at any time. A throttle that was never stored promises nothing.
 * Without faults, a throttle is stored within `recallMs`, whatever else its run is doing.
 */
import { sessionValidMs } from '../../../src/worker/lease-core.js';
import { type Call, described, type Notes, roundingMs, shardOf } from './notes.js';
import type { Task } from './tasks.js';

function holds({ app, throttle, key, processor }: Task, other: Task): boolean {
  if (app !== other.app) return false;
  if (throttle!.name !== undefined) return other.uses?.[throttle!.name] !== undefined;
  return key === undefined ? other.processor === processor : other.key === key;
}

export function* checkThrottles(notes: Notes, recallMs: number): Generator<string> {
  for (const thrown of notes.of('throttles')) {
    const thrower = notes.callOf(thrown);
    const fromMs = thrown.atMs + 2 * recallMs;
    if (!notes.isCalm(thrower.atMs, fromMs)) continue;
    const endMs = thrown.atMs + thrower.task.throttle!.ms - roundingMs;
    const late = notes.calls.find(({ atMs, task }) => atMs > fromMs && atMs < endMs && holds(thrower.task, task));
    if (late !== undefined)
      yield `a late throttle: ${described(late)}; thrown at ${thrown.atMs.toFixed(1)} ms for ${described(thrower)}`;
  }
  for (const stored of notes.of('throttle stored')) {
    const thrower = notes.callOf(stored);
    // After a lost lease, the report counts for nothing, and the run may have waited for another throttle.
    if (notes.ends.get(thrower.run)?.interruptions !== 0) continue;
    const thrownMs = notes.of('throttles').find((note) => notes.callOf(note) === thrower)!.atMs;
    const endMs = thrownMs + thrower.task.throttle!.ms - roundingMs;
    const graceEndMs = (call: Call): number => {
      const isSameShard = shardOf(call.run) === shardOf(thrower.run);
      if ((isSameShard && call.by === thrower.by) || call.run === thrower.run) return thrownMs + roundingMs;
      if (isSameShard && notes.leasedAfterMs(call) > stored.atMs) return stored.atMs;
      if (notes.isCalm(stored.atMs, stored.atMs + recallMs)) return stored.atMs + recallMs;
      return isSameShard ? stored.atMs + sessionValidMs : endMs;
    };
    for (const call of notes.calls) {
      if (call.atMs <= thrownMs || call.atMs >= endMs) continue;
      const isHeld = call.run === thrower.run || holds(thrower.task, call.task);
      if (!isHeld || call.atMs <= graceEndMs(call)) continue;
      const times = `thrown at ${thrownMs.toFixed(1)} ms and stored by ${stored.atMs.toFixed(1)} ms`;
      yield `a start in a throttle: ${described(call)}; ${times} for ${described(thrower)}`;
    }
  }
}
