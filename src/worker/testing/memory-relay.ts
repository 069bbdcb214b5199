/** Runs the scheduler's relay of calls in a unit test. With one shard, only a call that adopts an earlier child needs it. */
import { silentLogger } from '../../base/logger.js';
import { CallRelay, type RelayedShard } from '../../roles/scheduler/shard/call-relay.js';
import type { Clock } from '../../runtime/clock.js';
import type { Step } from '../steps/journal-link.js';
import { type MemoryShard, testAppId } from './memory-shard.js';

/** See `Step.child_shard`. */
export function childShardOf({ core: { calls } }: MemoryShard, run: number, { name }: Step): number | null {
  const origin = calls.originOf(run, name!, -1);
  return origin !== undefined && calls.earlierChild(testAppId, origin) !== undefined ? 0 : null;
}

export class MemoryRelay {
  readonly #clock: Clock;
  readonly #driver: RelayedShard;
  readonly #decide: () => void;
  /** Undefined until a call needs it. */
  #relay: CallRelay | undefined;
  #isTurnPlanned = false;

  /** `decide` must call `turn`. */
  constructor(clock: Clock, shard: MemoryShard, decide: () => void) {
    this.#clock = clock;
    this.#decide = decide;
    const { core } = shard;
    const append: RelayedShard['log']['append'] = async (records) => {
      const first = core.nextOffset;
      shard.write(records);
      return records.map((_, index) => first + index);
    };
    const records = { undamagedAt: async (offset: number) => shard.recordAt(offset) };
    this.#driver = {
      shard: 0,
      core,
      log: { append },
      records,
      checkedMs: Number.POSITIVE_INFINITY,
      checkLog: () => {},
    };
  }

  get isBusy(): boolean {
    return this.#isTurnPlanned;
  }

  turn(): void {
    if (this.#relay === undefined && this.#driver.core.calls.changes.length === 0) return;
    this.#relay ??= new CallRelay({ clock: this.#clock, logger: silentLogger }, { nameOf: () => '' }, () => [
      this.#driver,
    ]);
    this.#relay.turn(this.#driver);
    if (!this.#relay.isBusy || this.#isTurnPlanned) return;
    this.#isTurnPlanned = true;
    this.#clock.defer(() => {
      this.#isTurnPlanned = false;
      this.#decide();
    });
  }
}
