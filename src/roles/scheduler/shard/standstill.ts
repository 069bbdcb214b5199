/**
 * In a *standstill*, a shard's log is kept from its reader, so that sliced work has the state to itself: a state that
 * is being frozen, or a record that concerns many runs. The reader then gets everything in the log's order.
 *
 * A standstill can last longer than a lease, and a ping may be answered only if no other scheduler has taken the shard.
 * So a second subscription, the *lookout*, reads ahead and keeps nothing. It ends when the reader has caught up again.
 *
 * The log is also kept back until the next turn of the event loop, when the shards have replayed for long in this one.
 *
 * The shard decides nothing meanwhile, and its queries wait (see queries/paused-calls.ts). Submissions and reports are
 * stored, and pings are answered. Timers need no standstill: each call of `decide` handles a bounded number.
 *
 * | work                                                      | meanwhile                                         |
 * | --------------------------------------------------------- | ------------------------------------------------- |
 * | a scan that only reads                                    | everything goes on, so the state changes under it |
 * | freezing the state, and encoding its sections on the heap | the shard stands still                            |
 * | reading a frozen state                                    | everything goes on                                |
 * | a takeover, and other records with a `slicedEffect`       | the shard stands still, in each scheduler         |
 * | loading a checkpoint                                      | the core is half built, and nothing may read it   |
 */

import { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock, Timer } from '../../../runtime/clock.js';
import { isTurnLong } from '../../../runtime/slices.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { CommittedBatch, LogReader, LogSubscription, TaskLog } from '../../../storage/state-machine/task-log.js';

/** A shorter standstill needs no lookout. */
const lookoutAfterMs = 250;

/** `lowMemory` is a checkpoint without room for copies, and `record` one that concerns many runs. */
export type StandstillCause = 'checkpoint' | 'lowMemory' | 'lowDisk' | 'artifacts' | 'record';

export type ShardReader = LogReader & Required<Pick<LogReader, 'preview'>>;

export interface StandstillHost {
  /** The offset after the last record that is completely replayed. */
  nextOffset(): number;
  /** False while the shard loads. It serves nobody then, and so needs no lookout. */
  isLoaded(): boolean;
  began(): void;
  /** Like `LogReader.caughtUp`, for the lookout. */
  lookedAhead(beganMs: number): void;
  ended(): void;
}

export class Standstill {
  readonly #clock: Clock;
  readonly #log: TaskLog;
  readonly #host: StandstillHost;
  #subscription: LogSubscription | undefined;
  #cause: StandstillCause | undefined;
  #isPostponed = false;
  #isHeldByReader = false;
  /** What has arrived in spite of the hold, and the work that waits for a standstill of its own. */
  #waiting: (() => void)[] = [];
  #endedMs = 0;
  /** Set until the lookout has ended. */
  #lookoutTimer: Timer | undefined;
  #lookout: LogSubscription | undefined;
  /** The offset of the last Acquire that a lookout has seen. */
  #acquireAt = -1;

  constructor(clock: Clock, log: TaskLog, host: StandstillHost) {
    this.#clock = clock;
    this.#log = log;
    this.#host = host;
  }

  get isOn(): boolean {
    return this.#cause !== undefined;
  }

  /** Undefined unless a standstill is on. */
  get cause(): StandstillCause | undefined {
    return this.#cause;
  }

