/**
 * Saves the state of a shard as a *checkpoint*, and loads it. The format is `SavedState` in proto/checkpoint.proto.
 *
 * Loading a checkpoint and replaying the records after it must give the same state as replaying the whole log. So
 * **everything that replay changes must be in a `Section`**. The owner's in-memory state, such as sessions and pending
 * decisions, is not saved. The arguments and results of runs aren't saved either: the state refers to their log records
 * by offset (see `needed`).
 */

import { ByteQueue } from '../../../../base/byte-queue.js';
import { NumberList } from '../../../../base/number-list.js';
import { atOnce, type Sliced } from '../../../../base/sliced.js';
import { FieldReader } from '../../../../net/wire/fields.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { Writer } from '../../../../net/wire/protobuf.js';
import type { CopyRoom } from '../containers/freeze.js';
import { type Forgettable, forgettable } from '../derived/needed-records.js';
import { type Loading, RawEntry, type Section } from '../formats/section.js';
import type { RunWaiting } from '../replay/waiting/run-waiting.js';
import type { LogSpace } from '../tables/log/log-space.js';
import type { FrozenSection } from '../tables/runs/frozen-section.js';
import type { ShardState } from '../tables/shard-state.js';
import { type Encodable, FrozenState, type Reading } from './frozen-state.js';
import { appSection, idempotencyKeySection } from './saved-apps.js';
import { jobSection } from './saved-jobs.js';
import { journalSection } from './saved-journals.js';
import { orderSection } from './saved-order.js';
import { groupSection, inputSection, originalSection, runKeySection } from './saved-relations.js';
import { policySection, problemSection, runSection, tableSection } from './saved-runs.js';

/** The state is encoded in parts, to limit memory use. This is the default of `Section.partEntriesMax`. */
const partEntriesMax = 256;
/** Most parts that span two pieces fit into this. */
const scratchBytes = 256 * 1024;
/** An entry of these sections is the whole value of their field. The other fields are lists of entries. */
const wholeFields = [
  'shard',
  'runs',
  'debounceUpdates',
  'duplicateStates',
  'signalledRuns',
  'repeatedSignals',
  'calls',
  'order',
] as const;
const isWhole = (field: Field): boolean => (wholeFields as readonly Field[]).includes(field);

/** The entries of these sections stay encoded: see `PackedState`. */
const packedFields = ['journals', 'outputs'] as const;
const isPacked = (field: Field): boolean => (packedFields as readonly Field[]).includes(field);

/** These sections are large, and get their entries undecoded. The numbers are those of their fields. */
const rawFields = { idempotencyKeys: 7, runKeys: 19, journals: 20, outputs: 70 } as const;
const rawFieldsByTag = new Map(Object.entries(rawFields).map(([field, number]) => [8 * number + 2, field as Field]));

type Part = Required<
  Omit<taskd.SavedState.$Properties, '$unknowns' | (typeof packedFields)[number]> &
    Omit<taskd.PackedState.$Properties, '$unknowns'>
>;
type Field = keyof Part;
type Entry<F extends Field, Value = NonNullable<Part[F]>> = F extends (typeof wholeFields)[number]
  ? Value
  : Value[keyof Value & number];

type AnySection<Of> = Section<Of> | FrozenSection<Of>;
type Sections = {
  [F in Field]: F extends keyof typeof rawFields ? FrozenSection<Entry<F>, RawEntry> : AnySection<Entry<F>>;
};

