/** What processors, clients and watchers observe. The checkers know nothing else. All notes can be stored as JSON. */

import { parseRunId } from '../../../src/model/run-id.js';
import { leaseSureMs } from '../no-double-start.js';
import type { Task, Word } from './tasks.js';

export interface Output {
  /** Absent in a discard. */
  readonly value?: Word | undefined;
  readonly cursor: string;
  readonly step?: string | undefined;
  readonly passage: number;
}

interface OfLease {
  readonly run: string;
  readonly lease: number;
}

interface Facts {
  /** A processor was called. */
  called: OfLease & { readonly task: Task; readonly attempt: number };
  /** The call begins or ends a piece of work. Between two steps, it does none. */
  works: OfLease;
  rests: OfLease;
  /** A step that has emitted is on disk. */
  'step stored': OfLease;
  throttles: OfLease;
  /** After `throttles`, a scheduler has answered that the run waits for a throttle. */
  'throttle stored': OfLease;
  batch: { readonly runs: readonly string[]; readonly throws: boolean };
  submitted: { readonly task: Task; readonly run: string; readonly askedMs: number; readonly isSkipped: boolean };
  ended: {
    readonly run: string;
    readonly state: string;
    readonly attempt: number;
    /** How often a worker was lost or stopped during an attempt. */
    readonly interruptions: number;
    readonly value: unknown;
    readonly error: string;
  };
  /** A watcher that often reloads has got a value. */
  output: Output & { readonly run: string };
  /** What a single watch yields after the run's end. */
  'whole output': { readonly run: string; readonly outputs: readonly Output[] };
  /** Faults begin, or the cluster has recovered from them. */
  faults: { readonly areOn: boolean };
}

export type Fact = { [T in keyof Facts]: { readonly type: T } & Facts[T] }[keyof Facts];
/** `by` names one life of a process. `atMs` is on a clock that all processes share. */
export type Note = Fact & { readonly by: string; readonly atMs: number };
export type NoteOf<T extends keyof Facts> = Extract<Note, { readonly type: T }>;
export type Call = NoteOf<'called'>;

/** The means of one process to write notes. */
export interface Witness {
  readonly name: string;
  nowMs(): number;
  note(fact: Fact): void;
}

/** A time in which a call has worked, and its lease was certainly valid. */
export interface Work {
  readonly call: Call;
  readonly fromMs: number;
  readonly toMs: number;
}

/** No call of a processor lasts longer in a calm cluster. */
const callMsMax = 3_000;
/** Append times and timers are whole milliseconds. */
export const roundingMs = 2;

export const offsetOf = (run: string): number => parseRunId(run).run;
export const shardOf = (run: string): number => parseRunId(run).shard;

export function described({ run, lease, task, by, atMs }: Call): string {
  return `run ${run} (lease ${lease}, on ${by} at ${atMs.toFixed(1)} ms, ${JSON.stringify(task)})`;
}

export function groupBy<T>(items: readonly T[], keyOf: (item: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>();
  for (const item of items) {
    const key = keyOf(item);
    if (!groups.get(key)?.push(item)) groups.set(key, [item]);
  }
  return groups;
}

/** All notes of a finished load, in the order of their times. */
export class Notes {
  readonly calls: readonly Call[];
  readonly works: readonly Work[];
  /** The task of each run that was acknowledged or called. */
  readonly tasks: ReadonlyMap<string, Task>;
  /** The submissions that have created a run. */
  readonly created: readonly NoteOf<'submitted'>[];
  readonly ends: ReadonlyMap<string, NoteOf<'ended'>>;
  readonly #byType: ReadonlyMap<string, readonly Note[]>;
  readonly #byLease: ReadonlyMap<string, Call>;

  constructor(notes: readonly Note[]) {
    const sorted = notes.toSorted((a, b) => a.atMs - b.atMs);
    this.#byType = groupBy(sorted, ({ type }) => type);
    this.calls = this.of('called');
    this.#byLease = new Map(this.calls.map((call) => [`${call.run} ${call.lease}`, call]));
    this.created = this.of('submitted').filter(({ isSkipped }) => !isSkipped);
    this.tasks = new Map([...this.created, ...this.calls].map(({ run, task }) => [run, task]));
    this.ends = new Map(this.of('ended').map((end) => [end.run, end]));
    this.works = this.#worksOf(sorted);
  }

  of<T extends keyof Facts>(type: T): readonly NoteOf<T>[] {
    return (this.#byType.get(type) ?? []) as readonly NoteOf<T>[];
  }

  callOf({ run, lease }: OfLease): Call {
    return this.#byLease.get(`${run} ${lease}`)!;
  }

  /** True if no fault had an effect between these times. */
  isCalm(fromMs: number, toMs: number): boolean {
    const changes = this.of('faults').filter(({ atMs }) => atMs <= toMs);
    return changes.every(({ areOn }, i) => !areOn || (changes[i + 1]?.atMs ?? toMs) < fromMs);
  }

  /**
   * True if a fault may have ended a call of the run. A stored step resets the count of lost workers, and a failing disk
   * fails the attempts that store steps or output.
   */
  isDisturbed(run: string): boolean {
    const { wait, processor, stepUses } = this.tasks.get(run)!;
    const isHit = (call: Call): boolean => call.run === run && !this.isCalm(call.atMs, call.atMs + callMsMax);
    const stores = wait !== undefined || stepUses !== undefined || processor === 'talk';
    return this.ends.get(run)!.interruptions > 0 || (stores && this.calls.some(isHit));
  }

  /**
   * A time before the call's lease was stored. Run ids and lease tokens are offsets in one log, so the lease is younger
   * than each submission with a lower id.
   */
  leasedAfterMs({ run, lease }: Call): number {
    const shard = `${shardOf(run)}:`;
    const earlier = this.created.filter((other) => other.run.startsWith(shard) && offsetOf(other.run) < lease);
    return Math.max(...earlier.map(({ askedMs }) => askedMs));
  }

  /** A work whose process was killed has no known length. */
  #worksOf(notes: readonly Note[]): Work[] {
    const works: { call: Call; fromMs: number; toMs: number }[] = [];
    const latest = new Map<Call, { toMs: number }>();
    for (const note of notes) {
      if (note.type !== 'works' && note.type !== 'rests') continue;
      const call = this.callOf(note);
      const toMs = Math.min(note.atMs, call.atMs + leaseSureMs);
      if (note.type === 'rests') latest.get(call)!.toMs = toMs;
      else latest.set(call, works[works.push({ call, fromMs: note.atMs, toMs }) - 1]!);
    }
    return works.filter(({ fromMs, toMs }) => fromMs <= toMs);
  }
}

/** Yields for each work the works that are under way when it begins, with itself as the last. */
export function* concurrent<W extends Omit<Work, 'call'>>(works: readonly W[]): Generator<readonly W[]> {
  let open: W[] = [];
  for (const work of works) {
    open = [...open.filter(({ toMs }) => toMs > work.fromMs), work];
    yield open;
  }
}
