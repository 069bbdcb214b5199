/**
 * The audit entries of one log, in a bounded amount of memory.
 *
 * There are three topics: runs, deletions and other settings. Each has its own budget, so they never displace each other.
 * A topic that is over its budget drops the old and new values of entries, which leaves them *bare*: who, what and when.
 * It drops bare entries only once they fill half of the budget.
 *
 * A *series* has the whole or the bare entries of one author in one app on one topic. Room is made from the oldest
 * entries of the largest series. If no series is large, it is made from the oldest of all.
 */
import { asBuffer } from '../../../../../base/bytes.js';
import { eachOf, type Sliced } from '../../../../../base/sliced.js';
import type { AuditAction } from '../../../../../model/audit-actions.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';

/** The budget of each topic. Part of the replay rules: all schedulers must keep the same entries. */
export const trailBytesMax: number = 4 * 1024 * 1024;
/** Estimated memory of an entry, besides its encoding. */
const overheadBytes = 160;
/** A series above this share of the budget gives way before the others. */
const largeShare = 1 / 16;
/** Entries are dropped in steps of this share of the budget, because each step sorts the series. */
const stepShare = 1 / 64;
const entriesPerBreak = 512;

/** What a bare entry keeps. A new field is erased by default. */
const bareFields: ReadonlySet<string> = new Set(['sequence', 'timeMs', 'author', 'action', 'appId', 'name', 'run']);

/** An entry, with the fields that searches need. */
export interface KeptEntry {
  readonly sequence: number;
  readonly timeMs: number;
  readonly action: string;
  readonly name: string;
  /** The run that the entry is about, or -1. */
  readonly run: number;
  /** The author's name, or `Author.via` if there is none. */
  readonly who: string;
  /** The encoded `AuditEntry` as a Latin-1 string, which takes less memory than a byte array. */
  readonly encoded: string;
}

type Topic = 'runs' | 'deletions' | 'settings';

export interface Series {
  readonly key: string;
  readonly topic: Topic;
  readonly isBare: boolean;
  readonly appId: number;
  /** Oldest first. Never empty. */
  readonly entries: KeptEntry[];
  bytes: number;
}

export type NewEntry = Omit<taskd.AuditEntry.$Properties, 'sequence' | 'action'> & { readonly action: AuditAction };

export const bytesOf = ({ encoded }: KeptEntry): Uint8Array => Buffer.from(encoded, 'latin1');
const sizeOf = ({ encoded }: KeptEntry): number => encoded.length + overheadBytes;
const oldestFirst = (all: readonly Series[]): KeptEntry[] =>
  all.flatMap(({ entries }) => entries).sort((a, b) => a.sequence - b.sequence);

export class AuditTrail {
  /** Called for each new entry, but not for those of a checkpoint. See also `repeatUnlogged`. */
  onAdded: (entry: taskd.AuditEntry.$Properties, isRepeated: boolean) => void = () => {};
  readonly #series = new Map<string, Series>();
  readonly #bytes: Record<Topic, number> = { runs: 0, deletions: 0, settings: 0 };
  #size = 0;
  /** The newest entry is never dropped, so a checkpoint has this number too. */
  #sequence = 0;
  #logged = 0;

  weight(): number {
    return this.#size;
  }

