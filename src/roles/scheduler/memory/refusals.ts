/**
 * Low memory stops the *heavy* apps first. core/queries/app-bytes.ts estimates each app's memory after a garbage collection,
 * and `levelFor` gives the level that counts for an app.
 */
import type { TaskdError } from '../../../base/errors.js';
import {
  appNamedBy,
  growthOf,
  type LowMemoryState,
  levelFor,
  MemoryLevel,
  type TypedRecord,
} from '../../../model/state-growth.js';
import type { ShardMemory } from '../core/shard-memory.js';

/** The state of a scheduler whose memory is low. */
export interface Pressure extends LowMemoryState {
  refusal(): TaskdError;
}

/** Throws if one of a client's records is refused. Additions are checked only if the shard's state is given. */
export function assertRoom(pressure: Pressure | undefined, records: readonly TypedRecord[], shard?: ShardMemory): void {
  if (pressure === undefined) return;
  for (const record of records) {
    const growth = growthOf(record.type);
    if (growth !== 'run' && (growth !== 'addition' || shard === undefined)) continue;
    const level = levelFor(pressure, appNamedBy(record) ?? shard?.appOfRunIn(record));
    const isRefused =
      growth === 'run' ? level >= MemoryLevel.LOW : level >= MemoryLevel.CRITICAL && !shard!.hasPlaceFor(record);
    if (isRefused) throw pressure.refusal();
  }
}

/** With more apps than this, none stands out. */
const heavyAppsMax = 16;

/** `LowMemoryState.heavyApps`. The fuller the memory is, the less an app needs to count as heavy. */
export function heavyAppsOf(bytesByApp: ReadonlyMap<number, number>, level: MemoryLevel): Set<number> | undefined {
  if (level !== MemoryLevel.LOW && level !== MemoryLevel.CRITICAL) return undefined;
  let most = 0;
  for (const bytes of bytesByApp.values()) most = Math.max(most, bytes);
  const heavyBytes = most / (level === MemoryLevel.LOW ? 2 : 8);
  const heavy = new Set<number>();
  for (const [appId, bytes] of bytesByApp)
    if (bytes >= heavyBytes && heavy.add(appId).size > heavyAppsMax) return undefined;
  return most === 0 ? undefined : heavy;
}
