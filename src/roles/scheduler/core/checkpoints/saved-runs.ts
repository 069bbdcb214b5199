/** Runs in checkpoints: their columns, and the values that they share. */

import type { ByteInterner } from '../../../../base/byte-interner.js';
import { sameBytes } from '../../../../base/bytes.js';
import { ErrorCode } from '../../../../base/errors.js';
import { eachOf, type Sliced } from '../../../../base/sliced.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import type { OptionalColumn } from '../containers/columns.js';
import { frozenRecords } from '../derived/needed-records.js';
import { packNumbers, unpackNumbers, unpackNumbersInto } from '../formats/packed-numbers.js';
import type { IndexColumn, Loading, Section } from '../formats/section.js';
import type { FrozenSection } from '../tables/runs/frozen-section.js';
import type { PolicyTable } from '../tables/runs/policy-table.js';
import { Flag, type FrozenRuns, type RunTable, Trait } from '../tables/runs/run-table.js';
import type { Tables } from '../tables/shard-state.js';
import { linkJob } from './saved-jobs.js';

/** Maximum number of runs in one part of a checkpoint. */
const partRunsMax = 8_192;

/** These columns of the run table are saved as they are. */
// biome-ignore format: a list of columns
const plainColumns = [
  'due', 'waitsSince', 'created', 'lease', 'started', 'cause',
  'state', 'priority', 'attempts', 'lost', 'abandoned', 'flags', 'traits',
] as const;
/** These columns contain indexes into other tables. `restoreRuns` translates them: see `Loading.indexes`. */
const indexColumns = ['queue', 'spec', 'policy', 'worker', 'job'] as const;
/** Like `plainColumns`, but older checkpoints lack them. */
const laterColumns = ['stops', 'ownDelays', 'erased'] as const;
/** The columns of `SavedState.runs`. Their order is part of the format: add new ones at the end. */
const savedColumns = [
  'id',
  ...plainColumns,
  ...indexColumns,
  'argumentsAt',
  'endedMs',
  'fireMs',
  ...laterColumns,
] as const;

type Column = (typeof savedColumns)[number];

/** The section of a table of values that many runs share. A value is stored once, and `column` has its index. */
export function tableSection<T>(table: ByteInterner<T>, column: IndexColumn): Section<taskd.SavedKey.$Properties> {
  return {
    saved: () => table.keys(),
    restore({ index, bytes, extra }: taskd.SavedKey, { indexes }) {
      indexes[column][index] = table.intern(bytes, 0, bytes.length, extra);
    },
    loaded: ({ indexes }) => releaseAll(table, indexes[column]),
  };
}

/** Like `tableSection`. Each run may have a policy of its own. */
export function policySection(table: PolicyTable): FrozenSection<taskd.SavedKey.$Properties> {
  return {
    frozen(freeze) {
      const keys = table.frozenKeys(freeze);
      return { saved: () => keys };
    },
    restore({ index, bytes, extra }: taskd.SavedKey, { indexes }) {
      indexes.policy[index] = table.append(bytes, extra);
    },
    restored: () => table.index(),
    loaded: ({ indexes }) => releaseAll(table, indexes.policy),
  };
}

function releaseAll(table: Pick<PolicyTable, 'release'>, indexes: readonly number[]): Sliced {
  return eachOf(indexes, (index) => index && table.release(index));
}

export function runSection(state: LinkedTables & Tables<'debounces'>): FrozenSection<Uint8Array[]> {
  const { runs } = state;
  return {
    frozen(freeze, frozen) {
      const firesMs = state.relations.fireMs.frozen(freeze);
      return {
        ...frozenRecords(state, frozen),
        *saved(rows) {
          for (let at = 0; at < rows.length; at += partRunsMax)
            yield savedRuns(frozen, firesMs, rows.subarray(at, at + partRunsMax));
        },
      };
    },
    restore: (packed, loading) => restoreRuns(state, packed, loading),
    weight: () => runs.size + runs.policies.size,
  };
}

/** In a checkpoint, two traits that only runs without a job have share their bits with two of jobs' runs. */
function savedTraits(traits: number): number {
  const others = traits & ~(Trait.OVERLAPPED | Trait.REPLACED);
  return others | (traits & Trait.OVERLAPPED && Trait.BACKFILL) | (traits & Trait.REPLACED && Trait.DELAYED);
}

function traitsWithoutJob(saved: number): number {
  const others = saved & ~(Trait.BACKFILL | Trait.DELAYED);
  return others | (saved & Trait.BACKFILL && Trait.OVERLAPPED) | (saved & Trait.DELAYED && Trait.REPLACED);
}

function savedRuns(runs: FrozenRuns, firesMs: OptionalColumn, rows: Uint32Array): Uint8Array[] {
  const values = new Float64Array(rows.length);
  const derived: Partial<Record<Column, (row: number) => number>> = {
    argumentsAt: (row) => (runs.arguments.get(row) === 0 ? -1 : runs.argumentsAt(row)),
    traits: (row) => savedTraits(runs.traits.get(row)),
    fireMs: (row) => (runs.job.get(row) === 0 ? -1 : (firesMs.get(row) ?? -1)),
  };
  return savedColumns.map((name) => {
    const derive = derived[name];
    if (derive === undefined) runs[name as 'id'].gather(rows, values);
    else for (let i = 0; i < rows.length; i++) values[i] = derive(rows[i]!);
    return packNumbers(values);
  });
}

