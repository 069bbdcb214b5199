/**
 * The index of a shard's runs. A *term* is something by which a search finds runs: a label, a key, or a run above them.
 * Each run has a chain of *links* to its terms, and each term has its runs in the order of a search. Texts and links are
 * outside the heap, and a run without terms takes no memory here.
 *
 * Labels are stored nowhere else. In a run's policy, a unique label would cost each run a policy of its own. So
 * checkpoints save the labels, and the other terms are added again when their sources are restored.
 */

import { LargeMap } from '../../../../../base/large-map.js';
import { NumberList } from '../../../../../base/number-list.js';
import { isBreak } from '../../../../../base/sliced.js';
import type { LabelList } from '../../../../../model/labels.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { chunkRows } from '../../containers/chunk-list.js';
import { ByteColumn, WordColumn } from '../../containers/columns.js';
import type { Freeze } from '../../containers/freeze.js';
import { type FrozenKeys, KeyTable } from '../../containers/key-table.js';
import { packNumbers, unpackNumbers } from '../../formats/packed-numbers.js';
import type { FrozenContent, Restorable } from '../../formats/section.js';
import { comparePositions, OrderedRows, type Position, type PositionColumns, positionOf } from './run-order.js';

/** The kinds of terms. Each is a scope of the key table. */
const Kind = { LABEL: 1, KEY: 2, PARENT: 3, CALLER: 4, ANCESTOR: 5, ANCESTOR_APP: 6, FORMER_PARENT: 7 } as const;

const inheritedKinds = [Kind.LABEL, Kind.CALLER, Kind.ANCESTOR, Kind.ANCESTOR_APP];

const linkBytes = 8;
const lineBreak = 0x0a;
/** A part of a checkpoint ends with the first run that makes it have this many labels. */
const partLabelsMax = 4_096;
const aboveAll: Position = { createdMs: Number.POSITIVE_INFINITY, run: 0 };

/** What `RunTerms` uses of `RunTable`. */
interface TermColumns extends PositionColumns {
  readonly firstLink: WordColumn;
  find(id: number): number;
}

/** A name has no `=`, and neither a name nor a value has a line break. */
const labelText = ({ name, value }: taskd.Label.$Properties): string => `${name}=${value}`;
/** `shard` is absent for a caller that names no shard, and so is in this one. */
const callerText = (run: number, shard?: number | null): string => `${shard ?? ''}:${run}`;

/** A term is its slot in the key table. 0 stands for a term that no run has. */
export class RunTerms {
  readonly #runs: TermColumns;
  #table = new KeyTable(0);
  readonly #kind = new ByteColumn();
  /** The row of a term's only run, or 0 if the term has a list. */
  readonly #only = new WordColumn();
  readonly #lists = new LargeMap<number, OrderedRows>();

  readonly #linkTerm = new WordColumn();
  /** The next link of the same run, or the next free link. */
  readonly #linkNext = new WordColumn();
  #links = 0;
  #freeLinks = 0;
  #freeLink = 0;

  constructor(runs: TermColumns) {
    this.#runs = runs;
  }

  /** About how much memory has become free, and is kept for new terms. */
  get spareBytes(): number {
    const { slots, size, bytes } = this.#table;
    return slots === 0 ? 0 : bytes * (1 - size / slots) + this.#freeLinks * linkBytes;
  }

  // The terms of a run. Its id and its creation time must be set.

