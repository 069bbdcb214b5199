/**
 * Tells all receivers when this scheduler can't read or write the logs of its shards, and when it can again.
 *
 * The alarm starts before the scheduler has any shards, because the wait for a broker counts as a stall too.
 */
import type { Runtime } from '../../runtime/runtime.js';
import type { ShardDriver } from '../shard-driver.js';
import type { AlarmOutlet } from './alarm-rules.js';
import { DirectAlarm, type Finding } from './direct-alarm.js';

export type WatchedShard = Pick<ShardDriver, 'isCurrent' | 'isDamaged' | 'isWriting' | 'loadedBatches'> & {
  readonly core: Pick<ShardDriver['core'], 'nextOffset'>;
};

export class StallAlarm extends DirectAlarm {
  /** Undefined until the scheduler has found its topics. */
  #shards: readonly WatchedShard[] | undefined;
  /** By shard: the end of its log at the last check. Undefined until the shard has been up to date once. */
  #offsets: (number | undefined)[] = [];
  /** How much the shards that are still loading had read at the last check. */
  #loaded = 0;

  constructor(runtime: Runtime, outlet: AlarmOutlet) {
    super(runtime, outlet, 'stalled', () => this.#find());
  }

  /** Call this whenever the scheduler begins to read its logs from the start. */
  watch(shards: readonly WatchedShard[]): void {
    this.#shards = shards;
    this.#offsets = [];
    this.#loaded = 0;
  }

  #find(): Finding {
    let isStalled = false;
    let isLoading = this.#shards === undefined;
    let loaded = 0;
    this.#shards?.forEach(({ isCurrent, isDamaged, isWriting, loadedBatches, core: { nextOffset } }, shard) => {
      const before = this.#offsets[shard];
      if (before === nextOffset && !isDamaged && (isWriting || !isCurrent)) isStalled = true;
      if (isCurrent || before !== undefined) this.#offsets[shard] = nextOffset;
      else if (!isDamaged) {
        isLoading = true;
        loaded += nextOffset + loadedBatches;
      }
    });
    // Loading shards share a connection and a thread, so the progress of one counts for all.
    if (isLoading && loaded === this.#loaded) isStalled = true;
    this.#loaded = loaded;
    return isStalled ? 'bad' : isLoading ? 'unknown' : 'good';
  }
}