  get #isHolding(): boolean {
    return this.isOn || this.#isPostponed;
  }

  /** True if the lookout has seen an Acquire that is not replayed yet. */
  get isAcquireAhead(): boolean {
    return this.#acquireAt >= this.#host.nextOffset();
  }

  /** Like `TaskLog.read`. Only one such subscription may be open. `first` are batches from `offset` on that were read already. */
  read(offset: number, reader: ShardReader, first: readonly CommittedBatch[] = []): LogSubscription {
    let isClosed = false;
    const pass = (event: () => void): void => {
      if (this.#isHolding) this.#waiting.push(() => isClosed || event());
      else event();
    };
    const last = first.at(-1);
    const subscription = this.#log.read(last === undefined ? offset : last.baseOffset + last.records.length, {
      ...reader,
      batch: (batch) => {
        if (!this.#isHolding && isTurnLong(this.#clock)) this.#postpone();
        pass(() => reader.batch(batch));
      },
      preview: (batch) => !this.#isHolding && this.#waiting.length === 0 && reader.preview(batch),
      caughtUp: (nextOffset, beganMs) =>
        pass(() => {
          if (beganMs >= this.#endedMs) this.#endLookout();
          reader.caughtUp(nextOffset, beganMs);
        }),
      lost: (logStart, error) => pass(() => reader.lost(logStart, error)),
    });
    this.#subscription = subscription;
    this.#isHeldByReader = false;
    if (last !== undefined) this.#postpone();
    for (const each of first) pass(() => reader.batch(each));
    return {
      isRemote: subscription.isRemote,
      isAtEnd: () => !this.#isHolding && this.#waiting.length === 0 && subscription.isAtEnd?.() === true,
      poke: (isWaiting) => {
        this.#lookout?.poke();
        if (!this.isOn) subscription.poke(isWaiting);
      },
      hold: (isHeld) => {
        this.#isHeldByReader = isHeld;
        if (!this.#isHolding) subscription.hold(isHeld);
      },
      close: () => {
        isClosed = true;
        this.#subscription = undefined;
        this.#endLookout();
        subscription.close();
      },
    };
  }

  /** Calls `work` in a standstill that lasts until its promise has settled. It begins now, unless another one is on. */
  during<T>(cause: StandstillCause, work: () => Promise<T>): Promise<T> {
    return new Promise((resolve) => {
      const run = async (): Promise<T> => {
        this.begin(cause);
        try {
          return await work();
        } finally {
          // Replay goes on there, and its errors must not pass for those of the work.
          await new Promise<void>((done) =>
            this.#clock.defer(() => {
              done();
              this.end();
            }),
          );
        }
      };
      if (this.isOn) this.#waiting.push(() => resolve(run()));
      else resolve(run());
    });
  }

  /** No standstill may be on. None is while the reader gets a batch. */
  begin(cause: StandstillCause): void {
    this.#cause = cause;
    this.#host.began();
    if (this.#subscription === undefined) return;
    this.#subscription.hold(true);
    if (this.#host.isLoaded()) this.#lookoutTimer ??= this.#clock.timer(lookoutAfterMs, () => this.#lookAhead());
  }

  end(): void {
    this.#cause = undefined;
    this.#endedMs = this.#clock.monotonicMs();
    this.#passWaiting();
    this.#host.ended();
    if (!this.isOn) this.#subscription?.poke();
  }

  #postpone(): void {
    this.#isPostponed = true;
    this.#subscription?.hold(true);
    this.#clock.defer(() => {
      this.#isPostponed = false;
      this.#passWaiting();
    });
  }

  /** Passes at least one event, so that no shard starves. */
  #passWaiting(): void {
    let passed = 0;
    while (!this.#isHolding && passed < this.#waiting.length) {
      if (isTurnLong(this.#clock) && passed > 0) this.#postpone();
      else this.#waiting[passed++]!();
    }
    this.#waiting = this.#waiting.slice(passed);
    if (!this.#isHolding) this.#subscription?.hold(this.#isHeldByReader);
  }

  #lookAhead(): void {
    this.#lookout = this.#log.read(this.#host.nextOffset(), {
      batch: ({ batchClass, records }) => {
        if (batchClass !== BatchClass.OWNER) return;
        for (const { type, offset } of records) if (type === taskd.RecordType.ACQUIRE) this.#acquireAt = offset;
      },
      caughtUp: (_nextOffset, beganMs) => this.#host.lookedAhead(beganMs),
      // The reader will meet the same problem.
      lost: () => {},
    });
    this.#lookout.poke();
  }

  #endLookout(): void {
    this.#lookoutTimer?.cancel();
    this.#lookout?.close();
    this.#lookoutTimer = this.#lookout = undefined;
  }
}