  labelsOf(row: number): taskd.Label.$Properties[] {
    let count = 0;
    const first = this.#runs.firstLink.get(row);
    for (let link = first; link !== 0; link = this.#linkNext.get(link)) {
      if (this.#kind.get(this.#linkTerm.get(link)) === Kind.LABEL) count++;
    }
    // Each run is asked three times, and `push` would allocate room for 17 labels.
    const labels = new Array<taskd.Label.$Properties>(count);
    for (let link = first, at = 0; at < count; link = this.#linkNext.get(link)) {
      const term = this.#linkTerm.get(link);
      if (this.#kind.get(term) === Kind.LABEL) labels[at++] = this.labelOf(term);
    }
    return labels;
  }

  /** Replaces the run's labels. They must be valid. */
  setLabels(row: number, labels: LabelList): void {
    this.#unlink(row, Kind.LABEL);
    for (let i = labels.length - 1; i >= 0; i--) this.#link(row, this.#intern(row, Kind.LABEL, labelText(labels[i]!)));
  }

  /** An empty key is no term. */
  setKey(row: number, key: string): void {
    this.#unlink(row, Kind.KEY);
    if (key !== '') this.#link(row, this.#intern(row, Kind.KEY, key));
  }

  /** Gives a run without terms the key of the run in the row `model`, which must have no other term. */
  restoreKeyOf(row: number, model: number): void {
    const link = this.#runs.firstLink.get(model);
    if (link === 0) return;
    const term = this.#linkTerm.get(link);
    this.#table.retain(term);
    this.#link(row, term);
  }

  setParent(row: number, parent: number): void {
    this.#unlink(row, Kind.PARENT);
    this.#link(row, this.#intern(row, Kind.PARENT, String(parent)));
  }

  setCaller(row: number, { run, shard, ancestors }: taskd.Caller): void {
    this.#unlink(row, Kind.CALLER);
    this.#link(row, this.#intern(row, Kind.CALLER, callerText(run, shard)));
    this.#replace(
      row,
      Kind.ANCESTOR,
      ancestors.map((each) => callerText(each.run!, each.shard)),
    );
    this.#replace(
      row,
      Kind.ANCESTOR_APP,
      ancestors.flatMap(({ app }) => app || []),
    );
  }

