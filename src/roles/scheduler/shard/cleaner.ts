/**
 * Compacts the logs of the shards that this process owns. As a result, startup time and disk usage depend on the size
 * of a shard's state, not on the shard's age. One cleaning *round* has the following steps. Each step is durable before
 * the next begins.
 *
 * 1. Write a checkpoint: first the state, split into records called *pieces*, then a Checkpoint record that lists the
 *    pieces. The state is frozen, and encoded while the shard goes on: see core/checkpoints/frozen-state.ts. If the
 *    copies outgrow the free memory, the round fails, and the shard stands still throughout the next one.
 * 2. Choose a new start of the log, the *base*. The base is never above the previous checkpoint, so the log always
 *    keeps two checkpoints. If a trim would free too little space, the round ends here.
 * 3. Find the records below the base that the state still refers to, and copy them into Carry records.
 * 4. Write a ShardHead record. After replaying it, each scheduler reads the copies instead of the originals.
 * 5. When the cleaner next checks the shard (see `checkMs`), trim the log to the base.
 *
 * A crash is safe at any step: pieces have no effect without their Checkpoint record, and Carry records have none
 * without their ShardHead. If only step 5 is missing, the next owner does it.
 *
 * Replay ignores the records of an owner that has lost the shard. A late trim by such an owner is harmless, because it
 * trims only to a base whose ShardHead has already taken effect.
 *
 * A round begins only if all runs that were evicted from memory are stored in the history. A checkpoint omits evicted
 * runs, and a restart replays only the log after the checkpoint. So after a restart, an evicted run that is missing
 * from the history could no longer be added to it.
 *
 * While the broker's disk is short of space, the passes of reclaimer.ts replace the rounds.
 *
 * A *sweep* removes the values of erased and expired runs from the log, whatever that costs. It writes a checkpoint, does a
 * round whose base is that checkpoint, trims the log, and writes an ErasuresDone. One sweep serves all erasures that were
 * relayed before it began. It is due when a client asks for it, and after `sweepMs` at the latest.
 */

import { doubledMs } from '../../../base/doubling.js';
import { loggedText } from '../../../base/logged-error.js';
import { lastAtMost, NumberList } from '../../../base/number-list.js';
import { ampleBytes } from '../../../base/pool-sizes.js';
import { eachOf, type Sliced } from '../../../base/sliced.js';
import type { HealthProblem } from '../../../model/health-problem.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { aligned, type Timer } from '../../../runtime/clock.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { elapse } from '../../../runtime/waiting.js';
import { type CopyRoom, copyRoomOf, thawed } from '../core/containers/freeze.js';
import { unsweptRunsMax } from '../core/tables/ended/erasures.js';
import type { HistoryWriter } from '../history/history-writer.js';
import type { MemoryWatch } from '../memory/memory-watch.js';
import type { ClusterJobs } from './cluster-jobs.js';
import { LogRewrite } from './log-rewrite.js';
import { PerEpoch } from './per-epoch.js';
import { Reclaimer } from './reclaimer.js';
import type { ShardDriver } from './shard-driver.js';

const MIB = 1024 * 1024;

export interface CleanerPace {
  /** How often each shard is checked. */
  readonly checkMs: number;
  /** Minimum time between the rounds of a shard. */
  readonly roundMs: number;
  /**
   * A round is due only if a new checkpoint would shorten the replay at startup by at least this many records, or by
   * `bytes`. See `startFactor`.
   */
  readonly records: number;
  /** Like `records`, but in bytes of the log. */
  readonly bytes: number;
  /** Minimum net number of bytes that a trim must free. See `Cut.gain`. */
  readonly gainBytes: number;
  /** Minimum ratio of bytes freed to bytes copied for a trim. */
  readonly freedPerCopied: number;
  /** Size of each checkpoint piece and Carry record. To read one copied record, its whole Carry must be read. */
  readonly pieceBytes: number;
}

export const cleanerPace: CleanerPace = {
  checkMs: 5_000,
  roundMs: 30_000,
  records: 50_000,
  bytes: 32 * MIB,
  gainBytes: 8 * MIB,
  freedPerCopied: 2,
  pieceBytes: 64 * 1024,
};

