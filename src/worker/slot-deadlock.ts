/**
 * Detects a *slot deadlock*: each slot of the worker, or of a processor's pool, is held by a processor that waits for
 * another run, and such a run needs one of these slots. A draining worker has no free slot at all. The worker only
 * warns. It doesn't free the slots, because users rely on `slots` as a limit, and another worker or a timeout
 * may still end the wait.
 */
import { ErrorCode, TaskdError } from '../base/errors.js';
import { type AwaitedRun, awaitedBy, waitsForPlace, waitsForSlot } from '../model/awaited-runs.js';
import { taskd } from '../net/wire/generated/messages.js';
import type { Attempt } from './attempts/attempt.js';
import { LeasePhase } from './lease-core.js';
import type { Processor } from './processors/processor.js';
import { ownSlots, type Slots } from './slots.js';
import type { WorkerEmitter } from './worker-events.js';

const checkMs = 1_000;
/** Maximum number of awaited runs that one check asks the scheduler about. */
const looksMax = 8;
/** Minimum time between two warnings in the worker's log and events. */
const warningMs = 60_000;

export interface WatchedWorker {
  readonly app?: string | undefined;
  readonly processors: ReadonlyMap<string, Processor>;
}

export class SlotDeadlock {
  /** True if the latest check has found a deadlock. */
  isFound = false;
  isDraining = false;
  readonly #worker: WatchedWorker;
  readonly #slots: Slots;
  /** The slots of the worker and of its processors. */
  readonly #all: readonly Slots[];
  readonly #held: () => Attempt[];
  readonly #events: WorkerEmitter;
  readonly #warned = new WeakSet<Attempt>();
  #warnedMs = Number.NEGATIVE_INFINITY;
  #nextMs = 0;
  #turn = 0;
  #isChecking = false;

  constructor(worker: WatchedWorker, slots: Slots, held: () => Attempt[], events: WorkerEmitter) {
    this.#worker = worker;
    this.#slots = slots;
    this.#all = [slots, ...[...worker.processors.values()].flatMap((each) => ownSlots(each) ?? [])];
    this.#held = held;
    this.#events = events;
  }

  tick(nowMs: number): void {
    if (this.#isChecking || nowMs < this.#nextMs) return;
    this.#nextMs = nowMs + checkMs;
    const clogged = this.#all.filter((slots) => this.#waitersIn(slots).length > 0);
    if (clogged.length === 0) this.isFound = false;
    else void this.#check(clogged, nowMs);
  }

  /** Returns the attempts that hold `slots`, if no slot is free and all of them wait for runs. Otherwise none. */
  #waitersIn(slots: Slots): Attempt[] {
    const isClosed = this.isDraining && slots === this.#slots;
    if (!slots.isFull && !isClosed) return [];
    const waiters = this.#held().filter(
      (attempt) =>
        attempt.phase === LeasePhase.RUNNING &&
        (slots === this.#slots || slots === attempt.ownSlots) &&
        awaitedBy.get(attempt)?.isEmpty === false,
    );
    return waiters.length < slots.used ? [] : waiters;
  }

  async #check(clogged: readonly Slots[], nowMs: number): Promise<void> {
    this.#isChecking = true;
    let isFound = false;
    for (const slots of clogged) {
      const waiters = this.#waitersIn(slots);
      const length = Math.min(looksMax, waiters.length);
      const looks = Array.from({ length }, () => awaitedBy.get(waiters[this.#turn++ % waiters.length]!)!.look());
      const starved = (await Promise.all(looks)).find((run) => run !== undefined && this.#needs(run, slots));
      const still = this.#waitersIn(slots);
      if (starved === undefined || still.length === 0) continue;
      isFound = true;
      this.#warn(still, starved, slots, nowMs);
    }
    this.isFound = isFound;
    this.#isChecking = false;
  }

  /** True if this worker could start `run` if one of `slots` were free. Prefetched runs may have to end first. */
  #needs(run: AwaitedRun, slots: Slots): boolean {
    const { app, processors } = this.#worker;
    const processor = processors.get(run.processor);
    if (run.app !== app || processor === undefined) return false;
    const isBehindPrefetched = waitsForPlace(run) && this.#held().some(({ phase }) => phase === LeasePhase.QUEUED);
    if (!waitsForSlot(run) && !isBehindPrefetched) return false;
    return slots === this.#slots || slots === ownSlots(processor);
  }

  #warn(waiters: readonly Attempt[], starved: AwaitedRun, slots: Slots, nowMs: number): void {
    const whose = slots === this.#slots ? 'this worker' : `the processor "${starved.processor}"`;
    const cause = this.isDraining
      ? 'this worker is draining'
      : `each slot of ${whose} (slots: ${slots.limit}) is held by a run that waits for another run`;
    const remedy = 'replace runs.submit and runs.result in the processor with context.call, which frees its slot';
    const text = `${cause}, so the awaited run ${starved.id} can't start here: ${remedy}`;
    for (const attempt of waiters) {
      if (!this.#warned.has(attempt)) attempt.write({ source: taskd.LogSource.LOG_SOURCE_LOG, text, timeMs: 0 });
      this.#warned.add(attempt);
    }
    if (nowMs - this.#warnedMs < warningMs) return;
    this.#warnedMs = nowMs;
    const fields = { processor: waiters[0]!.processorName, run: waiters[0]!.runId };
    this.#events.trouble(new TaskdError(ErrorCode.BUSY, text), 'processors wait for runs that get no slot', fields);
  }
}
