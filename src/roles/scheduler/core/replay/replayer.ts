import { ErrorCode } from '../../../../base/errors.js';
import { atOnce, eachOf, type Sliced } from '../../../../base/sliced.js';
import { authorIn } from '../../../../model/audit.js';
import { replayRulesRequests, replayRulesTeam } from '../../../../model/replay-rules.js';
import { BatchClass } from '../../../../storage/batch/header.js';
import type { StoredRecord } from '../../../../storage/batch/record.js';
import type { CommittedBatch } from '../../../../storage/state-machine/task-log.js';
import { firstOverlapIn } from '../derived/rivals.js';
import { noBytes, tryDecode } from '../formats/hot-records.js';
import type { ShardState } from '../tables/shard-state.js';
import type { Change, Changes } from './audit/changes.js';
import { Machines } from './records/machines.js';
import {
  type AnyMessage,
  type AnyRecordRow,
  isAudited,
  permittedRecordRow,
  recordRowOf,
} from './records/record-types.js';
import type { DecisionTarget } from './records/settling.js';
import type { RunMachine } from './runs/run-machine.js';

/**
 * Applies each record to the state as its row in records/ says. The result is deterministic: it depends only on the
 * state, the record, and the class and append time of the record's batch. A malformed record never causes an exception.
 * A record that has no effect is called *void*.
 */
export class Replayer {
  readonly #state: ShardState;
  readonly #machines: Machines;
  readonly runs: RunMachine;
  readonly target: DecisionTarget;

  constructor(state: ShardState) {
    this.#state = state;
    this.#machines = new Machines(state);
    this.runs = this.#machines.runs;
    this.target = this.#machines.target;
  }

  /** True if the time for applying the record can grow with the state. */
  mayTakeLong(record: StoredRecord): boolean {
    return isSliced(record) || firstOverlapIn(this.#state, record) !== undefined;
  }

  /** Returns true if the record took effect. */
  apply(record: StoredRecord, batch: CommittedBatch): boolean {
    if (isSliced(record)) return atOnce(this.applying(record, batch));
    const row = this.#begin(record, batch);
    return this.#end(record, batch, row !== undefined && this.#apply(row, record, batch.appendTimestampMs));
  }

  /** `apply` as sliced work. */
  *applying(record: StoredRecord, batch: CommittedBatch): Sliced<boolean> {
    const app = firstOverlapIn(this.#state, record);
    if (app !== undefined) yield* this.#state.lines.listRivals(app, record.offset);
    if (!isSliced(record)) return this.apply(record, batch);
    const row = this.#begin(record, batch);
    if (row === undefined) return this.#end(record, batch, false);
    const work = this.#applySliced(row, record, batch.appendTimestampMs);
    for (;;) {
      const step = work.next();
      if (step.done) return this.#end(record, batch, step.value);
      this.#state.packUnused();
      yield;
    }
  }

  /** Returns the record's row, unless the record is forbidden, is a repetition, or precedes its rules. */
  #begin(record: StoredRecord, batch: CommittedBatch): AnyRecordRow | undefined {
    this.#state.packUnused();
    this.target.decidedRun = -1;
    this.target.decidedJob = undefined;
    this.target.isPayment = false;
    this.#state.appendMs = batch.appendTimestampMs;
    const row = permittedRecordRow(record.type, batch.batchClass);
    if (row === undefined) this.#state.forbiddenRecords++;
    else if (this.#isRepeat(record, batch.batchClass) || this.#state.rules < row.rules) return undefined;
    return row;
  }

  /**
   * True if a client has sent this record before. The key of a client's record is a request id, so a repeated record
   * has the same key as an earlier one.
   */
  #isRepeat({ key, offset }: StoredRecord, writer: BatchClass): boolean {
    if (key === undefined || writer !== BatchClass.CLIENT || this.#state.rules < replayRulesRequests) return false;
    return !this.#state.requests.add(key, offset);
  }

  #end(record: StoredRecord, batch: CommittedBatch, tookEffect: boolean): boolean {
    if (!tookEffect) {
      this.#state.voidRecords++;
      this.#machines.eraser.voided(record, batch.appendTimestampMs);
    }
    this.#state.nextOffset = record.offset + 1;
    return tookEffect;
  }

  #apply(row: AnyRecordRow, record: StoredRecord, appendMs: number): boolean {
    let changes: Changes | undefined;
    if (row.rawEffect === undefined) {
      const message = this.#open(row, record);
      if (message === undefined) return false;
      changes = this.#watch(row, message, record);
      if (!row.effect!(this.#machines, message, record, appendMs)) return false;
    } else {
      const message = this.#isAudited(record) ? tryDecode(row.codec, record.value ?? noBytes) : undefined;
      if (message !== undefined) changes = this.#watch(row, message, record);
      if (!row.rawEffect(this.#machines, record, appendMs)) return false;
    }
    if (changes !== undefined) changes().forEach(this.#entryWriter(record));
    return true;
  }

  *#applySliced(row: AnyRecordRow, record: StoredRecord, appendMs: number): Sliced<boolean> {
    const message = this.#open(row, record);
    if (message === undefined) return false;
    const first = row.slicedAudit && this.#isAudited(record) ? yield* row.slicedAudit(this.#state, message) : [];
    const changes = this.#watch(row, message, record);
    if (!(yield* row.slicedEffect!(this.#machines, message, record, appendMs))) return false;
    if (this.#isAudited(record)) yield* eachOf(first.concat(changes?.() ?? []), this.#entryWriter(record));
    return true;
  }

  /** Decodes the record, and settles a decision. Returns undefined if it is malformed, or a decision of another epoch. */
  #open(row: AnyRecordRow, { value = noBytes, offset }: StoredRecord): AnyMessage | undefined {
    const message = tryDecode(row.codec, value);
    if (message === undefined) {
      if (row.writer === 'client') (row.ifMalformed ?? refuseMalformed)(this.#state, offset);
      return undefined;
    }
    if (row.writer === 'owner' && message.epoch !== this.#state.ownership.epoch) return undefined;
    if (row.settles !== 'nothing') row.settles(this.target, message, this.#state);
    return message;
  }

  #isAudited(record: StoredRecord): boolean {
    return isAudited(record) && this.#state.rules >= replayRulesTeam;
  }

  #watch({ audit }: AnyRecordRow, message: AnyMessage, record: StoredRecord): Changes | undefined {
    return audit === 'none' || !this.#isAudited(record) ? undefined : audit(this.#state, message, record);
  }

  #entryWriter({ headers }: StoredRecord): (change: Change) => void {
    const author = authorIn(headers) ?? null;
    return (change) => this.#state.audit.add({ author, ...change, timeMs: this.#state.appendMs });
  }
}

function isSliced({ type }: StoredRecord): boolean {
  return recordRowOf(type)?.slicedEffect !== undefined;
}

function refuseMalformed(state: ShardState, offset: number): void {
  state.refuse(offset, ErrorCode.MALFORMED, 'the record is malformed');
}