/**
 * A round is due when `current cost >= startFactor * checkpoint cost + margin`. The current cost is that of a start
 * now: loading the last checkpoint and replaying the log after it. The checkpoint cost is that of loading only a
 * checkpoint. `#isDue` tests this in records and in bytes, with `CleanerPace.records` or `CleanerPace.bytes` as the
 * margin.
 */
const startFactor = 3;
/** While the shard is busy, a round that is due is postponed at most this many times. */
const postponedMax = 2;
/**
 * A shard counts as busy while a write is in flight, or if its owner has made at least this many decisions since the
 * last check.
 */
const burstRecords = 10_000;
/** The longest backoff after a failed round, as a multiple of `roundMs`. */
const backoffRoundsMax = 128;
/** Failures become a problem of the cluster's health when they have gone on for this multiple of `roundMs`. */
const problemRounds = 3;
/** The share of the server's memory limit that the unwritten pieces of a checkpoint may take. */
const bufferShare = 1 / 8;
/** How often each shard is checked while the disk is short of space. */
const shortCheckMs = 1_000;
/** A pass makes the shard stand still for up to this long for each unit of the state's weight. Ten times that is left free. */
const passMsPerWeight = 0.001;

/** A sweep begins at most this long after an erasure or an expiry. */
const sweepMs = 6 * 3_600_000;
/** A sweep that was asked for waits at least this long after the last one, and at least as long as that one took. */
const sweepPauseMs = 1_000;
/** Other schedulers get this long to read up to a sweep's base before it is trimmed. Otherwise they load the shard again. */
const followMs = 200;

/** Thrown when the disk gets short during a round, whose copies might not fit. */
const interrupted = new Error('the disk is short of space');

/** What the cleaner remembers about a shard, as long as the shard's epoch stays the same. */
interface Progress {
  readonly rewrite: LogRewrite;
  /** Set while the disk is short of space. */
  reclaimer: Reclaimer | undefined;
  passAtMs: number;
  trimmedTo: number;
  roundAtMs: number;
  postponed: number;
  /** `ShardDriver.decisionsTotal` at the last check. */
  decisions: number;
  /**
   * True if another round is due even if the log doesn't grow. A trim can't go past the previous checkpoint, so the
   * space below the newest checkpoint can be freed only after one more checkpoint is written.
   */
  isOwed: boolean;
  /** True if copies have outgrown their room since the last complete round or sweep. */
  mustStandStill: boolean;
  /** Failures since the last complete round or trim. */
  failures: number;
  /** The next sweep begins no earlier than this. */
  sweepAtMs: number;
  /** A caller waits until the erasures up to this offset are swept. -1 if none has. */
  wantedAt: number;
}

/** The failed attempts to clean a shard's log. They outlast an epoch, because the attempts may be what ends the epochs. */
interface Failures {
  readonly firstMs: number;
  readonly lastMs: number;
  /** The epoch and the cause of the last one. */
  readonly epoch: number;
  readonly cause: string;
}

type History = Pick<HistoryWriter, 'hasAllEvictedRuns' | 'writtenBefore'>;

export class Cleaner {
  readonly #runtime: Runtime;
  readonly #drivers: readonly ShardDriver[];
  readonly #history: History | undefined;
  readonly #jobs: Pick<ClusterJobs, 'isErased'>;
  readonly #pace: CleanerPace;
  readonly #progress = new PerEpoch<Progress>((driver) => this.#newProgress(driver));
  readonly #failures = new WeakMap<ShardDriver, Failures>();
  /** The shards that are in a round or a trim. */
  readonly #busy = new Set<ShardDriver>();
  readonly #memory: Pick<MemoryWatch, 'copyRoomBytes'> | undefined;
  readonly #copyRoom: CopyRoom = copyRoomOf(Number.POSITIVE_INFINITY);
  #timer: Timer | undefined;
  #checks = 0;
  /** Shards take turns, because each pass or sweep counts on the same free space. */
  #isReclaiming = false;

