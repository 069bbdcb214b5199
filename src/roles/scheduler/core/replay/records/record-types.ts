/** The rows of all records of a shard's log. record-row.ts says what a row has. */
import type { Verb } from '../../../../../base/rights.js';
import type { Sliced } from '../../../../../base/sliced.js';
import type { Growth } from '../../../../../model/state-growth.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { BatchClass } from '../../../../../storage/batch/header.js';
import type { StoredRecord } from '../../../../../storage/batch/record.js';
import type { ShardState } from '../../tables/shard-state.js';
import type { Change } from '../audit/changes.js';
import * as appRows from './app-records.js';
import * as budgetRows from './budget-records.js';
import * as erasureRows from './erasure-records.js';
import * as jobRows from './job-records.js';
import * as leaseRows from './lease-records.js';
import * as partRows from './part-records.js';
import type { Basics, Effect, RawEffect, Writer } from './record-row.js';
import * as runRows from './run-records.js';
import type { Settles } from './settling.js';
import * as shardRows from './shard-records.js';
import * as stepRows from './step-records.js';
import * as taskRows from './task-records.js';

const { RecordType } = taskd;

/** The types of taskd.apps are left out. */
type TypeName = Exclude<keyof typeof taskd.RecordType, 'RECORD_TYPE_UNSPECIFIED' | 'APP_BIND' | 'APP_SPLIT'>;

/** This fails to compile if a type has no row. */
export const rowsByName: Record<TypeName, { readonly growth: Growth }> = {
  ...appRows,
  ...budgetRows,
  ...erasureRows,
  ...jobRows,
  ...leaseRows,
  ...partRows,
  ...runRows,
  ...shardRows,
  ...stepRows,
  ...taskRows,
};

/** The fields that replay, rights and admission read in the message of any row. Not each message has them. */
export interface AnyMessage {
  readonly epoch?: number;
  readonly appId?: number | null;
  readonly run?: number;
}

/** A row with the fields of all kinds of rows. All have one shape, because replay reads them for each record. */
export interface AnyRecordRow extends Basics<AnyMessage> {
  readonly writer: Writer;
  readonly right: Verb | undefined;
  readonly ifMalformed: ((state: ShardState, offset: number) => void) | undefined;
  readonly settles: Settles<AnyMessage>;
  readonly growth: Growth;
  readonly addsNothing: ((state: ShardState, message: AnyMessage) => boolean) | undefined;
  readonly expansion: number;
  readonly mayFreeMuch: boolean;
  readonly effect: Effect<AnyMessage> | undefined;
  readonly slicedEffect: Effect<AnyMessage, Sliced<boolean>> | undefined;
  readonly slicedAudit: ((state: ShardState, message: AnyMessage) => Sliced<Change[]>) | undefined;
  readonly rawEffect: RawEffect | undefined;
  /** A bit for each batch class in which the record counts. */
  readonly classes: number;
}

const classesOf: Record<Writer, number> = {
  client: 1 << BatchClass.CLIENT,
  worker: 1 << BatchClass.WORKER,
  'worker or owner': (1 << BatchClass.WORKER) | (1 << BatchClass.OWNER),
  owner: 1 << BatchClass.OWNER,
  'any owner': 1 << BatchClass.OWNER,
};

function completed(row: AnyRecordRow): AnyRecordRow {
  const { codec, writer, rules, right, ifMalformed, settles = 'nothing', growth, addsNothing } = row;
  const { expansion = 2, mayFreeMuch = false, audit, slicedAudit, effect, slicedEffect, rawEffect } = row;
  const classes = classesOf[writer];
  // biome-ignore format: the fields of the two lines above
  return {
    codec, writer, rules, right, ifMalformed, settles, growth, addsNothing,
    expansion, mayFreeMuch, audit, slicedAudit, effect, slicedEffect, rawEffect, classes,
  };
}

const rows = Array.from({ length: 256 }, (): AnyRecordRow | undefined => undefined);
for (const [name, row] of Object.entries(rowsByName))
  rows[RecordType[name as TypeName]] = completed(row as AnyRecordRow);

/** Undefined for a type that this release doesn't know. */
export function recordRowOf(type: number | undefined): AnyRecordRow | undefined {
  return rows[type ?? 0];
}

/** Like `recordRowOf`, but also undefined if a batch of this class must not have the type. */
export function permittedRecordRow(type: number, batchClass: BatchClass): AnyRecordRow | undefined {
  const row = rows[type];
  return row !== undefined && (row.classes & (1 << batchClass)) !== 0 ? row : undefined;
}

/** True if the audit trail can get an entry from a client's record of this type, even if the record has no author. */
export function isAuditedCommand(type: number): boolean {
  const row = rows[type];
  return row?.writer === 'client' && row.audit !== 'none' && type !== RecordType.RUN_SUBMIT;
}

/** True if replay asks the `audit` of the record's row. Most submissions have no author, and so no headers. */
export function isAudited({ type, headers }: StoredRecord): boolean {
  return type === RecordType.RUN_SUBMIT ? headers.length > 0 : typeof rows[type]?.audit === 'function';
}
