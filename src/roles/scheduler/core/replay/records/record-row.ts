/**
 * A *record row* says all that the scheduler needs to know about one type of record. The other files of this folder export the
 * rows of one feature each, under the names that proto/scheduler-records.proto gives the types.
 */
import type { Verb } from '../../../../../base/rights.js';
import type { Sliced } from '../../../../../base/sliced.js';
import type { Growth } from '../../../../../model/state-growth.js';
import type { StoredRecord } from '../../../../../storage/batch/record.js';
import type { ShardState } from '../../tables/shard-state.js';
import type { Change, Changes } from '../audit/changes.js';
import type { Machines } from './machines.js';
import type { Settles } from './settling.js';

export type RecordRow<Message> = Basics<Message> & Writing<Message> & Growing<Message> & Applying<Message>;

export interface Basics<Message> {
  readonly codec: { decode(value: Uint8Array): Message };
  /** The replay rules from which on the type counts. An earlier record is void. */
  readonly rules: number;
  /** Called before the effect. It returns a function that lists the changes afterwards, for the audit trail. */
  readonly audit: 'none' | ((state: ShardState, message: Message, record: StoredRecord) => Changes | undefined);
}

/** A token needs the row's `right` in this app, or in the app of this run. */
type Subject = { readonly appId: number | null } | { readonly run: number };

/** Who writes the record. In a batch of another class, it is void. */
type Writing<Message> =
  | {
      readonly writer: Message extends Subject ? 'client' : never;
      readonly right: Verb;
      /** By default, a record that can't be decoded is refused as MALFORMED, because its client may wait for a verdict. */
      readonly ifMalformed?: (state: ShardState, offset: number) => void;
    }
  | { readonly writer: 'worker' | 'worker or owner'; readonly right: Verb }
  | {
      /** A decision. It is void unless its `epoch` is the one in force. */
      readonly writer: Message extends { readonly epoch: number } ? 'owner' : never;
      readonly settles: Settles<Message>;
    }
  /** The replayer passes on a past owner's record too. The effect checks what it must, such as a lease or the epoch. */
  | { readonly writer: 'any owner' };

export type Writer = Writing<{ epoch: number; run: number }>['writer'];

/**
 * The library and the broker get `growth` through model/state-growth.ts. If a client's record grows the state, that file
 * reads its `app_id` from field 1, and scripts/e2e/memory-loads.ts needs a load for it.
 */
type Growing<Message> = (
  | { readonly growth: Exclude<Growth, 'addition'> }
  | {
      readonly growth: 'addition';
      /** True if the record removes something, or takes the place of something as large. Low memory admits it then. */
      readonly addsNothing: (state: ShardState, message: Message) => boolean;
    }
) & {
  /** The most memory that a byte of the record takes once it is replayed; default 2. */
  readonly expansion?: number;
  /** One record can free much memory, although the number of runs hardly changes. */
  readonly mayFreeMuch?: true;
};

/** Changes the state. Returns false if the record is void. */
export type Effect<Message, Result = boolean> = (
  machines: Machines,
  message: Message,
  record: StoredRecord,
  appendMs: number,
) => Result;

export type RawEffect = (machines: Machines, record: StoredRecord, appendMs: number) => boolean;

/** A row has one of these three effects. Most have `effect`. */
type Applying<Message> =
  | { readonly effect: Effect<Message> }
  | {
      /** For a record that can concern all runs of a shard. */
      readonly slicedEffect: Effect<Message, Sliced<boolean>>;
      /** Changes that are too many to list at once. They precede those of `audit`. */
      readonly slicedAudit?: (state: ShardState, message: Message) => Sliced<Change[]>;
    }
  /** Gets the record undecoded: hot-records.ts reads it faster than `codec` would, or nothing reads it. */
  | { readonly rawEffect: RawEffect };

/** An `ifMalformed` for the types whose malformed records have always been void without a verdict. */
export function noVerdict(): void {}