/** The section of each field of `SavedState`. They are saved and restored in this order. */
function sectionsOf(state: ShardState, waiting: RunWaiting): Sections {
  return {
    shard: state,
    queues: tableSection(state.queues.table, 'queue'),
    specs: tableSection(state.specs, 'spec'),
    policies: policySection(state.runs.policies),
    workers: tableSection(state.workers, 'worker'),
    apps: appSection(state),
    tasks: state.tasks,
    accounts: state.accounts,
    idempotencyKeys: idempotencyKeySection(state),
    gates: state.gates.table,
    throttles: state.throttles,
    jobs: jobSection(state),
    jobSets: state.jobSets,
    jobBatches: state.jobBatches,
    stats: state.stats,
    runs: runSection(state),
    labels: state.runs.terms.section(),
    journals: journalSection(state),
    payments: state.payments,
    debounces: state.debounces,
    debounceUpdates: state.debounces.updates,
    recencies: state.recencies,
    rivalWaits: state.scheduledRivals,
    calls: state.calls,
    windDowns: state.windDowns,
    deadlines: state.deadlines,
    finishDeadlines: state.finishDeadlines,
    places: state.lines.places,
    stopFacts: state.stopFacts,
    keptFingerprints: state.keptFingerprints,
    notes: state.notes,
    groups: groupSection(state),
    inputs: inputSection(state),
    originals: originalSection(state),
    duplicateStates: state.duplicateStates,
    runKeys: runKeySection(state),
    attempts: state.pastAttempts,
    outputs: state.outputs,
    progress: state.progress,
    flowFacts: state.journals.facts,
    receipts: state.receipts,
    signalledRuns: state.signalledRuns,
    repeatedSignals: state.repeatedSignals,
    traces: state.traces,
    problems: problemSection(state),
    requestIds: state.requests,
    audit: state.audit,
    verdicts: state.verdicts,
    erasures: state.erasures,
    // Keep this one last. It queues the due runs, and where a run waits depends on the other sections.
    order: orderSection(state, waiting),
  };
}

export class Checkpoints {
  readonly space: LogSpace;
  readonly #state: ShardState;
  readonly #sections: ReadonlyMap<Field, AnySection<unknown>>;

  constructor(state: ShardState, waiting: RunWaiting) {
    this.#state = state;
    this.#sections = new Map(Object.entries(sectionsOf(state, waiting)) as [Field, AnySection<unknown>][]);
    this.space = state.space;
  }

  /** The offset after the last record that the state includes. */
  get asOf(): number {
    return this.#state.nextOffset;
  }

