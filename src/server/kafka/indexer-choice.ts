/**
 * Chooses the two schedulers that index the history, the *indexers*. Pure.
 *
 * Each beat (see shard-plan.ts) reports the state of its sender's index. Each scheduler decides only about its own index,
 * when it reads one of its own beats back. Time is counted in these beats, so an outage of Kafka changes nothing.
 *
 * ```
 * none ──fewer than two──▶ copying ──▶ loading ──▶ ready ──two others are ready──▶ resigning ──they still are──▶ none
 * ```
 *
 * An index is more than a cache. It keeps dead letters, and the runs of apps with a long retention, after Kafka has
 * deleted their records. So each index knows its *gaps*, the offsets that Kafka deleted before the index read them:
 * - An index is deleted or replaced only in favour of indexes that have read all its runs.
 * - Only the indexes whose last gap ends first may answer. Those of absent schedulers count too, for a limited time.
 */
import { type Gap, gapsIn } from '../../roles/broker/history/block-ranges.js';
import type { Address } from '../../runtime/net.js';
import { beatMs } from './shard-plan.js';

const indexers = 2;
/** A new scheduler decides nothing until it has read back this many of its own beats. */
const listeningBeats = 3;
/** A scheduler is absent after this many beats of silence. */
const absentBeats = 6;
/** An absent indexer is replaced after this time. */
export const replaceMs = 10_000;
/** The same, if no other indexer is ready. */
const replaceLastMs = 3_000;
/** How long searches and the history's writer wait for an absent index that has fewer gaps. */
export const searchPatienceMs: number = 10 * 60_000;
/** The same for the collector of artifacts, whose deletions can't be undone. Then that index is forgotten. */
export const collectorPatienceMs: number = 24 * 3_600_000;

/** `behind`: open, but unable to follow the topic. `failed`: can't be opened. Both are replaced. */
export type IndexState = 'none' | 'copying' | 'loading' | 'ready' | 'resigning' | 'behind' | 'failed';

export interface IndexReport {
  readonly state: IndexState;
  /** Counts the changes of `state` in the sender's beats. */
  readonly serial: number;
  readonly address: Address;
  /** Sorted. Undefined without an index. */
  readonly gaps: readonly Gap[] | undefined;
  /** When the index became ready, or its process last woke from a pause. Of three indexers, the latest resigns. */
  readonly sinceMs: number;
  /** Tells new schedulers about `IndexerChoice.awaited`. */
  readonly awaited?: readonly Member[];
}

export interface Member extends Omit<IndexReport, 'awaited'> {
  readonly nodeId: string;
  /** How many of our own beats were read since this member's last one. */
  silence: number;
}

/** `index` copies the index of `source`. Without a source, it builds one from the topic. */
export type IndexStep =
  | { readonly kind: 'stay' | 'resign' | 'delete' }
  | { readonly kind: 'index'; readonly source: Member | undefined };

const completeFrom = ({ gaps }: Pick<Member, 'gaps'>): number =>
  gaps === undefined ? Number.POSITIVE_INFINITY : (gaps.at(-1)?.end ?? 0);
const bestOf = (members: readonly Member[]): number => Math.min(...members.map(completeFrom));
const isPresent = ({ silence }: Member): boolean => silence < absentBeats;
const isReady = (member: Member): boolean => member.state === 'ready' && isPresent(member);
const isSenior = (a: Member, b: Member): boolean =>
  a.sinceMs === b.sinceMs ? a.nodeId < b.nodeId : a.sinceMs < b.sinceMs;

export class IndexerChoice {
  readonly #self: string;
  readonly #members = new Map<string, Member>();
  #ownBeats = 0;

  /** `remembered` is the last value of `holders` in an earlier process. */
  constructor(self: string, remembered: readonly Member[]) {
    this.#self = self;
    for (const member of remembered) this.#members.set(member.nodeId, { ...member, silence: absentBeats });
  }

  /** The other schedulers that have an index. */
  get holders(): Member[] {
    return this.#all.filter(({ nodeId, gaps }) => nodeId !== this.#self && gaps !== undefined);
  }

