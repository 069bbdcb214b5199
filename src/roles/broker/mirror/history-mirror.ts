/**
 * The leader's side of history replication. A *block* is a file with the ended runs from one offset range of
 * taskd.history. Newer blocks *cover* older ones: see `uncovered`. No single broker is guaranteed to have all blocks. The
 * history is the union of the blocks of all brokers, without the covered ones.
 * A repair *pass* (see mirror-term.ts) exchanges blocks with one follower, in both directions.
 *
 * A broker deletes a block only when it has other blocks that cover it. This holds even when all runs of a block have
 * expired: retention then replaces the block with an empty block that covers it. The rule has two consequences:
 * - If the leader lacks a block, the other brokers still keep their copies.
 * - A *gap*, an offset range without a block, is never the result of retention. It always means that blocks are
 *   missing. If no broker has them, the leader *closes* the gap by writing an empty block.
 */
import { listMirrorBlocks } from '../../../net/wire/methods.js';
import { type BlockRange, blockName, type Gap, gapsIn, parseBlockName, uncovered } from '../history/block-ranges.js';
import type { MirrorPeer } from './downloads.js';
import type { MirrorTerm, Repair } from './mirror-term.js';

/** How long `fetchNewest` waits for the followers' block lists. */
const newestListMs = 2_000;

/** What the mirror needs from the history store. */
export interface MirroredHistory {
  /** The number of block files. */
  count(): number;
  /** The offset from which runs are only in memory. Every lower offset should be in a block file. */
  writtenEnd(): number;
  /** Leaves out the blocks that may have erased values. They are neither read nor passed on: see block-folder.ts. */
  current(blocks: readonly BlockRange[]): BlockRange[];
  /** Adds the downloaded blocks to the store, then deletes any block that is covered by one of them. */
  adopt(): Promise<void>;
  /** Closes the gap by writing an empty block. Does nothing if the gap no longer exists. */
  close(gap: Gap): Promise<void>;
}

export class HistoryMirror {
  readonly #mirrorTerm: MirrorTerm;
  readonly #history: MirroredHistory;
  /** For each follower, the gaps that remained after the last repair pass with that follower. */
  readonly #unfilled = new Map<MirrorPeer, readonly Gap[]>();
  #repairs: readonly Repair[] = [];

  constructor(mirrorTerm: MirrorTerm, history: MirroredHistory) {
    this.#mirrorTerm = mirrorTerm;
    this.#history = history;
  }

