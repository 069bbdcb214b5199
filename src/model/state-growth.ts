/** Which records make the schedulers' state grow, and at which level of memory that is stopped. */
import { FieldReader } from '../net/wire/fields.js';
import { taskd } from '../net/wire/generated/messages.js';
import { growths } from './generated/growths.js';

/** How full a scheduler's memory is. roles/scheduler/memory/memory-watch.ts has the thresholds. */
export const MemoryLevel = { ENOUGH: 0, LOW: 1, CRITICAL: 2, FULL: 3 } as const;
export type MemoryLevel = (typeof MemoryLevel)[keyof typeof MemoryLevel];

/** Low memory, and whom it stops. */
export interface LowMemoryState {
  readonly level: MemoryLevel;
  /** The ids of the apps that use most. The level stops only these. If undefined, it stops all apps. */
  readonly heavyApps?: ReadonlySet<number> | undefined;
}

/** The level that counts for the app. An unknown app counts as heavy. */
export function levelFor(memory: LowMemoryState | undefined, appId: number | undefined): MemoryLevel {
  if (memory === undefined) return MemoryLevel.ENOUGH;
  return appId !== undefined && memory.heavyApps?.has(appId) === false ? MemoryLevel.ENOUGH : memory.level;
}

/**
 * How a record grows the state, which decides what stops it:
 * - `run`: a client creates a run. Refused from LOW on.
 * - `addition`: a client adds something else. Refused from CRITICAL on, unless it replaces or removes as much.
 * - `step`: the owner stores every outcome, but holds the run back. See core/owner/leases/low-memory.ts.
 * - `attempt`: follows from an attempt or a step that was let through. The owner holds further runs back.
 * - `decision`: the owner creates runs or prepares them, and postpones that. See core/owner/decisions/shortage.ts.
 *
 * `none` doesn't grow it, and is always admitted. It frees or replaces state, or adds to a table of a fixed size.
 */
export type Growth = 'run' | 'addition' | 'step' | 'attempt' | 'decision' | 'none';

const byType = new Array<Growth>(128).fill('none');
for (const [name, growth] of Object.entries(growths)) byType[taskd.RecordType[name as keyof typeof growths]] = growth;

export interface TypedRecord {
  readonly type?: number | undefined;
  readonly value?: Uint8Array | undefined;
}

/** The build copies these from the rows in roles/scheduler/core/replay/records/. */
export function growthOf(type: number | undefined): Growth {
  return byType[type ?? 0] ?? 'none';
}

/** The app of a client's record that grows the state. Undefined if the record names only a run, or grows nothing. */
export function appNamedBy({ type, value }: TypedRecord): number | undefined {
  if (value === undefined || type === taskd.RecordType.RUN_REPLAY || growthOf(type) === 'none') return undefined;
  const appTag = 8 * (type === taskd.RecordType.RUN_SIGNAL ? 9 : 1);
  const reader = new FieldReader();
  let appId: number | undefined;
  for (reader.begin(value, 0, value.length); reader.hasMore;) {
    const tag = reader.number();
    if (tag === appTag) appId = reader.number();
    else reader.skip(tag);
  }
  return appId;
}

/** Every record of a client passes this before it is stored in a shard's log. */
export interface StateAdmission {
  /** Throws STORAGE_FULL if there is no memory for the records, and BUSY if that is not known yet. */
  admit(shard: number, records: readonly TypedRecord[]): void;
}
