import type { TaskdError } from '../../../base/errors.js';
import { growthOf, MemoryLevel, type TypedRecord } from '../../../model/state-growth.js';
import type { ShardMemory } from '../core/shard-memory.js';

/** The state of a scheduler whose memory is low. */
export interface Pressure {
  readonly level: MemoryLevel;
  refusal(): TaskdError;
}

/** Throws if one of a client's records is refused. Additions are checked only if the shard's state is given. */
export function assertRoom(pressure: Pressure | undefined, records: readonly TypedRecord[], shard?: ShardMemory): void {
  if (pressure === undefined) return;
  const refusesAdditions = shard !== undefined && pressure.level >= MemoryLevel.CRITICAL;
  for (const record of records) {
    const growth = growthOf(record.type);
    const isRefused = growth === 'addition' ? refusesAdditions && !shard.hasPlaceFor(record) : growth === 'run';
    if (isRefused) throw pressure.refusal();
  }
}