/** The tables that refer to a run, or that a run refers to. */
type LinkedTables = Tables<
  | 'runs'
  | 'queues'
  | 'jobs'
  | 'specs'
  | 'workers'
  | 'detached'
  | 'erasures'
  | 'compensations'
  | 'gates'
  | 'budgets'
  | 'relations'
>;

/**
 * Restores the runs that `savedRuns` packed, and rebuilds derived state such as reference counts. Due runs aren't
 * queued until `restoreOrder` is called.
 */
function restoreRuns(state: LinkedTables, packed: readonly Uint8Array[], { indexes }: Loading): void {
  const { runs, relations } = state;
  const values = unpackNumbers(packed[0]!);
  /** Overwrites `values`, because an array for each column would be garbage of twice the state's size. */
  const column = (name: Column): Float64Array =>
    unpackNumbersInto(packed[savedColumns.indexOf(name)]!, (length) => {
      if (length !== values.length) throw new RangeError(`the column ${name} has ${length} of ${values.length} runs`);
      return values;
    });
  const rows = new Uint32Array(values.length);
  for (let i = 0; i < rows.length; i++) rows[i] = runs.add(values[i]!);
  const zeros = packNumbers(values.fill(0));
  // About half of the columns have only the value that a new row has too.
  const isNeeded = (name: Exclude<Column, 'argumentsAt' | 'fireMs'>): boolean =>
    runs[name].get(rows[0]!) !== 0 || !sameBytes(packed[savedColumns.indexOf(name)] ?? zeros, zeros);
  for (const name of [...plainColumns, ...laterColumns, 'endedMs' as const].filter(isNeeded))
    runs[name].scatter(rows, column(name));
  for (const name of indexColumns.filter(isNeeded)) runs[name].scatter(rows, translate(column(name), indexes[name]));
  const offsets = column('argumentsAt');
  for (let i = 0; i < rows.length; i++) if (offsets[i] !== -1) runs.setArgumentsAt(rows[i]!, offsets[i]!);
  const firesMs = column('fireMs');
  const rowsByPolicy = new Map<number, number>();
  for (let i = 0; i < rows.length; i++) {
    const row = rows[i]!;
    if (firesMs[i]! >= 0) relations.fireMs.set(row, firesMs[i]!);
    if (runs.job.get(row) === 0) runs.traits.set(row, traitsWithoutJob(runs.traits.get(row)));
    if (runs.policy.get(row) !== 0) linkPolicy(runs, row, rowsByPolicy);
    link(state, row);
  }
}

function translate(indexes: Float64Array, map: readonly number[]): Float64Array {
  for (let i = 0; i < indexes.length; i++) indexes[i] = map[indexes[i]!]!;
  return indexes;
}

/** `rowsByPolicy` has runs whose keys are set already. */
function linkPolicy(runs: RunTable, row: number, rowsByPolicy: Map<number, number>): void {
  const policy = runs.policy.get(row);
  runs.policies.retain(policy);
  if (runs.isErased(row)) return;
  const model = rowsByPolicy.get(policy);
  if (model !== undefined) runs.terms.restoreKeyOf(row, model);
  else {
    runs.terms.setKey(row, runs.policyOf(row)!.key);
    rowsByPolicy.set(policy, row);
  }
}

function link(state: LinkedTables, row: number): void {
  const { runs, queues, specs, workers, jobs } = state;
  const worker = runs.worker.get(row);
  queues.retain(runs.queue.get(row));
  specs.retain(runs.spec.get(row));
  if (worker !== 0) workers.retain(worker);
  runs.zones.add(runs.id.get(row), runs.created.get(row));
  if (runs.job.get(row) !== 0) linkJob(state, row, jobs.at(runs.job.get(row)));
  if (!runs.hasFlag(row, Flag.UNLISTED)) queues.of(row).count(runs.state.get(row), 1);
  if (runs.compensates(row) && runs.isLive(row)) state.compensations.add(row);
  if (runs.isErased(row) && runs.isLive(row)) state.erasures.unfinished.add(runs.id.get(row));
  if (!runs.isLeased(row)) return;
  if (state.detached.has(row)) {
    state.detached.add(row);
    queues.of(row).tally.detached++;
  } else workers.at(worker).unclaimed.push(runs, row);
  state.gates.leased(row);
  state.budgets.restored(row);
}

/** The invalid runs that the owner has yet to refuse. */
export function problemSection({ bad }: Tables<'bad'>): Section<taskd.SavedText.$Properties> {
  return {
    saved: () => Array.from(bad, ([offset, { code, message }]) => ({ offset, code, text: message })),
    restore: ({ offset, code, text }: taskd.SavedText) =>
      bad.set(offset, { code: code || ErrorCode.INVALID, message: text }),
  };
}
