/** Applies a `RunFilter` to the history, for searches and counts: first to blocks, then to rows, and last to entries. */
import { endsInPeriod, labelChoicesOf } from '../../../model/run-filter.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { BlockIndex } from './block-index.js';
import type { BlockLookup } from './block-lookup.js';
import type { Hidden } from './erasures.js';
import { groupRuns } from './run-text.js';
import { type Conditions, groupTest, matcher, type SearchedBlock } from './search.js';
import { ancestorAppTerm, ancestorTerm, keyTerm, labelTerm, mayHaveTerm, parentTerm } from './terms.js';

export class RunMatcher {
  readonly #filter: taskd.RunFilter;
  readonly #conditions: Conditions;
  /** A run must have a term from each of these lists. */
  readonly #terms: readonly (readonly number[])[];
  readonly #labels: readonly { readonly name: string; readonly values: ReadonlySet<string> }[];
  /** As `shard:run`, or as `app name`. */
  readonly #parents: ReadonlySet<string>;

  constructor(filter: taskd.RunFilter, conditions: Conditions) {
    this.#filter = filter;
    this.#conditions = conditions;
    this.#terms = termsOf(filter);
    this.#labels = labelChoicesOf(filter).map(({ name, values }) => ({ name, values: new Set(values) }));
    this.#parents = new Set(filter.parents.map((each) => (each.app ? `app ${each.app}` : `${each.shard}:${each.run}`)));
  }

  get hasTerms(): boolean {
    return this.#terms.length > 0;
  }

  /** False if `isMatch` is true for each candidate. */
  get needsEntries(): boolean {
    return this.hasTerms || this.#filter.processor !== '' || this.#filter.withoutErased;
  }

  mayMatch({ apps, fromMs, untilMs, summary: { createdFromMs, createdUntilMs, terms } }: SearchedBlock): boolean {
    const filter = this.#filter;
    return (
      createdUntilMs >= (filter.sinceMs ?? 0) &&
      createdFromMs < (filter.untilMs ?? Number.POSITIVE_INFINITY) &&
      untilMs >= (filter.endedSinceMs ?? 0) &&
      fromMs < (filter.endedUntilMs ?? Number.POSITIVE_INFINITY) &&
      (terms === undefined || this.#terms.every((list) => list.some((term) => mayHaveTerm(terms, term)))) &&
      apps.some(([name]) => filter.app === '' || name === filter.app)
    );
  }

  /**
   * Calls `visit` with the rows that may match, highest first, among those whose offset is below `before`. Returns false
   * if the index alone shows that there is none.
   */
  async eachCandidate(
    block: SearchedBlock,
    hidden: Hidden,
    before: number,
    visit: (row: number, index: BlockIndex, lookup: BlockLookup) => void,
  ): Promise<boolean> {
    const index = await block.index();
    const matches = matcher(index, this.#conditions, hidden, before);
    const mayMatch = groupTest(block, index, this.#conditions);
    const groups = Array.from({ length: Math.ceil(index.count / groupRuns) }, (_, i) => mayMatch(i));
    if (matches === undefined || !groups.includes(true)) return false;
    const lookup = await block.lookup();
    const filter = this.#filter;
    const [sinceMs, untilMs] = [filter.sinceMs ?? 0, filter.untilMs ?? Number.POSITIVE_INFINITY];
    const offer = (row: number): void => {
      const createdMs = lookup.createdMs[row]!;
      if (createdMs < sinceMs || createdMs >= untilMs || !groups[Math.floor(row / groupRuns)]) return;
      if (endsInPeriod(filter, index.endedMs[row]!) && matches(row)) visit(row, index, lookup);
    };
    if (!this.hasTerms) for (let row = index.count - 1; row >= 0; row--) offer(row);
    else for (const row of rowsWith(lookup, this.#terms).sort((a, b) => b - a)) if (row < index.count) offer(row);
    return true;
  }

  /** Checks the conditions that only a candidate's entry can answer, except the text. */
  isMatch({ shard, processor, links, isErased }: taskd.RunView): boolean {
    const filter = this.#filter;
    const { key, labels, parent, caller, callerShard, ancestors } = (links ?? new taskd.RunLinks()) as taskd.RunLinks;
    const isWanted = (each: taskd.Ancestor.$Properties): boolean =>
      this.#parents.has(`${each.shard ?? shard}:${each.run}`) || this.#parents.has(`app ${each.app}`);
    return (
      !(isErased && filter.withoutErased) &&
      (filter.processor === '' || processor === filter.processor) &&
      (filter.key === '' || key === filter.key) &&
      this.#labels.every(({ name, values }) =>
        labels.some((label) => label.name === name && values.has(label.value!)),
      ) &&
      (this.#parents.size === 0 ||
        this.#parents.has(`${shard}:${parent}`) ||
        this.#parents.has(`${callerShard ?? shard}:${caller}`) ||
        (filter.withDescendants && ancestors.some(isWanted)))
    );
  }
}

function termsOf(filter: taskd.RunFilter): number[][] {
  const { key, parents, withDescendants } = filter;
  const lists = labelChoicesOf(filter).map(({ name, values }) =>
    values.map((value) => {
      const [bytes, end] = [Buffer.from(name + value), Buffer.byteLength(name)];
      return labelTerm(bytes, { start: 0, end }, { start: end, end: bytes.length });
    }),
  );
  if (key !== '') lists.push([keyTerm(Buffer.from(key), { start: 0, end: Buffer.byteLength(key) })]);
  const below = ({ shard, run, app }: taskd.RunName): number[] => {
    if (app) return [ancestorAppTerm(Buffer.from(app), { start: 0, end: Buffer.byteLength(app) })];
    return withDescendants ? [parentTerm(shard, run), ancestorTerm(shard, run)] : [parentTerm(shard, run)];
  };
  if (parents.length > 0) lists.push((parents as taskd.RunName[]).flatMap(below));
  return lists;
}

/** Returns the rows that have a term from each of the `lists`. */
function rowsWith({ terms, termRows }: BlockLookup, lists: readonly (readonly number[])[]): number[] {
  const [first, ...others] = lists.map((list) => {
    const rows = new Set<number>();
    if (list.length === 1) {
      for (let i = terms.indexOf(list[0]!); i >= 0; i = terms.indexOf(list[0]!, i + 1)) rows.add(termRows[i]!);
    } else {
      const wanted = new Set(list);
      for (let i = 0; i < terms.length; i++) if (wanted.has(terms[i]!)) rows.add(termRows[i]!);
    }
    return rows;
  });
  return [...first!].filter((row) => others.every((rows) => rows.has(row)));
}
