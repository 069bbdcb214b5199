/** Encodes the details of an ended run as `RunDetail` pieces (proto/history.proto). */

import { historyPayloadBytesMax, historyPieceBytes, historyValuesBytesMax } from '../../../model/history-limits.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { encodeBriefly } from '../../../net/wire/protobuf.js';
import type { StoredRecord } from '../../../storage/batch/record.js';
import type { Timeline } from '../core/tables/ended/timeline.js';
import { withValueDetached } from '../queries/detached-trailers.js';
import type { RunDetails } from '../queries/run-view.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { inboxEntry, pastAttemptOf, shownEntry } from '../steps/step-entries.js';

type StepEntry = taskd.StepEntry.$Properties;

/** The tag and the length of an item in a piece. */
const itemBytes = 4;
/** Beyond `historyValuesBytesMax`, errors are cut to this length. */
const errorLengthMax = 256;
const leftOut = `the value is no longer stored: the history keeps the first ${historyValuesBytesMax / 2 ** 20} MiB of a run's steps`;

export function isCut({ arguments: given, result, status }: RunDetails): boolean {
  return Math.max(given.length, result.length, status?.length ?? 0) > historyPayloadBytesMax;
}

/** The offsets of the records that `RunPieces.addTimeline` reads, in its order. */
export function offsetsOf({ attempts, entries }: Timeline): number[] {
  return [...attempts.map(({ cause }) => cause), ...entries.map(({ at }) => at)];
}

export class RunPieces {
  readonly #driver: ShardDriver;
  readonly #run: number;
  readonly #encoded: Uint8Array[] = [];
  #encodedBytes = 0;
  #open: taskd.RunDetail;
  #openBytes: number;
  #lacksSteps = false;

  constructor(driver: ShardDriver, run: number, { arguments: given, result, status }: RunDetails) {
    this.#driver = driver;
    this.#run = run;
    this.#open = this.#newPiece();
    if (given.length > historyPayloadBytesMax) this.#open.arguments = given;
    if (result.length > historyPayloadBytesMax) this.#open.result = result;
    if (status !== undefined && status.length > historyPayloadBytesMax) this.#open.status = status;
    this.#openBytes = this.#open.arguments.length + this.#open.result.length + this.#open.status.length;
  }

  /** `nextRecord` resolves with the record at each of `offsetsOf(timeline)` in turn, or undefined if it is unreadable. */
  async addTimeline(timeline: Timeline, nextRecord: () => Promise<StoredRecord | undefined>): Promise<void> {
    this.#lacksSteps = timeline.isForgotten;
    for (const failed of timeline.attempts) {
      const attempt = pastAttemptOf(failed, await nextRecord());
      this.#withRoom(encodeBriefly(taskd.PastAttempt, attempt).pos).attempts.push(attempt);
    }
    for (const entry of timeline.inbox.map(inboxEntry)) this.#withRoom(sizeOf(entry)).inbox.push(entry);
    for (const entry of timeline.entries) {
      const record = await nextRecord();
      if (record === undefined) this.#lacksSteps = true;
      if (record === undefined || this.#lacksSteps) continue;
      const kept = this.#kept(shownEntry(this.#driver, entry, record));
      kept.step = withValueDetached(kept.step!);
      this.#withRoom(sizeOf(kept)).entries.push(kept);
    }
  }

  /** `count` is for `EndedRun.detail_pieces`. It includes a piece that is never written if steps are missing. */
  finish(): { readonly pieces: readonly Uint8Array[]; readonly count: number } {
    if (this.#openBytes > 0) this.#close();
    return { pieces: this.#encoded, count: this.#encoded.length + Number(this.#lacksSteps) };
  }

  /** Removes what the history doesn't keep of an entry. A child's key and labels are in the child's own entry. */
  #kept(entry: StepEntry): StepEntry {
    const step = entry.step!;
    if (step.child != null) step.child = { processor: step.child.processor! };
    if (this.#encodedBytes < historyValuesBytesMax) return entry;
    step.error = step.value?.length ? leftOut : (step.error?.slice(0, errorLengthMax) ?? '');
    step.errorCopy = step.errorCopy?.slice(0, errorLengthMax) ?? '';
    step.value = null;
    return entry;
  }

  /** Returns the piece that takes the next item. */
  #withRoom(bytes: number): taskd.RunDetail {
    if (this.#openBytes + bytes + itemBytes > historyPieceBytes) this.#close();
    this.#openBytes += bytes + itemBytes;
    return this.#open;
  }

  #close(): void {
    const { buf, pos } = encodeBriefly(taskd.RunDetail, this.#open);
    this.#encoded.push(Buffer.from(buf.subarray(0, pos)));
    this.#encodedBytes += this.#openBytes;
    this.#open = this.#newPiece();
    this.#openBytes = 0;
  }

  #newPiece(): taskd.RunDetail {
    return new taskd.RunDetail({ shard: this.#driver.shard, run: this.#run, index: this.#encoded.length });
  }
}

const sizeOf = (entry: StepEntry): number => encodeBriefly(taskd.StepEntry, entry).pos;