  /** Gives a new run the labels, the caller and the ancestors of the run in the row `model`. */
  inherit(row: number, model: number): void {
    if (this.#runs.firstLink.get(model) === 0) return;
    for (const term of inheritedKinds.flatMap((kind) => this.#termsOf(model, kind)).reverse()) {
      this.#table.retain(term);
      this.#link(row, term);
    }
  }

  /** For the replay of a parent: the runs whose parts it has taken over. */
  setFormerParents(row: number, runs: readonly number[]): void {
    this.#replace(row, Kind.FORMER_PARENT, runs.map(String));
  }

  /** Gives the parts of the run `from` to the run `to`. */
  moveParts(from: number, to: number): void {
    const rows = [...this.below(this.#table.find(Kind.PARENT, String(from)), aboveAll)];
    for (const row of rows.reverse()) this.setParent(row, to);
  }

  remove(row: number): void {
    this.#unlink(row);
  }

  // Searching.

  findLabel(label: taskd.Label.$Properties): number {
    return this.#table.find(Kind.LABEL, labelText(label));
  }

  findKey(key: string): number {
    return this.#table.find(Kind.KEY, key);
  }

  /** Returns the terms that the parts and the children of a run have. `ownShard` is the shard of this index. */
  findParent({ shard, run }: taskd.RunName, ownShard: number): number[] {
    const table = this.#table;
    const terms = [table.find(Kind.CALLER, callerText(run, shard))];
    if (shard === ownShard) terms.push(table.find(Kind.CALLER, callerText(run)), table.find(Kind.PARENT, String(run)));
    return terms.filter((term) => term !== 0);
  }

  /** Like `findParent`, for the runs that descend from the run, or from a run of the app. */
  findAncestor({ shard, run, app }: taskd.RunName, ownShard: number): number[] {
    const table = this.#table;
    const terms = [app ? table.find(Kind.ANCESTOR_APP, app) : table.find(Kind.ANCESTOR, callerText(run, shard))];
    if (!app && shard === ownShard)
      terms.push(table.find(Kind.ANCESTOR, callerText(run)), table.find(Kind.FORMER_PARENT, String(run)));
    return terms.filter((term) => term !== 0);
  }

  /** The number of runs that have the term. */
  count(term: number): number {
    return term === 0 ? 0 : (this.#lists.get(term)?.size ?? 1);
  }

  hasAny(row: number, terms: ReadonlySet<number>): boolean {
    for (let link = this.#runs.firstLink.get(row); link !== 0; link = this.#linkNext.get(link)) {
      if (terms.has(this.#linkTerm.get(link))) return true;
    }
    return false;
  }

  /** Returns the first result of `pick` that is defined, for the run's labels. */
  pickLabel<T>(row: number, pick: (term: number) => T | undefined): T | undefined {
    for (let link = this.#runs.firstLink.get(row); link !== 0; link = this.#linkNext.get(link)) {
      const term = this.#linkTerm.get(link);
      const picked = this.#kind.get(term) === Kind.LABEL ? pick(term) : undefined;
      if (picked !== undefined) return picked;
    }
    return undefined;
  }

  labelOf(term: number): { name: string; value: string } {
    return this.#table.pair(term);
  }

  /** Yields the rows of the term's runs below `bound`, highest first. */
  below(term: number, bound: Position): IterableIterator<number, undefined> {
    const list = this.#lists.get(term);
    if (list !== undefined) return list.below(bound);
    const rows = term === 0 ? [] : [this.#only.get(term)];
    return rows.filter((row) => comparePositions(positionOf(this.#runs, row), bound) < 0).values();
  }

  // Checkpoints.

  section(): LabelSection {
    /** The term of each label that has been restored, by its number minus 1. */
    let terms = new NumberList();
    return {
      partEntriesMax: 1,
      frozen: (freeze, { id, firstLink }) => {
        const frozen: FrozenTerms = {
          ...{ id, firstLink, table: this.#table.frozen(freeze), kind: this.#kind.frozen(freeze) },
          ...{ linkTerm: this.#linkTerm.frozen(freeze), linkNext: this.#linkNext.frozen(freeze) },
        };
        return { saved: (rows) => savedLabels(frozen, rows) };
      },
      restore: (saved: taskd.SavedLabels) => this.#restore(saved, terms),
      restored: () => this.#table.index(),
      *loaded() {
        terms = new NumberList();
        yield;
      },
      weight: () => this.#table.size,
    };
  }

  #restore(saved: taskd.SavedLabels, terms: NumberList): void {
    // The `indexOf` of a Buffer is slower.
    const texts = new Uint8Array(saved.texts.buffer, saved.texts.byteOffset, saved.texts.length);
    const view = new DataView(texts.buffer, texts.byteOffset, texts.length);
    const runs = unpackNumbers(saved.runs);
    const labels = unpackNumbers(saved.labels);
    const ofRun: number[] = [];
    for (let i = 0, start = 0, row = 0; i < runs.length; i++) {
      if (ofRun.length === 0) row = this.#runs.find(runs[i]!);
      if (labels[i] === 0) {
        const end = texts.indexOf(lineBreak, start);
        if (end < 0) throw new RangeError('a label has no text');
        const term = this.#tableFor(row).append(Kind.LABEL, view, start, end);
        this.#kind.set(term, Kind.LABEL);
        terms.push(term);
        start = end + 1;
      } else this.#table.retain(terms.at(labels[i]! - 1));
      ofRun.push(terms.at((labels[i] || terms.length) - 1));
      if (i + 1 === runs.length || runs[i + 1] !== runs[i]) while (ofRun.length > 0) this.#link(row, ofRun.pop()!);
    }
  }

  // Links.

  #termsOf(row: number, kind: number): number[] {
    const terms: number[] = [];
    for (let link = this.#runs.firstLink.get(row); link !== 0; link = this.#linkNext.get(link)) {
      const term = this.#linkTerm.get(link);
      if (this.#kind.get(term) === kind) terms.push(term);
    }
    return terms;
  }

  #replace(row: number, kind: number, texts: readonly string[]): void {
    this.#unlink(row, kind);
    for (const [i, text] of texts.entries())
      if (texts.indexOf(text) === i) this.#link(row, this.#intern(row, kind, text));
  }

  #tableFor(row: number): KeyTable {
    // The first run's time is a seed that the authors of labels don't choose.
    if (this.#table.slots === 0) this.#table = new KeyTable(this.#runs.created.get(row), [this.#kind, this.#only]);
    return this.#table;
  }

  #intern(row: number, kind: number, text: string): number {
    const term = this.#tableFor(row).intern(kind, text);
    this.#kind.set(term, kind);
    return term;
  }

  /** Makes `term` the first of the run's terms. The link takes over a reference to the term. */
  #link(row: number, term: number): void {
    const { firstLink } = this.#runs;
    const link = this.#takeLink();
    this.#linkTerm.set(link, term);
    this.#linkNext.set(link, firstLink.get(row));
    firstLink.set(row, link);
    const only = this.#only.get(term);
    if (only !== 0) this.#lists.set(term, new OrderedRows(this.#runs, only));
    const list = this.#table.referencesTo(term) === 1 ? undefined : this.#lists.get(term);
    list?.add(row);
    this.#only.set(term, list === undefined ? row : 0);
  }

  /** Removes the run's terms of one kind, or all. */
  #unlink(row: number, kind?: number): void {
    const { firstLink } = this.#runs;
    let kept = 0;
    for (let link = firstLink.get(row), next = 0; link !== 0; link = next) {
      next = this.#linkNext.get(link);
      const term = this.#linkTerm.get(link);
      if (kind !== undefined && this.#kind.get(term) !== kind) {
        kept = link;
        continue;
      }
      if (kept === 0) firstLink.set(row, next);
      else this.#linkNext.set(kept, next);
      this.#linkNext.set(link, this.#freeLink);
      this.#freeLink = link;
      this.#freeLinks++;
      this.#leave(term, row);
    }
  }

  #leave(term: number, row: number): void {
    const list = this.#lists.get(term);
    list?.delete(row);
    this.#only.set(term, list?.size === 1 ? list.lowest : 0);
    if (list?.size === 1) this.#lists.delete(term);
    this.#table.release(term);
  }

  #takeLink(): number {
    const link = this.#freeLink || ++this.#links;
    if (link === this.#freeLink) {
      this.#freeLink = this.#linkNext.get(link);
      this.#freeLinks--;
    } else if (link === 1 || link % chunkRows === 0) {
      this.#linkTerm.grow();
      this.#linkNext.grow();
    }
    return link;
  }
}

/** A `FrozenSection`. That type can't be named here, because it depends on `RunTable`. */
interface LabelSection extends Restorable<taskd.SavedLabels.$Properties> {
  frozen(freeze: Freeze, runs: Pick<FrozenTerms, 'id' | 'firstLink'>): FrozenContent<taskd.SavedLabels.$Properties>;
}

type FrozenTerms = Record<'id' | 'firstLink' | 'kind' | 'linkTerm' | 'linkNext', Pick<WordColumn, 'get'>> & {
  readonly table: FrozenKeys;
};

function* savedLabels(
  { id, firstLink, table, kind, linkTerm, linkNext }: FrozenTerms,
  rows: Uint32Array,
): Generator<taskd.SavedLabels.$Properties | undefined> {
  if (table.size === 0) return;
  const numbers = new Uint32Array(table.slots + 1);
  let count = 0;
  for (let at = 0; at < rows.length;) {
    const [runs, labels, fresh]: [number[], number[], number[]] = [[], [], []];
    for (; at < rows.length && runs.length < partLabelsMax; at++) {
      if (isBreak(at)) yield;
      for (let link = firstLink.get(rows[at]!); link !== 0; link = linkNext.get(link)) {
        const term = linkTerm.get(link);
        if (kind.get(term) !== Kind.LABEL) continue;
        runs.push(id.get(rows[at]!));
        labels.push(numbers[term]!);
        if (numbers[term] !== 0) continue;
        numbers[term] = ++count;
        fresh.push(term);
      }
    }
    if (runs.length > 0) {
      yield { runs: packNumbers(runs), labels: packNumbers(labels), texts: table.lines(fresh) };
    }
  }
}
