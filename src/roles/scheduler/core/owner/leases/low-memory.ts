/**
 * Holds accepted runs back while memory is low, because a run can take far more memory once it has started. The outcome
 * of a step is always stored, and no attempt is counted. Each processor is judged by itself, at the level of its app.
 *
 * - While no app can be created, a run that calls a new app is held, whatever the level.
 * - From LOW on, a processor whose started runs take much memory starts no more.
 * - From CRITICAL on, a run can't *fan out*, which is to have many waits and calls open.
 * - At FULL, a run gets a few steps in which to finish, and is held at its next wait.
 *
 * The worker suspends a held run, and the owner then keeps it out of its ready queue. If all runs were held, none would
 * end and free memory. So one run of each processor is its *leader*, which is treated as at the level below until it
 * ends. A run deeper in a chain of calls leads too, because the leader may be waiting for it.
 */

import { atOnce, eachOf, type Sliced } from '../../../../../base/sliced.js';
import { type LowMemoryState, levelFor, MemoryLevel } from '../../../../../model/state-growth.js';
import { beginsWait } from '../../../../../model/step-kinds.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { App, ReadyQueue } from '../../tables/apps/ready-queue.js';
import { Place } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Decisions } from '../decisions/decisions.js';

const { ENOUGH, CRITICAL, FULL } = MemoryLevel;

/** A processor starts no more runs once its started ones take this much: about 1,000 unpacked journals, and 16 at FULL. */
const startedBytesMax = 850_000;
const fullStartedBytesMax = 16_000;
/** From CRITICAL on, an app with this many throttles starts no runs. */
const throttlesMax = 1_000;
/** A run with more open waits fans out. */
const fewWaits = 4;
/** At FULL, an execution is held after this many steps. */
const fewSteps = 16;
/** At FULL, once this many runs of a processor have failed to finish, the others don't try. Each try stores something. */
const heldMax = 256;
/** Counting visits every run, so the pause between two counts grows with their number. */
const pauseMsMin = 100;
const journalsPerPauseMs = 500;
const runsPerPauseMs = 5_000;
/** One review passes this many breaks of a count, which is about 30,000 runs. */
const reviewBreaks = 256;

interface Processor {
  startedBytes: number;
  /** For each held run, by its id: the level from which it is held. */
  readonly held: Map<number, MemoryLevel>;
  /** The ids of the leaders, the deepest last. */
  leaders: number[];
}

type State = Tables<'runs' | 'queues' | 'journals' | 'outputs' | 'relations'>;

export class LowMemory {
  readonly #state: State;
  readonly #decisions: Decisions;
  readonly #processors = new Map<App, Map<string, Processor>>();
  /** The rows of the leased runs whose latest waits were refused. */
  readonly #refused = new Set<number>();
  /** The ids of the runs that wait until apps can be created. */
  readonly #awaitingApp = new Set<number>();
  #memory: LowMemoryState | undefined;
  #countMs = Number.NEGATIVE_INFINITY;
  #counting: Sliced | undefined;

  constructor(state: State, decisions: Decisions) {
    this.#decisions = decisions;
    this.#state = state;
  }

  get isEmpty(): boolean {
    return this.#memory === undefined && this.#processors.size === 0 && this.#awaitingApp.size === 0;
  }

  /** True if `review` must be called again at once. No run starts meanwhile, as if the count took a single turn. */
  get isCounting(): boolean {
    return this.#counting !== undefined;
  }

