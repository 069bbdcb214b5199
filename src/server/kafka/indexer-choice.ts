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
 * deleted their records. So each index knows its *gaps*, the offsets that Kafka deleted before the index read them,
 * and those of its damaged files:
 * - An index is deleted or replaced only in favour of indexes that have read all its runs.
 * - Only the most complete indexes may answer. Those of absent schedulers count too, for a limited time.
 * - Unread offsets may have had erasures. So an index with a run before such a gap is *stale*, and counts as no index:
 *   see stale-indexes.ts.
 */
import { type Gap, gapsIn, overlaps } from '../../roles/broker/history/block-ranges.js';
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
const collectorPatienceMs: number = 24 * 3_600_000;

/** `behind`: open, but unable to follow the topic, or about to stop. `failed`: can't be opened. Both are replaced. */
export type IndexState = 'none' | 'copying' | 'loading' | 'ready' | 'resigning' | 'behind' | 'failed';

export type Asker = 'search' | 'collector';

/** `covered`: another index is ready, and has read all runs of ours. `alone`: no other scheduler is running. */
export type Succession = 'covered' | 'alone' | 'pending';

export interface IndexReport {
  readonly state: IndexState;
  /** Counts the changes of `state` in the sender's beats. */
  readonly serial: number;
  readonly address: Address;
  /** Sorted. Undefined without an index. */
  readonly gaps: readonly Gap[] | undefined;
  /** The index has no run below this offset. */
  readonly oldest: number;
  /** True if the sender keeps a stale index. */
  readonly hasStale?: boolean | undefined;
  /** When the index became ready, or its process last woke from a pause. Of three indexers, the latest resigns. */
  readonly sinceMs: number;
  /** Tells new schedulers about `IndexerChoice.awaited`. */
  readonly awaited?: readonly Member[];
}

export interface Member extends Omit<IndexReport, 'awaited'> {
  readonly nodeId: string;
  /** How many of our own beats were read since this member's last one. */
  silence: number;
  /** True if its last beat has announced a stop, or if this process has read none of its beats. */
  readonly isLeaving?: boolean;
}

/** `index` copies the index of `source`. Without a source, it builds one from the topic. */
export type IndexStep =
  { readonly kind: 'stay' | 'resign' | 'delete' } | { readonly kind: 'index'; readonly source: Member | undefined };

type Index = Pick<Member, 'gaps'>;

const noIndex = 2n ** 128n;

/** Lower is more complete: the last gap ends earlier, or else the gaps are smaller. */
function rankOf({ gaps }: Index): bigint {
  if (gaps === undefined) return noIndex;
  return gaps.reduce((sum, { base, end }) => sum + BigInt(end - base), BigInt(gaps.at(-1)?.end ?? 0) << 64n);
}

/** True if `index` has read all runs that `other` has. */
function covers({ gaps }: Index, other: Member): boolean {
  const lacking = [{ base: 0, end: other.oldest }, ...(other.gaps ?? [])];
  return gaps?.every(({ base, end }) => gapsIn(lacking, end, base).length === 0) ?? false;
}