  /** The absent schedulers whose indexes are more complete than all that are present. */
  get awaited(): Member[] {
    const best = bestOf(this.#all.filter(isPresent));
    return this.holders.filter((member) => completeFrom(member) < best);
  }

  read(nodeId: string, { awaited = [], ...report }: IndexReport): void {
    if (nodeId === this.#self) {
      this.#ownBeats++;
      const best = bestOf(this.#all.filter(isReady));
      for (const member of this.#all) {
        const keptMs = completeFrom(member) < best ? collectorPatienceMs : replaceMs;
        if (++member.silence * beatMs >= keptMs) this.#members.delete(member.nodeId);
      }
    }
    // A scheduler that has just started doesn't know its gaps yet.
    const earlier = report.state === 'none' || nodeId === this.#self ? undefined : this.#members.get(nodeId)?.gaps;
    this.#members.set(nodeId, { ...report, nodeId, gaps: report.gaps ?? earlier, silence: 0 });
    for (const member of awaited) {
      // The margin keeps schedulers from reminding each other for ever.
      const isCurrent = member.silence * beatMs < collectorPatienceMs - replaceMs;
      if (isCurrent && !this.#members.has(member.nodeId)) this.#members.set(member.nodeId, { ...member });
    }
  }

  /** True if no index is more complete than one with these gaps, except those absent for `patienceMs`. */
  mayAnswer(index: Pick<Member, 'gaps'>, patienceMs: number): boolean {
    const others = this.holders.filter(({ silence }) => silence * beatMs < patienceMs);
    return this.#ownBeats >= listeningBeats && index.gaps !== undefined && completeFrom(index) <= bestOf(others);
  }

  /** The other schedulers that can answer, the most promising first. */
  answering(patienceMs: number): Member[] {
    const able = this.holders.filter((member) => this.mayAnswer(member, patienceMs));
    const ready = able.filter(({ state, silence }) => state === 'ready' && silence * beatMs < replaceMs);
    const behind = able.filter((member) => member.state === 'behind' && isPresent(member));
    return (ready.length > 0 ? ready : behind).sort((a, b) => Number(isPresent(b)) - Number(isPresent(a)));
  }

  /**
   * Call this right after reading an own beat. The own index has no run below the offset `oldest`. With `isForAll`, each
   * scheduler keeps an index.
   */
  next(oldest: number, isForAll: boolean): IndexStep {
    if (this.#ownBeats < listeningBeats) return { kind: 'stay' };
    const own = this.#members.get(this.#self)!;
    const sources = this.holders
      .filter((member) => isReady(member) || (member.state === 'behind' && isPresent(member)))
      .sort((a, b) => completeFrom(a) - completeFrom(b) || Number(isReady(b)) - Number(isReady(a)));
    if (own.gaps === undefined) {
      return isForAll || this.#isCalledUp() ? { kind: 'index', source: sources[0] } : { kind: 'stay' };
    }
    const lacking = [{ base: 0, end: oldest }, ...own.gaps];
    const covering = sources.filter(
      (member) =>
        completeFrom(member) <= completeFrom(own) &&
        member.gaps!.every(({ base, end }) => gapsIn(lacking, end, base).length === 0),
    );
    const isBetter = (member: Member): boolean => completeFrom(member) < completeFrom(own);
    const ahead = covering.filter(
      (member) => isReady(member) && (own.state !== 'ready' || isBetter(member) || isSenior(member, own)),
    );
    // If several resign at once, the log orders their beats, and the later ones no longer count the earlier ones.
    if (ahead.length >= indexers && !isForAll) return { kind: own.state === 'resigning' ? 'delete' : 'resign' };
    const source = covering.find(isBetter);
    return source === undefined ? { kind: 'stay' } : { kind: 'index', source };
  }

  get #all(): Member[] {
    return [...this.#members.values()];
  }

  /** True if indexers are lacking, and this scheduler is among the first that have no index. */
  #isCalledUp(): boolean {
    const all = this.#all;
    const waitMs = all.some(isReady) ? replaceMs : replaceLastMs;
    const best = bestOf(all.filter(isReady));
    const counts = (member: Member): boolean =>
      member.state === 'copying' ||
      (['loading', 'ready', 'resigning'].includes(member.state) && completeFrom(member) <= best);
    const counted = all.filter((member) => member.silence * beatMs < waitMs && counts(member));
    const before = all.filter((member) => member.state === 'none' && isPresent(member) && member.nodeId < this.#self);
    return counted.length + before.length < indexers;
  }
}