  start(): void {
    this.#repairs = this.#mirrorTerm.repair(this.#mirrorTerm.peers, {
      count: () => this.#history.count(),
      pass: (repair) => this.#pass(repair, repair.peer!),
    });
  }

  /** Call this when the leader's folder has a new block. */
  added(): void {
    for (const repair of this.#repairs) repair.request(1);
  }

  /**
   * Finds the newest block that any reachable follower has, and downloads it if it extends beyond the offset `end`.
   * Never rejects.
   */
  async fetchNewest(end: number): Promise<void> {
    const { peers, downloads, lifetime } = this.#mirrorTerm;
    const up = peers.filter((peer) => peer.isUp());
    const lists = await Promise.all(up.map((peer) => this.#blocksOf(peer, newestListMs).catch(() => [])));
    const newest = uncovered(lists.flat(), (range) => range).at(-1);
    if (newest === undefined || newest.end <= end) return;
    // Ignore a failure, because a later pass downloads the block.
    await downloads.copy(lifetime, [blockName(newest)], { isBackground: false }).catch(() => {});
  }

  /**
   * Runs a pass with each follower now. Returns those that may still lack a block or have an outdated one, and whether
   * the voters among them are a majority of the cluster's.
   */
  async settle(): Promise<{ brokers: number[]; isMajority: boolean }> {
    const { peers } = this.#mirrorTerm;
    const pass = async (peer: MirrorPeer): Promise<boolean> =>
      peer.isUp() && (await this.#pass({ missing: 0 }, peer).catch(() => false));
    // A second pass spreads what the first has got from another follower.
    const isDone = await Promise.all(peers.map(async (peer) => (await pass(peer)) || pass(peer)));
    const lacking = peers.filter((_, i) => !isDone[i]);
    const voters = (some: readonly MirrorPeer[]): number => some.filter((peer) => peer.isVoter()).length;
    return { brokers: lacking.map(({ id }) => id), isMajority: 2 * voters(lacking) > voters(peers) };
  }

  /** Resolves with true if the follower now has all blocks, and no outdated one. */
  async #pass(repair: Pick<Repair, 'missing'>, peer: MirrorPeer): Promise<boolean> {
    const { folder, downloads, lifetime } = this.#mirrorTerm;
    const theirs = await this.#blocksOf(peer, listMirrorBlocks.deadlineMs);
    // Read `writtenEnd` before listing the folder. Otherwise a block that is written meanwhile would look like a gap.
    const writtenEnd = this.#history.writtenEnd();
    const own = await folder.blocks();
    const all = uncovered([...own, ...theirs], (range) => range);
    const wanted = lackedBy(own, all).reverse();
    repair.missing = wanted.length + lackedBy(theirs, all).length;
    let isReachable = true;
    let unfetched = wanted.length;
    for (const name of wanted) {
      const [failure] = await downloads.copy(lifetime, [name], { isBackground: true });
      if (failure === 'unreachable') isReachable = false;
      if (failure !== undefined) continue;
      repair.missing--;
      unfetched--;
      for (const other of this.#repairs) if (other !== repair) other.request();
    }
    await this.#history.adopt();
    const current = this.#history.current(await folder.blocks());
    const gaps = gapsIn(current, writtenEnd);
    // Ignore gaps that appeared after `own` was listed, because this pass didn't try to fill them.
    const earlier = gapsIn(this.#history.current(own), writtenEnd);
    const unfilled = gaps.filter((gap) => earlier.some(({ base, end }) => base <= gap.base && gap.end <= end));
    this.#unfilled.set(peer, isReachable ? unfilled : []);
    await this.#closeGaps(gaps);

    const offered = lackedBy(
      theirs,
      uncovered([...current, ...theirs], (range) => range),
    );
    repair.missing = unfetched + offered.length;
    let failed = 0;
    for (const name of offered) {
      if ((await this.#mirrorTerm.copyTo(peer, [name])) > 0) failed++;
      else repair.missing--;
    }
    // List the follower's blocks again. This also makes the follower delete blocks that are now redundant.
    const left = offered.length > 0 ? await this.#blocksOf(peer, listMirrorBlocks.deadlineMs) : theirs;
    return isReachable && failed === 0 && gaps.length === 0 && this.#history.current(left).length === left.length;
  }

  /** Closes the gaps that no follower can fill. */
  async #closeGaps(gaps: readonly Gap[]): Promise<void> {
    for (const gap of gaps) {
      const lacksIt = (peer: MirrorPeer): boolean =>
        this.#unfilled.get(peer)?.some(({ base, end }) => base === gap.base && end === gap.end) ?? false;
      if (this.#mirrorTerm.peers.every(lacksIt)) await this.#history.close(gap);
    }
  }

  async #blocksOf({ caller }: MirrorPeer, deadlineMs: number): Promise<BlockRange[]> {
    const { lifetime, term } = this.#mirrorTerm;
    const call = caller.call(listMirrorBlocks, { term }, { deadlineMs });
    const text = await lifetime.wait(call.then(({ payload }) => Buffer.from(payload).toString()));
    return text.split('\n').flatMap((name) => parseBlockName(name) ?? []);
  }
}

/** Returns the names of the blocks in `all` that are not in `present`. */
function lackedBy(present: readonly BlockRange[], all: readonly BlockRange[]): string[] {
  const names = new Set(present.map(blockName));
  return all.map(blockName).filter((name) => !names.has(name));
}