  /** True if the queue's runs must not start. */
  covers(queue: ReadyQueue): boolean {
    const level = levelFor(this.#memory, queue.app.id);
    const bytesMax = level === FULL ? fullStartedBytesMax : startedBytesMax;
    if (level === ENOUGH || queue.route?.steps !== undefined) return false;
    if (this.isCounting) return true;
    // Each throttled key is a started run's too. Its processor isn't known, but the throttle ends by itself.
    if (level >= CRITICAL && (queue.app.throttles?.size ?? 0) >= throttlesMax) return true;
    return (this.#find(queue)?.startedBytes ?? 0) >= bytesMax;
  }

  /** True if the run must not begin another step. */
  holds(row: number): boolean {
    if (this.isEmpty) return false;
    const run = this.#state.runs.id.get(row);
    return this.#awaitingApp.has(run) || this.#find(this.#state.queues.of(row))?.held.has(run) === true;
  }

  /** Holds a leased run whose call would create an app, until `releaseForApps`. */
  holdForApp(row: number): void {
    const { runs } = this.#state;
    this.#refused.add(row);
    if (!runs.compensates(row)) this.#awaitingApp.add(runs.id.get(row));
  }

  /** Releases all runs that wait for an app if apps can be created, and otherwise those that are cancelled or over. */
  releaseForApps(canCreate: boolean): void {
    for (const run of this.#awaitingApp) {
      const row = this.#liveRow(run);
      if (!canCreate && row !== 0 && !this.#state.runs.compensates(row)) continue;
      this.#awaitingApp.delete(run);
      this.#requeue(row);
    }
  }

  /** True if the run's worker may still be trying to store waits. */
  hasRefused(row: number): boolean {
    return this.#refused.has(row);
  }

  leaseEnds(row: number): void {
    if (this.#refused.size > 0) this.#refused.delete(row);
  }

  /** Returns how many of a lease's steps may be stored, from the first on. */
  admitSteps(row: number, { sequence, steps }: taskd.LeaseSteps, memory: LowMemoryState | undefined): number {
    if (memory === undefined && this.#refused.size === 0) return steps.length;
    this.#memory = memory;
    const journal = this.#state.journals.of(row);
    const repeated = Math.max(0, (journal?.stored?.length ?? 0) + 1 - sequence);
    const waits = steps.slice(repeated).filter(beginsWait).length;
    if (waits === 0 && (this.holds(row) || sequence + steps.length <= fewSteps)) return steps.length;
    const fansOut = waits > 0 && waits + (journal?.waits?.size ?? 0) > fewWaits;
    this.#refused.delete(row);
    if (this.#judge(row, fansOut ? CRITICAL : FULL) || !fansOut) return steps.length;
    // Each lease stores its first step, because replay counts a run as lost if it often suspends without an entry.
    const count = steps.findIndex((step, i) => i >= repeated && sequence + i > 1 && beginsWait(step));
    if (count < 0) return steps.length;
    this.#refused.add(row);
    return count;
  }

  /** If the ready run is held, it leaves its queue. */
  mayLease(row: number): boolean {
    if (this.isEmpty || !this.#mustStay(row)) return true;
    const { runs, queues } = this.#state;
    queues.of(row).take(runs, row);
    return false;
  }

  #mustStay(row: number): boolean {
    const { runs, queues, journals } = this.#state;
    if (this.#awaitingApp.has(runs.id.get(row))) return true;
    const held = this.#find(queues.of(row))?.held;
    if (held === undefined || !journals.hasEntries(row)) return false;
    const from = held.get(runs.id.get(row)) ?? (held.size >= heldMax ? FULL : undefined);
    return from !== undefined && !this.#judge(row, from);
  }

  #requeue(row: number): void {
    const { runs, queues } = this.#state;
    if (row === 0 || !runs.hasPlace(row, Place.TAKEN) || this.#decisions.isPending(row)) return;
    queues.of(row).putBack(runs, row);
  }

  /** Returns all held runs to their queues. */
  giveBack(): void {
    this.releaseForApps(true);
    this.review(undefined, 0);
  }

  /** Call this before granting leases. */
  review(memory: LowMemoryState | undefined, monoMs: number): void {
    this.#memory = memory;
    if (memory === undefined) {
      this.#counting = undefined;
      if (this.isEmpty) return;
      atOnce(this.#releasing());
      this.#processors.clear();
      this.#countMs = monoMs;
      return;
    }
    if (monoMs < this.#countMs) return;
    const counting = (this.#counting ??= this.#count());
    for (let breaks = 0; !counting.next().done;) if (++breaks === reviewBreaks) return;
    const { runs, journals } = this.#state;
    this.#counting = undefined;
    this.#countMs = monoMs + Math.max(pauseMsMin, journals.size / journalsPerPauseMs, runs.size / runsPerPauseMs);
  }

  *#releasing(): Sliced {
    for (const ofApp of this.#processors.values()) {
      for (const processor of ofApp.values()) {
        processor.startedBytes = 0;
        processor.leaders = processor.leaders.filter((run) => this.#liveRow(run) !== 0);
        yield* eachOf(processor.held, ([run, from]) => {
          const row = this.#liveRow(run);
          if (row !== 0 && !this.#judge(row, from)) return;
          processor.held.delete(run);
          this.#requeue(row);
        });
      }
    }
  }

  /** Sums up the memory that runs have taken by being executed. */
  *#count(): Sliced {
    const { runs, relations, journals, outputs } = this.#state;
    const called = new Set<Processor>();
    yield* this.#releasing();
    yield* runs.eachRow((row) => {
      // Only a person removes dead letters, so they hold runs back as late as possible.
      if (!runs.isLive(row) && !(this.#memory?.level === FULL && runs.isDeadLetter(row))) return;
      if (runs.isLive(row) && relations.callers.has(row)) called.add(this.#of(row));
      const hasEntries = journals.hasEntries(row);
      // Holding starts back would hold this run too.
      if (!hasEntries && runs.state.get(row) === taskd.RunState.READY) return;
      const bytes = (hasEntries ? journals.memoryBytesOf(row) : 0) + outputs.memoryBytesOf(row);
      if (bytes > 0) this.#of(row).startedBytes += bytes;
    });
    // Callers can't end without their children, which may have the callers' own processor.
    if (this.#memory?.level !== FULL) for (const processor of called) processor.startedBytes = 0;
  }

  /** Returns true if the run may do what is stopped at the level `from`. Otherwise the run is held. */
  #judge(row: number, from: MemoryLevel): boolean {
    const { runs, queues, relations } = this.#state;
    const level = levelFor(this.#memory, queues.of(row).app.id);
    const { held, leaders } = this.#of(row);
    const run = runs.id.get(row);
    const depthOf = (id: number): number => relations.callers.get(runs.find(id))?.depth ?? 0;
    const isFree = level < from || runs.compensates(row);
    if (level > from && leaders.includes(run)) leaders.splice(leaders.indexOf(run), 1);
    const mayLead = leaders.length === 0 || depthOf(run) > depthOf(leaders.at(-1)!);
    if (!isFree && level === from && mayLead) leaders.push(run);
    if (isFree || leaders.includes(run)) held.delete(run);
    else held.set(run, from);
    return !held.has(run);
  }

  #liveRow(run: number): number {
    const row = this.#state.runs.find(run);
    return row !== 0 && this.#state.runs.isLive(row) ? row : 0;
  }

  #find({ app, processor }: ReadyQueue): Processor | undefined {
    return this.#processors.get(app)?.get(processor);
  }

  #of(row: number): Processor {
    const queue = this.#state.queues.of(row);
    const known = this.#find(queue);
    if (known !== undefined) return known;
    const processor: Processor = { startedBytes: 0, held: new Map(), leaders: [] };
    this.#processors.set(queue.app, (this.#processors.get(queue.app) ?? new Map()).set(queue.processor, processor));
    return processor;
  }
}