  /** The estimated memory of each topic. */
  topicBytes(): number[] {
    return Object.values(this.#bytes);
  }

  /** The entries up to this sequence are known to be in some server's log. Differs between schedulers. */
  get logged(): number {
    return this.#logged;
  }

  markLogged(sequence: number): void {
    this.#logged = Math.max(this.#logged, Math.min(sequence, this.#sequence));
  }

  /** Calls `onAdded` again for the entries after `logged`. Those before `sinceMs` count as logged. */
  *repeatUnlogged(sinceMs: number): Sliced {
    if (this.#logged === this.#sequence) return;
    const unlogged = this.entries().filter(({ sequence, timeMs }) => sequence > this.#logged && timeMs >= sinceMs);
    yield* eachOf(unlogged, (entry) => this.onAdded(taskd.AuditEntry.decode(bytesOf(entry)), true));
    this.markLogged(this.#sequence);
  }

  series(): Iterable<Series> {
    return this.#series.values();
  }

  add(entry: NewEntry): void {
    const numbered = { ...entry, sequence: this.#sequence + 1 };
    const { topic } = this.#keep(numbered, taskd.AuditEntry.encode(numbered).finish());
    while (this.#bytes[topic] > trailBytesMax) if (!this.#makeRoom(topic, trailBytesMax)) break;
    this.onAdded(numbered, false);
  }

  /** Makes room in each topic until it has at most `bytes`. It may grow to its budget again afterwards. */
  *shrink(bytes: number): Sliced {
    for (const topic of Object.keys(this.#bytes) as Topic[])
      while (this.#bytes[topic] > bytes && this.#makeRoom(topic, this.#bytes[topic])) yield;
  }

  /** Makes the app's chosen entries bare. */
  *dropValues(appId: number, isChosen: (entry: KeptEntry) => boolean): Sliced {
    for (const series of [...this.#series.values()]) {
      if (series.appId !== appId || series.isBare) continue;
      const { entries } = series;
      for (let from = 0; from < entries.length;) {
        const part = entries.slice(from, from + entriesPerBreak);
        const kept = part.filter((entry) => !isChosen(entry));
        const bare = part.filter(isChosen).map((entry) => this.#dropped(series, entry))[0];
        entries.splice(from, part.length, ...kept);
        from += kept.length;
        if (bare === undefined) continue;
        bare.entries.sort((a, b) => a.sequence - b.sequence);
        if (entries.length === 0) this.#series.delete(series.key);
        yield;
      }
    }
  }

  /** Oldest first. */
  entries(): KeptEntry[] {
    return oldestFirst([...this.#series.values()]);
  }

  *saved(): Generator<Uint8Array> {
    for (const entry of this.entries()) yield bytesOf(entry);
  }

  restore(bytes: Uint8Array): void {
    this.#keep(taskd.AuditEntry.decode(bytes), bytes);
    // An owner has written the checkpoint.
    this.markLogged(this.#sequence);
  }

  #keep(entry: taskd.AuditEntry.$Properties, bytes: Uint8Array): Series {
    const { author } = entry;
    const appId = entry.appId ?? 0;
    const kept: KeptEntry = {
      sequence: entry.sequence!,
      timeMs: entry.timeMs ?? 0,
      action: entry.action!,
      name: entry.name ?? '',
      run: entry.run ?? -1,
      who: author?.name || author?.via || '',
      encoded: asBuffer(bytes).toString('latin1'),
    };
    const topic =
      kept.run >= 0 || kept.action === 'run.erase'
        ? 'runs'
        : kept.action.endsWith('.delete')
          ? 'deletions'
          : 'settings';
    const isBare = entry.valuesDropped === true;
    const key = `${appId} ${topic} ${isBare} ${kept.who}`;
    const series: Series = this.#series.get(key) ?? { key, topic, isBare, appId, entries: [], bytes: 0 };
    this.#series.set(key, series);
    series.entries.push(kept);
    series.bytes += sizeOf(kept);
    this.#bytes[topic] += sizeOf(kept);
    this.#size++;
    this.#sequence = Math.max(this.#sequence, kept.sequence);
    return series;
  }

  /** Makes one step of entries bare, or drops one step of bare entries. Returns false if it found none. */
  #makeRoom(topic: Topic, budgetBytes: number): boolean {
    const ofTopic = [...this.#series.values()].filter((series) => series.topic === topic);
    const dropsBare = ofTopic.reduce((sum, { isBare, bytes }) => sum + (isBare ? bytes : 0), 0) > budgetBytes / 2;
    const all = ofTopic.filter(({ isBare }) => isBare === dropsBare);
    // Break ties by age, because the order of the map differs after a checkpoint.
    const largest = all.sort((a, b) => b.bytes - a.bytes || a.entries[0]!.sequence - b.entries[0]!.sequence)[0]!;
    const isLarge = largest.bytes > largeShare * budgetBytes;
    let excess = stepShare * budgetBytes;
    let keptFrom = 0;
    for (const entry of isLarge ? largest.entries : oldestFirst(all)) {
      if (excess <= 0 || entry.sequence === this.#sequence) break;
      excess -= sizeOf(entry);
      keptFrom = entry.sequence + 1;
    }
    for (const series of isLarge ? [largest] : all) this.#dropBefore(series, keptFrom);
    return keptFrom > 0;
  }

  #dropBefore(series: Series, sequence: number): void {
    const count = series.entries.findIndex((entry) => entry.sequence >= sequence);
    let bare: Series | undefined;
    for (const entry of series.entries.splice(0, count < 0 ? series.entries.length : count))
      bare = this.#dropped(series, entry);
    // `dropValues` may have made younger entries bare.
    bare?.entries.sort((a, b) => a.sequence - b.sequence);
    if (series.entries.length === 0) this.#series.delete(series.key);
  }

  /** Call this for an entry that has left its series. A whole entry moves to the end of its bare series, which is returned. */
  #dropped(series: Series, entry: KeptEntry): Series | undefined {
    series.bytes -= sizeOf(entry);
    this.#bytes[series.topic] -= sizeOf(entry);
    this.#size--;
    if (series.isBare) return undefined;
    const kept = Object.entries(taskd.AuditEntry.decode(bytesOf(entry))).filter(([field]) => bareFields.has(field));
    const bare = { ...Object.fromEntries(kept), valuesDropped: true };
    return this.#keep(bare, taskd.AuditEntry.encode(bare).finish());
  }
}
