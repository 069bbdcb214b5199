/** Which records make the schedulers' state grow, by how much, and at which level of memory that is stopped. */
import { FieldReader } from '../net/wire/fields.js';
import { taskd } from '../net/wire/generated/messages.js';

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
 * - `app`: creates an app, whose memory is never freed. See `MemoryWatch.admitApp`.
 * - `step`: the owner stores every outcome, but holds the run back. See core/dispatch/low-memory.ts.
 * - `attempt`: follows from an attempt or a step that was let through. The owner holds further runs back.
 * - `decision`: the owner creates runs or prepares them, and postpones that. See core/shortage.ts.
 *
 * `none` doesn't grow it, and is always admitted. It frees or replaces state, or adds to a table of a fixed size.
 */
export type Growth = 'run' | 'addition' | 'app' | 'step' | 'attempt' | 'decision' | 'none';

// biome-ignore format: a table
const growths = {
  RUN_SUBMIT: 'run', JOB_RUN: 'run', RUN_REPLAY: 'run',
  JOB_PUT: 'addition', JOBS_PROPOSED: 'addition', RUN_SIGNAL: 'addition', CALENDAR_PUT: 'addition', BUDGET_PUT: 'addition',
  APP_PAUSE: 'addition', WORKER_PAUSE: 'addition', APP_LIMITS: 'addition', APP_RETENTION: 'addition',
  APP_BIND: 'app',
  RUN_STEP: 'step',
  CALL_TAKEN: 'attempt', RUN_OUTPUT: 'attempt', RUN_THROTTLE: 'attempt', PAYMENT_MADE: 'attempt',
  RUN_SCHEDULED: 'decision', RUN_SPLIT: 'decision', RUN_PART: 'decision', PARENT_REPLAY: 'decision',
  RUN_PREPARED: 'decision',

  RUN_WAIVED: 'none',
  JOB_PAUSE: 'none', JOB_RESUME: 'none', JOB_DELETE: 'none', JOB_PLANNED: 'none', JOB_REFUSED: 'none',
  JOB_STAGED: 'none', JOBS_CHANGED: 'none', FIRE_PLANNED: 'none', FIRE_SKIPPED: 'none', FIRES_HELD: 'none',
  RUN_CANCEL: 'none', RUN_HURRY: 'none', RUN_DISCARD: 'none', RUN_REFUSED: 'none', RUN_EXPIRED: 'none', RUN_OVERDUE: 'none',
  RUN_REVISED: 'none', RUN_JOINED: 'none', PART_ORPHANED: 'none', OUTBOX_RELEASE: 'none',
  RUN_LEASED: 'none', LEASE_BEGUN: 'none', LEASE_RETURNED: 'none', LEASE_LOST: 'none', ATTEMPT_TIMED_OUT: 'none',
  RUN_REPORT: 'none', WORKER_ALIVE: 'none', THROTTLE_ENDED: 'none', PAYMENT_CHANGED: 'none',
  STEP_DUE: 'none', RUN_WOKEN: 'none', CALL_ANSWERED: 'none', CALL_DROPPED: 'none', COMPENSATION_EXPIRED: 'none',
  TASK_DECLARED: 'none', WIND_DOWN_CHANGED: 'none', RUNS_PROGRESSED: 'none',
  APP_DELETE: 'none', RUN_ERASE: 'none', RUNS_EXPIRED: 'none', RUNS_FORGOTTEN: 'none', ERASURES_DONE: 'none',
  ACQUIRE: 'none', RELEASE: 'none', CHECKPOINT: 'none', CHECKPOINT_PIECE: 'none', CARRY: 'none', SHARD_HEAD: 'none',
  // These repeat, for the shards of a split app, what was admitted once.
  APP_SPLIT: 'none', PAUSE_COPY: 'none', THROTTLE_COPY: 'none',
  RECORD_TYPE_UNSPECIFIED: 'none',
} as const;

type TypeName = keyof typeof taskd.RecordType;
/** The names of the types that grow the state. This fails to compile if `growths` lacks a type. */
export type GrowingType = { [Name in TypeName]: (typeof growths)[Name] extends 'none' ? never : Name }[TypeName];

const byType = new Array<Growth>(128).fill('none');
for (const [name, growth] of Object.entries(growths)) byType[taskd.RecordType[name as TypeName]] = growth;

export interface TypedRecord {
  readonly type?: number | undefined;
  readonly value?: Uint8Array | undefined;
}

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

// biome-ignore format: a table
const freeingTypes = new Set<number | undefined>([
  taskd.RecordType.APP_DELETE, taskd.RecordType.RUN_ERASE, taskd.RecordType.RUNS_EXPIRED, taskd.RecordType.RUNS_FORGOTTEN,
  taskd.RecordType.JOB_DELETE, taskd.RecordType.JOBS_CHANGED, taskd.RecordType.CALENDAR_PUT,
]);

/** True if one such record can free much memory, although the number of runs hardly changes. */
export function mayFreeMuch(type: number | undefined): boolean {
  return freeingTypes.has(type);
}

/**
 * A high estimate of the memory that a record takes once it is replayed. It counts only until the memory is measured,
 * so it can delay a request, but never causes a refusal.
 */
export function growthBytes({ type, value }: TypedRecord): number {
  if (growthOf(type) === 'none') return 0;
  // The days of a calendar are packed in the record, and entries of a set in the state.
  return 1_024 + (value?.length ?? 0) * (type === taskd.RecordType.CALENDAR_PUT ? 12 : 2);
}

/** Every record of a client passes this before it is stored in a shard's log. */
export interface StateAdmission {
  /** Throws STORAGE_FULL if there is no memory for the records, and BUSY if that is not known yet. */
  admit(shard: number, records: readonly TypedRecord[]): void;
}