  /** Estimated cost of loading this state, as an equivalent number of replayed records. See `Checkpoint.weight`. */
  get weight(): number {
    let weight = 0;
    for (const section of this.#sections.values()) weight += section.weight?.() ?? 0;
    return weight;
  }

  /** Freezes the state, in order to read it. See frozen-state.ts. */
  freeze(reading: Reading, room?: CopyRoom): FrozenState {
    // A new writer for each part would leave up to four times the checkpoint's size as garbage.
    const writer = taskd.SavedStates.encode({});
    const sections = Array.from(
      this.#sections,
      ([field, section]): Encodable => ({
        section,
        encode: (entries, add) => encoding(field, section, writer, entries, add),
      }),
    );
    return new FrozenState(this.#state.runs, sections, reading, room);
  }

  /**
   * Loads the parts of a checkpoint, cut at any places, into an empty state. Takes the bytes out of `pieces`, so that their
   * memory becomes free as the state grows. The state is unusable until the end, and if this throws. `onPart` gets the
   * share that has been loaded.
   */
  *loading(pieces: ByteQueue, monoMs: number, onPart?: (share: number) => void): Sliced {
    const loading: Loading = { monoMs, indexes: { queue: [0], spec: [0], policy: [0], worker: [0], job: [0] } };
    const { bytes } = pieces;
    const scratch = new Uint8Array(Math.min(bytes, scratchBytes));
    let last: AnySection<unknown> | undefined;
    while (pieces.bytes > 0) {
      const [field, entries] = this.#decode(takePart(pieces, scratch)) ?? [];
      const section = field && this.#sections.get(field);
      if (section !== last && last?.restored) yield* last.restored();
      last = section;
      for (const entry of entries ?? []) section!.restore(entry, loading);
      onPart?.(1 - pieces.bytes / bytes);
      yield;
    }
    if (last?.restored) yield* last.restored();
    for (const section of this.#sections.values()) if (section.loaded) yield* section.loaded(loading);
  }

  /** The parts of a checkpoint, for a program that serves nobody meanwhile. */
  save(): Uint8Array[] {
    const parts: Uint8Array[] = [];
    this.#readAtOnce({ add: (part) => parts.push(part) });
    return parts;
  }

  /** `loading` at once. */
  load(bytes: Uint8Array | readonly Uint8Array[], monoMs: number): void {
    atOnce(this.loading(new ByteQueue([bytes].flat()), monoMs));
  }

  /** Undefined if the part is empty, or its field is unknown. */
  #decode(part: Uint8Array): [Field, entries: Iterable<unknown>] | undefined {
    const reader = new FieldReader();
    reader.begin(part, 0, part.length);
    const rawField = reader.hasMore ? rawFieldsByTag.get(reader.number()) : undefined;
    if (rawField !== undefined) return [rawField, rawEntriesIn(part)];
    // A copy, because these sections may keep their entries.
    const decoded: Partial<Record<Field, unknown>> = taskd.SavedState.decode(Buffer.from(part));
    for (const field of this.#sections.keys()) {
      const value = decoded[field];
      if (value == null || (Array.isArray(value) && value.length === 0)) continue;
      return [field, isWhole(field) ? [value] : (value as unknown[])];
    }
    return undefined;
  }

  /** The offsets of the log records that this state refers to, plus those in `more`. Sorted, without duplicates. */
  needed(more: readonly number[]): Float64Array {
    const needed = new NumberList();
    for (const offset of more) needed.push(offset);
    this.#readAtOnce({ needed });
    return atOnce(needed.takeSortedSet());
  }

  #readAtOnce(reading: Reading): void {
    const frozen = this.freeze(reading);
    try {
      atOnce(frozen.whileStill());
    } finally {
      frozen.end();
    }
  }

  /** Describes the runs that a RunsForgotten could evict, among those that ended before the offset `endedBefore`. */
  forgettable(endedBefore: number): Sliced<Forgettable> {
    return forgettable(this.#state, endedBefore);
  }

  /**
   * Finds the run results that this state's jobs and runs use as inputs, and returns the offsets of those that are in
   * the log of `shard`. `shard` can be this state's own shard or another one. `isErased` gets the id of the app that
   * uses the input.
   */
  inputsFrom(shard: number, isErased?: (input: taskd.Input, appId: number) => boolean): number[] {
    const offsets: number[] = [];
    for (const section of this.#sections.values()) {
      for (const { appId, inputs } of section.inputs?.() ?? []) {
        for (const input of inputs) if (input.shard === shard && !isErased?.(input, appId)) offsets.push(input.cause);
      }
    }
    return offsets;
  }
}

/** Gives the entries of a section to `add`, in parts. */
function* encoding(
  field: Field,
  section: AnySection<unknown>,
  writer: Writer,
  saved: Iterable<unknown>,
  add: (part: Uint8Array) => void,
): Sliced {
  const sizeMax = isWhole(field) ? 1 : (section.partEntriesMax ?? partEntriesMax);
  let entries: unknown[] = [];
  let size = 0;
  const endPart = (): void => {
    const part = { [field]: isWhole(field) ? entries[0] : entries };
    if (isPacked(field)) taskd.PackedStates.encode({ parts: [part] }, writer.reset());
    else taskd.SavedStates.encode({ parts: [part] }, writer.reset());
    add(writer.finish());
    [entries, size] = [[], 0];
  };
  for (const entry of saved) {
    if (entry !== undefined) {
      entries.push(entry);
      size += section.sizeOf?.(entry) ?? 1;
      if (size < sizeMax) continue;
      endPart();
    }
    yield;
  }
  if (size > 0) endPart();
}

function* rawEntriesIn(part: Uint8Array): Generator<RawEntry> {
  const [reader, entry] = [new FieldReader(), new RawEntry(part)];
  for (reader.begin(entry.part, 0, part.length); reader.hasMore;) {
    reader.number();
    reader.range(entry);
    if (entry.end > part.length) throw new RangeError('a part of the checkpoint is cut off');
    yield entry;
  }
}

/** Takes the next value of the field `SavedStates.parts`. */
function takePart(pieces: ByteQueue, scratch: Uint8Array): Uint8Array {
  const take = (count: number): Uint8Array => {
    if (!(count <= pieces.bytes)) throw new RangeError('the checkpoint is cut off');
    return pieces.take(count, scratch);
  };
  take(1);
  let length = 0;
  for (let factor = 1, byte = 128; byte >= 128; factor *= 128) length += ((byte = take(1)[0]!) & 127) * factor;
  return take(length);
}