  /** `history` is undefined if the history is turned off. */
  constructor(
    runtime: Runtime,
    drivers: readonly ShardDriver[],
    history: History | undefined,
    jobs: Pick<ClusterJobs, 'isErased'>,
    memory: Pick<MemoryWatch, 'copyRoomBytes'> | undefined,
    pace: CleanerPace,
  ) {
    this.#memory = memory;
    this.#jobs = jobs;
    this.#runtime = runtime;
    this.#drivers = drivers;
    this.#history = history;
    this.#pace = pace;
  }

  /** Starts the periodic checks. They are staggered, so that checkpoints rarely compete for time and memory. */
  start(): void {
    const checkMs = Math.min(this.#pace.checkMs, this.#drivers.some(isShort) ? shortCheckMs : Number.POSITIVE_INFINITY);
    this.#timer = this.#runtime.clock.timer(aligned(this.#runtime.clock, checkMs / this.#drivers.length), () => {
      this.start();
      if (this.#isReclaiming) return;
      const driver = this.#drivers[this.#checks++ % this.#drivers.length]!;
      if (driver.state === 'active' && !this.#busy.has(driver)) void this.#check(driver);
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Asks for a sweep of the relayed erasures up to `offset`. Call it until they are swept. Returns what they wait for. */
  sweepSoon(driver: ShardDriver, offset: number): string {
    const progress = this.#progress.of(driver);
    progress.wantedAt = Math.max(progress.wantedAt, offset);
    if (driver.state === 'active' && !this.#busy.has(driver) && this.#isSweepDue(driver, progress))
      void this.#check(driver);
    const failures = this.#failuresOf(driver);
    if (failures !== undefined) return `its log could not be cleaned: ${failures.cause}`;
    if (!this.#hasHistory(driver)) return 'the history lacks some of its ended runs';
    const behind = this.#drivers.find(({ isCurrent, isDamaged }) => !isCurrent && !isDamaged);
    return behind === undefined ? 'its log is being cleaned' : `the log of shard ${behind.shard} is being read`;
  }

  /** The memory for the copies of frozen states. Undefined if there is none, so that a shard must stand still instead. */
  copyRoom(): CopyRoom | undefined {
    const room = this.#copyRoom;
    // The copies of a freeze would count twice: they are measured, and are taken from the room.
    if (this.#memory !== undefined && room.freezes === 0) room.bytes = this.#memory.copyRoomBytes;
    return room.bytes > 0 ? room : undefined;
  }

  /** For the health of the cluster, and so for its alarm. */
  problems(): HealthProblem[] {
    return this.#drivers.flatMap((driver) => {
      const failures = driver.state === 'active' ? this.#failuresOf(driver) : undefined;
      if (failures === undefined || failures.lastMs - failures.firstMs < problemRounds * this.#pace.roundMs) return [];
      const text = `the checkpoints of shard ${driver.shard} keep failing, so its log grows and a start takes longer: ${failures.cause}`;
      return [{ key: `checkpoint:${driver.shard}`, text, isShared: true }];
    });
  }

  /** A checkpoint of a later epoch ends the failures. */
  #failuresOf(driver: ShardDriver): Failures | undefined {
    const failures = this.#failures.get(driver);
    return failures && failures.epoch >= (driver.core.checkpoints.space.checkpoint?.epoch ?? 0) ? failures : undefined;
  }

  get #bufferBytes(): number {
    return bufferShare * (this.#runtime.memoryLimitBytes ?? ampleBytes);
  }

  async #check(driver: ShardDriver): Promise<void> {
    const progress = this.#progress.of(driver);
    const { base } = driver.core.checkpoints.space;
    if (!isShort(driver)) progress.reclaimer = undefined;
    // Each epoch begins with a trim, which says nothing about the failures of earlier ones.
    const isTrim = base > progress.trimmedTo;
    this.#busy.add(driver);
    try {
      if (isTrim) await trim(driver, progress);
      else if (this.#isSweepDue(driver, progress)) await this.#sweep(driver, progress);
      else if (isShort(driver)) {
        await this.#reclaim(driver, progress);
        // A pass that found nothing to do says nothing about earlier failures.
        if (driver.core.checkpoints.space.base === base) return;
      } else if (this.#isDue(driver, progress)) await this.#round(driver, progress);
      else return;
      progress.failures = 0;
      if (!isTrim) progress.mustStandStill = false;
      if (!isTrim || this.#failures.get(driver)?.epoch === progress.rewrite.epoch) this.#failures.delete(driver);
    } catch (error) {
      if (error === interrupted) return;
      if (error === thawed) {
        this.#runtime.logger.info(
          { shard: driver.shard },
          `${thawed.message}: the shard pauses for its next checkpoint`,
        );
        progress.mustStandStill = true;
        return;
      }
      if (progress.rewrite.isOwner && progress.failures === 0) {
        const fields = { shard: driver.shard, error: loggedText(error) };
        this.#runtime.logger.warn(fields, 'the log of a shard could not be cleaned; trying again');
      }
      // Back off, because each failed round may add another checkpoint to the log.
      const waitMs = doubledMs(this.#pace.roundMs, backoffRoundsMax * this.#pace.roundMs, progress.failures++);
      // Only a success ends the failures, so a round is due even if the disk has room again.
      progress.isOwed ||= isShort(driver);
      const lastMs = this.#runtime.clock.monotonicMs();
      const firstMs = this.#failuresOf(driver)?.firstMs ?? lastMs;
      this.#failures.set(driver, { firstMs, lastMs, epoch: progress.rewrite.epoch, cause: loggedText(error) });
      progress.sweepAtMs = progress.roundAtMs = this.#runtime.clock.monotonicMs() + waitMs;
      progress.passAtMs = this.#runtime.clock.monotonicMs() + this.#pace.checkMs;
    } finally {
      this.#busy.delete(driver);
    }
  }

  #newProgress(driver: ShardDriver): Progress {
    // A trim needs two checkpoints, and the previous owner may have written only the first. If its checkpoint doesn't
    // say whether a trim is worthwhile, assume so for a large log.
    const { checkpoint, keptBytes, base } = driver.core.checkpoints.space;
    const isLarge = checkpoint !== undefined && keptBytes >= this.#pace.gainBytes + startFactor * checkpoint.bytes;
    const isOwed = checkpoint?.wantedBase == null ? isLarge : checkpoint.wantedBase > base;
    const progress: Progress = {
      rewrite: new LogRewrite(this.#runtime.clock, driver, this.#pace.pieceBytes, {
        copyRoom: () => (progress.mustStandStill ? undefined : this.copyRoom()),
        addInputs: (offsets) => this.#addInputs(driver, offsets),
      }),
      reclaimer: undefined,
      passAtMs: 0,
      trimmedTo: 0,
      roundAtMs: 0,
      postponed: 0,
      decisions: 0,
      isOwed,
      mustStandStill: false,
      failures: 0,
      sweepAtMs: 0,
      wantedAt: -1,
    };
    return progress;
  }

  async #reclaim(driver: ShardDriver, progress: Progress): Promise<void> {
    const { clock } = this.#runtime;
    if (clock.monotonicMs() < progress.passAtMs || !this.#mayRewrite(driver, progress)) return;
    const { space } = driver.core.checkpoints;
    const { base } = space;
    this.#isReclaiming = true;
    try {
      await this.#reclaimerOf(driver, progress).pass(driver.log.pressure!);
    } finally {
      this.#isReclaiming = false;
      // A sweep leaves a single checkpoint. Write the second one when there is room.
      progress.isOwed ||= space.base > base;
    }
    progress.passAtMs = clock.monotonicMs() + 10 * passMsPerWeight * driver.core.checkpoints.weight;
  }

  #reclaimerOf(driver: ShardDriver, progress: Progress): Reclaimer {
    return (progress.reclaimer ??= new Reclaimer(this.#runtime, driver, progress.rewrite, {
      logBytes: () => this.#drivers.reduce((sum, { core }) => sum + core.checkpoints.space.keptBytes, 0),
      historyEnd: () => this.#history?.writtenBefore(driver) ?? Number.POSITIVE_INFINITY,
      hasHistory: () => this.#history?.hasAllEvictedRuns(driver) ?? true,
    }));
  }

  /** True if a checkpoint loses no run for the history. A low disk takes no history, so waiting for it would never end. */
  #hasHistory(driver: ShardDriver): boolean {
    return driver.log.pressure?.wasLow === true || (this.#history?.hasAllEvictedRuns(driver) ?? true);
  }

  #isSweepDue(driver: ShardDriver, progress: Progress): boolean {
    const { erasures, views } = driver.core;
    const { sweptBefore, unsweptRuns, unsweptSinceMs } = erasures;
    const monoMs = this.#runtime.clock.monotonicMs();
    if (!erasures.needsSweep || monoMs < progress.sweepAtMs || this.#isReclaiming) return false;
    // The relay still needs the records of its erasures.
    if (!erasures.isRelayed(Math.max(sweptBefore, progress.wantedAt))) return false;
    // A clock that was set back must not postpone the sweep.
    const isOld = Math.abs(views.logTimeMs(monoMs) - unsweptSinceMs) >= sweepMs;
    const isDue =
      progress.wantedAt >= sweptBefore ||
      ((isOld || unsweptRuns >= unsweptRunsMax / 2) && erasures.unrelayed.length === 0);
    return isDue && this.#hasHistory(driver) && this.#mayRewrite(driver, progress);
  }

  async #sweep(driver: ShardDriver, progress: Progress): Promise<void> {
    const { clock, logger } = this.#runtime;
    const { erasures, nextOffset } = driver.core;
    const { rewrite } = progress;
    const sweptBefore = erasures.unrelayed[0]?.cause ?? nextOffset;
    const beganMs = clock.monotonicMs();
    this.#isReclaiming = true;
    try {
      if (isShort(driver)) {
        const hadRoom = await this.#reclaimerOf(driver, progress).sweep(driver.log.pressure!);
        progress.isOwed = true;
        if (!hadRoom) throw new Error('the disk has no room for a checkpoint and the copies: free some space');
      } else await this.#sweepAtOnce(driver, progress);
    } finally {
      this.#isReclaiming = false;
      progress.sweepAtMs = clock.monotonicMs() + Math.max(sweepPauseMs, clock.monotonicMs() - beganMs);
    }
    const value = taskd.ErasuresDone.encode({ epoch: rewrite.epoch, sweptBefore }).finish();
    await rewrite.append([{ type: taskd.RecordType.ERASURES_DONE, value }]);
    logger.info({ shard: driver.shard }, 'erased and expired runs were removed from the log of a shard');
  }

  async #sweepAtOnce(driver: ShardDriver, progress: Progress): Promise<void> {
    const { clock } = this.#runtime;
    const { rewrite } = progress;
    const taken = await rewrite.takeCheckpoint(this.#bufferBytes);
    const base = taken.about.asOf;
    await rewrite.writeCheckpoint(taken);
    await rewrite.replayed();
    for (let waitedMs = 0; !this.#hasHistory(driver) || !this.#mayRewrite(driver, progress); waitedMs += followMs) {
      if (waitedMs >= this.#pace.checkMs) throw new Error('the history or another shard is behind');
      await elapse(clock, followMs);
    }
    await this.#round(driver, progress, base);
    await rewrite.replayed();
    if (driver.core.checkpoints.space.base !== base)
      throw new Error(`the new start ${base} of the log has not taken effect`);
    await elapse(clock, followMs);
    await trim(driver, progress);
  }

  *#addInputs({ shard }: ShardDriver, offsets: NumberList): Sliced {
    const isErased = (input: taskd.Input, appId: number): boolean => this.#jobs.isErased(input, appId);
    for (const each of this.#drivers) {
      yield* eachOf(each.core.checkpoints.inputsFrom(shard, isErased), (offset) => offsets.push(offset));
    }
  }

  #mayRewrite(driver: ShardDriver, { rewrite }: Progress): boolean {
    // Wait until the last round's records are replayed. Otherwise replay might have applied the round's Carry records
    // but not yet its ShardHead. A checkpoint taken at that moment would omit those Carry records.
    if (driver.core.nextOffset < rewrite.writtenTo || driver.standstill.isOn) return false;
    // Jobs in other shards can use results in this shard's log as inputs, and those results must be kept. Only the
    // other shards know which results they need, so wait until every undamaged shard is up to date.
    return this.#drivers.every((each) => each.isCurrent || each.isDamaged);
  }

  #isDue(driver: ShardDriver, progress: Progress): boolean {
    const isBusy = driver.isWriting || driver.decisionsTotal - progress.decisions >= burstRecords;
    progress.decisions = driver.decisionsTotal;
    if (this.#runtime.clock.monotonicMs() < progress.roundAtMs) return false;
    if (this.#history?.hasAllEvictedRuns(driver) === false || !this.#mayRewrite(driver, progress)) return false;
    const { checkpoints, nextOffset } = driver.core;
    const { asOf = 0, weight = 0, bytes = 0, logBytes = 0 } = checkpoints.space.checkpoint ?? {};
    const isDue =
      progress.isOwed ||
      checkpoints.space.bytes - logBytes >= this.#pace.bytes + startFactor * bytes ||
      weight + nextOffset - asOf >= this.#pace.records + startFactor * checkpoints.weight;
    return isDue && (!isBusy || ++progress.postponed > postponedMax);
  }

  /** `sweptBase` is the base that a sweep needs. Without it, the round chooses one. */
  async #round(driver: ShardDriver, progress: Progress, sweptBase?: number): Promise<void> {
    const { clock, logger } = this.#runtime;
    const { space } = driver.core.checkpoints;
    const { rewrite } = progress;
    const { gainBytes, freedPerCopied } = this.#pace;
    const beganMs = clock.monotonicMs();
    progress.roundAtMs = beganMs + this.#pace.roundMs;
    progress.postponed = 0;
    rewrite.beforeAppend = () => {
      if (isShort(driver)) throw interrupted;
    };
    try {
      const offsets = new NumberList();
      const taken = await rewrite.takeCheckpoint(this.#bufferBytes, offsets);
      const { asOf, bytes } = taken.about;
      const previousAsOf = space.checkpoint?.asOf ?? 0;
      await rewrite.writePieces(taken);
      const needed = await rewrite.inSlices(offsets.takeSortedSet());
      const cut = space.bestCut(needed, previousAsOf, freedPerCopied);
      // Another round is owed only if its trim would gain at least `gainMin` bytes more than this round's trim. `gainMin`
      // includes the size of two checkpoints. Otherwise the checkpoints that each round writes could be reason enough for
      // the next round.
      const gainMin = gainBytes + 2 * bytes;
      const isWorthwhile = cut.gain >= gainBytes;
      const nextCut = space.bestCut(needed, asOf, freedPerCopied);
      const isOwed = nextCut.gain - (isWorthwhile ? cut.gain : 0) >= gainMin;
      const base = sweptBase ?? (isWorthwhile ? cut.base : undefined);
      await rewrite.writeCheckpoint(taken, isOwed ? nextCut.base : (base ?? 0));
      logger.debug({ shard: driver.shard, asOf, bytes, pauseMs: rewrite.pauseMs }, 'checkpoint written');
      if (base !== undefined) await rewrite.moveBase(base, needed.subarray(0, lastAtMost(needed, base - 1) + 1), false);
      progress.isOwed = isOwed;
    } finally {
      rewrite.beforeAppend = () => {};
    }
  }
}

async function trim(driver: ShardDriver, progress: Progress): Promise<void> {
  const { base } = driver.core.checkpoints.space;
  await driver.log.trimBefore(base);
  progress.trimmedTo = base;
}

/** True if the reclaimer is in charge of the shard's log. */
function isShort({ log }: ShardDriver): boolean {
  return log.pressure !== undefined;
}
