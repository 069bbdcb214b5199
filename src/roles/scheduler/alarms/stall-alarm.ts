/**
 * Raises an alarm while this scheduler can't read or write the logs of its shards.
 *
 * Checks begin before the scheduler has any shards, because waiting for a broker also counts as a stall.
 */

import type { AlarmOutlet } from '../../../model/alarm-rules.js';
import type { Runtime } from '../../../runtime/runtime.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { DirectAlarm, type Finding } from './direct-alarm.js';

export type WatchedShard = Pick<ShardDriver, 'isCurrent' | 'isDamaged' | 'isWriting' | 'loadedBatches'> & {
  readonly core: Pick<ShardDriver['core'], 'nextOffset'>;
  readonly staleGuard?: Pick<ShardDriver['staleGuard'], 'isBehind'>;
};

export class StallAlarm extends DirectAlarm {
  /** Undefined until the scheduler has found its topics. */
  #shards: readonly WatchedShard[] | undefined;
  /**
   * Each shard's `nextOffset` at the last check. A shard has no entry while it is loading, that is, until a check first
   * finds it caught up with its log.
   */
  #offsets: (number | undefined)[] = [];
  /** Total progress of all loading shards at the last check. Used only to detect whether loading has advanced. */
  #loaded = 0;

  constructor(runtime: Runtime, outlet: AlarmOutlet) {
    super(runtime, outlet, 'stalled', () => this.#find());
  }

  /** Sets the shards to check. Call this whenever the scheduler loads its shards from scratch. */
  watch(shards: readonly WatchedShard[]): void {
    this.#shards = shards;
    this.#offsets = [];
    this.#loaded = 0;
  }

  #find(): Finding {
    let isStalled = false;
    let isLoading = this.#shards === undefined;
    let loaded = 0;
    this.#shards?.forEach(
      ({ isCurrent, isDamaged, isWriting, loadedBatches, staleGuard, core: { nextOffset } }, shard) => {
        const before = this.#offsets[shard];
        // A shard is stalled if it hasn't advanced since the last check, although it is writing or is not caught up.
        const isExcused = isDamaged || staleGuard?.isBehind;
        if (before === nextOffset && !isExcused && (isWriting || !isCurrent)) isStalled = true;
        if (isCurrent || before !== undefined) this.#offsets[shard] = nextOffset;
        else if (!isExcused) {
          isLoading = true;
          loaded += nextOffset + loadedBatches;
        }
      },
    );
    // Shards share a connection and a thread while they load. So loading is stalled only if none of them advances.
    if (isLoading && loaded === this.#loaded) isStalled = true;
    this.#loaded = loaded;
    return isStalled ? 'bad' : isLoading ? 'unknown' : 'good';
  }
}
