/**
 * Assigns shards to schedulers. Each scheduler writes heartbeats (*beats*) to the topic `PREFIX.schedulers`, and reads
 * all beats back. The beats carry the *plan*, which says who owns each shard. The rules are in shard-plan.ts.
 */
import { ErrorCode, TaskdError } from '../../base/errors.js';
import {
  type AssignedScheduler,
  type GroupMember,
  ShardLoads,
} from '../../roles/scheduler/assignment/scheduler-group.js';
import type { Clock } from '../../runtime/clock.js';
import { elapse } from '../../runtime/waiting.js';
import { BatchClass } from '../../storage/batch/header.js';
import type { StoredRecord } from '../../storage/batch/record.js';
import type { LogSubscription, TaskLog } from '../../storage/state-machine/task-log.js';
import { jsonOf, jsonRecord } from './cluster-record.js';
import type { IndexReport } from './indexer-choice.js';
import type { OwnIndex } from './own-index.js';
import { type Beat, beatMs, type Plan, ShardPlanner } from './shard-plan.js';

/**
 * When a scheduler reads back one of its own beats, it has also read every plan that was written before it sent that
 * beat. If the last such beat was sent more than this long ago, the plan could be outdated, so `isMine` returns
 * undefined.
 */
const unknownMs = 5_000;
/**
 * A scheduler that can't read a shard's log for this long announces that it is leaving. The others then take over its
 * shards, because they might still reach the Kafka broker that has the log. If all schedulers are leaving, none
 * proposes a new plan, so each keeps its shards.
 */
const troubleMsMax = 15_000;
/** How long `runningSchedulers` waits for beats. */
const listenMs = 3 * beatMs;

/**
 * A beat as it is stored in the log. `nonce` identifies the process that sent it. `sentMs` is the send time on that
 * process's monotonic clock, and is meaningless to other processes.
 */
type StampedBeat = Beat & { readonly nonce: number; readonly sentMs: number; readonly index?: IndexReport | undefined };

const beatOf = (record: StoredRecord): StampedBeat | undefined => jsonOf(record) as StampedBeat | undefined;

/** Resolves with the node ids of the schedulers that are currently writing beats. */
export async function runningSchedulers(log: TaskLog, clock: Clock): Promise<string[]> {
  const from = await log.offsetAt(Number.MAX_SAFE_INTEGER);
  const endMs = clock.monotonicMs() + listenMs;
  const members = new Set<string>();
  await elapse(clock, listenMs);
  return new Promise((resolve, reject) => {
    const subscription = log.read(from, {
      batch({ records }) {
        for (const beat of records.map(beatOf)) {
          if (beat?.isLeaving) members.delete(beat.member);
          else if (beat !== undefined) members.add(beat.member);
        }
      },
      caughtUp(_next, beganMs) {
        if (beganMs < endMs) return;
        subscription.close();
        resolve([...members]);
      },
      lost: (_start, error) => reject(error),
      trouble(error) {
        subscription.close();
        reject(error);
      },
    });
  });
}

export class BeatAssignment implements GroupMember {
  readonly planner: ShardPlanner;
  readonly #clock: Clock;
  readonly #log: TaskLog;
  readonly #member: string;
  readonly #nonce: number;
  readonly #shards: readonly { readonly troubleMs: number }[];
  readonly #loads: ShardLoads;
  readonly #index: OwnIndex | undefined;
  #subscription: LogSubscription | undefined;
  #changed: () => void = () => {};
  /**
   * This scheduler reads back its own beats. This is the send time of the last one that it has read. The plan is known
   * to be current as of that time.
   */
  #confirmedMs = Number.NEGATIVE_INFINITY;
  /** True after a new plan was read, until this scheduler reads back its next beat. */
  #isNew = false;
  #isStopped = false;

  constructor(
    clock: Clock,
    log: TaskLog,
    scheduler: AssignedScheduler,
    shards: readonly { readonly troubleMs: number }[],
    nonce: number,
    index?: OwnIndex,
  ) {
    this.#index = index;
    this.#clock = clock;
    this.#log = log;
    this.#member = scheduler.nodeId;
    this.#nonce = nonce;
    this.#shards = shards;
    this.#loads = new ShardLoads(clock, scheduler.leasesTotal);
    this.planner = new ShardPlanner(scheduler.nodeId, shards.length);
  }

  start(changed: () => void): void {
    this.#changed = changed;
    void this.#run();
  }

  isMine(shard: number, sinceMs: number): boolean | undefined {
    const isKnown = this.planner.plan !== undefined && this.#clock.monotonicMs() - this.#confirmedMs <= unknownMs;
    return isKnown ? this.planner.ownerOf(shard) === this.#member && this.#confirmedMs >= sinceMs : undefined;
  }

  /** Assigns a shard to a scheduler, until the next rebalance. */
  async move(shard: number, member: string): Promise<void> {
    const plan = shard < this.#shards.length ? this.planner.moved(shard, member) : undefined;
    if (plan === undefined)
      throw new TaskdError(ErrorCode.NOT_FOUND, `there is no scheduler "${member}", or no shard ${shard}`);
    await this.#write({ plan });
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#subscription?.close();
    await this.#write({ isLeaving: true }).catch(() => {});
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      const due = elapse(this.#clock, beatMs);
      // Ignore errors: `#log` has already reported them, and the next iteration tries again.
      await this.#beat().catch(() => {});
      await due;
    }
  }

  async #beat(): Promise<void> {
    if (this.#subscription === undefined) {
      const end = await this.#log.offsetAt(Number.MAX_SAFE_INTEGER);
      if (this.#isStopped) return;
      this.#subscription = this.#log.read(end, {
        batch: ({ records }) => records.forEach(this.#read),
        caughtUp: () => {},
        lost: () => {
          this.#subscription = undefined;
        },
      });
    }
    if (this.#shards.some(({ troubleMs }) => troubleMs > troubleMsMax)) return this.#write({ isLeaving: true });
    const mine = [...this.#shards.keys()].filter((shard) => this.planner.ownerOf(shard) === this.#member);
    const loads = this.#loads.measure(mine).map((load, i) => [mine[i]!, load] as const);
    await this.#write({ plan: this.planner.next(), loads });
  }

  async #write(fields: { readonly plan?: Plan | undefined } & Omit<Beat, 'member'>): Promise<void> {
    const beat: StampedBeat = {
      member: this.#member,
      nonce: this.#nonce,
      sentMs: this.#clock.monotonicMs(),
      index: this.#index?.report(),
      ...fields,
    };
    await this.#log.append([jsonRecord(beat)], BatchClass.OWNER, []);
  }

  readonly #read = (record: StoredRecord): void => {
    const beat = beatOf(record);
    if (beat === undefined) return;
    const isNew = this.planner.read(beat, record.offset, this.#clock.monotonicMs());
    const isOwn = beat.nonce === this.#nonce && beat.member === this.#member;
    if (beat.index && (isOwn || beat.member !== this.#member))
      this.#index?.read(beat.member, beat.index, beat.isLeaving === true);
    if (isOwn) this.#confirmedMs = beat.isLeaving ? Number.NEGATIVE_INFINITY : beat.sentMs;
    if (isNew || (isOwn && this.#isNew)) this.#changed();
    this.#isNew = isNew || (this.#isNew && !isOwn);
  };
}