const byRank = (a: Index, b: Index): number => Number(rankOf(a) - rankOf(b));
const bestOf = (members: readonly Member[]): bigint => rankOf(members.toSorted(byRank)[0] ?? { gaps: undefined });
const isPresent = ({ silence }: Member): boolean => silence < absentBeats;
/** A scheduler that falls silent without notice may only be paused. */
const mayRun = (member: Member): boolean =>
  isPresent(member) || (!member.isLeaving && member.silence * beatMs < replaceMs);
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
    for (const member of remembered) this.#add({ ...member, silence: absentBeats, isLeaving: true });
  }

  /** The other schedulers that have an index. */
  get holders(): Member[] {
    return this.#all.filter(({ nodeId, gaps }) => nodeId !== this.#self && gaps !== undefined);
  }

  /** The absent schedulers whose indexes are more complete than all that are present. */
  get awaited(): Member[] {
    const best = bestOf(this.#all.filter(isPresent));
    return this.holders.filter((member) => rankOf(member) < best);
  }

  /** The schedulers that have runs which the most complete index lacks, in their index or in a stale one. */
  get diverged(): Member[] {
    const all = this.#all.filter(({ gaps }) => gaps !== undefined);
    const best = bestOf(all);
    const hasMore = (member: Member): boolean => all.some((each) => rankOf(each) === best && !covers(each, member));
    return this.#all.filter((member) => member.hasStale || (member.gaps !== undefined && hasMore(member)));
  }

  read(nodeId: string, { awaited = [], ...report }: IndexReport, isLeaving: boolean): void {
    if (nodeId === this.#self) {
      this.#ownBeats++;
      const ready = this.#all.filter(isReady);
      for (const member of this.#all) {
        const isNeeded = member.hasStale || (member.gaps !== undefined && !ready.some((each) => covers(each, member)));
        const keptMs = isNeeded ? collectorPatienceMs : replaceMs;
        if (++member.silence * beatMs >= keptMs) this.#members.delete(member.nodeId);
      }
    }
    // A scheduler that has just started doesn't know its gaps yet.
    const isUnknown = report.gaps === undefined && report.state !== 'none' && nodeId !== this.#self;
    const { gaps, oldest, hasStale } = (isUnknown && this.#members.get(nodeId)) || report;
    this.#add({ ...report, nodeId, gaps, oldest, hasStale: hasStale || report.hasStale, isLeaving, silence: 0 });
    for (const member of awaited) {
      // The margin keeps schedulers from reminding each other for ever.
      const isCurrent = member.silence * beatMs < collectorPatienceMs - replaceMs;
      if (isCurrent && !this.#members.has(member.nodeId)) this.#add({ ...member });
    }
  }

  /** True if a ready index has read these offsets. */
  isCovered({ base, end }: Gap): boolean {
    return this.#all.some((member) => isReady(member) && member.gaps?.every((gap) => !overlaps(gap, { base, end })));
  }

  /** Tells a stopping scheduler what becomes of its index: see index-handover.ts. */
  succession(): Succession {
    const own = this.#members.get(this.#self);
    if (own === undefined) return 'pending';
    const others = this.#all.filter((member) => member !== own && mayRun(member));
    if (others.some((member) => isReady(member) && covers(member, own))) return 'covered';
    return others.length === 0 && this.#ownBeats >= listeningBeats ? 'alone' : 'pending';
  }

  isMostComplete(index: Index): boolean {
    return rankOf(index) <= bestOf(this.holders);
  }

  /** True if no index is more complete than this one, except those that have been absent for too long. */
  mayAnswer(index: Index, asker: Asker): boolean {
    if (asker === 'collector' && this.diverged.length > 0) return false;
    const patienceMs = asker === 'collector' ? collectorPatienceMs : searchPatienceMs;
    const others = this.holders.filter(({ silence }) => silence * beatMs < patienceMs);
    return this.#ownBeats >= listeningBeats && index.gaps !== undefined && rankOf(index) <= bestOf(others);
  }

  /** The other schedulers that can answer, the most promising first. */
  answering(asker: Asker): Member[] {
    const able = this.holders.filter((member) => this.mayAnswer(member, asker));
    const ready = able.filter(({ state, silence }) => state === 'ready' && silence * beatMs < replaceMs);
    const behind = able.filter((member) => member.state === 'behind' && isPresent(member));
    return (ready.length > 0 ? ready : behind).sort((a, b) => Number(isPresent(b)) - Number(isPresent(a)));
  }

  /** Call this right after reading an own beat. */
  next(): IndexStep {
    if (this.#ownBeats < listeningBeats) return { kind: 'stay' };
    const own = this.#members.get(this.#self)!;
    const sources = this.holders
      .filter((member) => isReady(member) || (member.state === 'behind' && isPresent(member)))
      .sort((a, b) => byRank(a, b) || Number(isReady(b)) - Number(isReady(a)));
    if (own.gaps === undefined) {
      return this.#isCalledUp() ? { kind: 'index', source: sources[0] } : { kind: 'stay' };
    }
    const covering = sources.filter((member) => rankOf(member) <= rankOf(own) && covers(member, own));
    const isBetter = (member: Member): boolean => rankOf(member) < rankOf(own);
    const ahead = covering.filter(
      (member) => isReady(member) && (own.state !== 'ready' || isBetter(member) || isSenior(member, own)),
    );
    // If several resign at once, the log orders their beats, and the later ones no longer count the earlier ones.
    if (ahead.length >= indexers) return { kind: own.state === 'resigning' ? 'delete' : 'resign' };
    const source = covering.find(isBetter);
    return source === undefined ? { kind: 'stay' } : { kind: 'index', source };
  }

  get #all(): Member[] {
    return [...this.#members.values()];
  }

  #add(member: Member): void {
    this.#members.set(member.nodeId, member);
  }

  /** True if indexers are lacking, and this scheduler is among the first that have no index. */
  #isCalledUp(): boolean {
    const all = this.#all;
    const waitMs = all.some(isReady) ? replaceMs : replaceLastMs;
    const best = bestOf(all.filter(isReady));
    const counts = (member: Member): boolean =>
      member.state === 'copying' ||
      (['loading', 'ready', 'resigning'].includes(member.state) && rankOf(member) <= best);
    const counted = all.filter((member) => member.silence * beatMs < waitMs && counts(member));
    const before = all.filter((member) => member.state === 'none' && isPresent(member) && member.nodeId < this.#self);
    return counted.length + before.length < indexers;
  }
}
