import { clear, FieldReader, type Range, range } from '../../../net/wire/fields.js';
import { taskd } from '../../../net/wire/generated/messages.js';

const reader = new FieldReader();
const view = range();

/**
 * The fields of an encoded `EndedRun` that the history's index and times need. For speed, only these fields are decoded, and one
 * `Entry` is reused for many runs. Decoding the whole message would take more CPU time than it took to schedule the
 * run.
 */
export class Entry {
  value: Uint8Array = new Uint8Array(0);
  /** Offset of the record that ended the run, in the log of its shard. */
  cause = 0;
  shard = 0;
  run = 0;
  state = 0;
  #dueMs = 0;
  #createdMs = 0;
  #startedMs = 0;
  endedMs = 0;
  /** If this run was created by replaying a dead letter, the id of the dead run. Otherwise -1. */
  replayOf = -1;
  readonly app: Range = range();
  readonly job: Range = range();
  readonly processor: Range = range();
  readonly worker: Range = range();
  readonly arguments: Range = range();
  readonly result: Range = range();
  readonly error: Range = range();

  /** How long the run's last attempt was due until it started, or until the run ended without it. */
  get waitMs(): number {
    return Math.max(0, this.endedMs - Math.max(0, this.durationMs) - Math.max(this.#dueMs, this.#createdMs));
  }

  /** How long the run's last attempt took, or -1 if the run ended while it waited. */
  get durationMs(): number {
    const awaitedRetry = this.state === taskd.RunState.CANCELLED && this.#startedMs < this.#dueMs;
    if (this.#startedMs === 0 || awaitedRetry) return -1;
    return Math.max(0, this.endedMs - this.#startedMs);
  }

  /** Decodes `value` into this entry. Returns false if `value` is not a valid `EndedRun`, or lacks `EndedRun.run`. */
  read(value: Uint8Array): boolean {
    this.value = value;
    this.cause = 0;
    clear(view);
    reader.begin(value, 0, value.length);
    while (reader.hasMore) {
      const tag = reader.number();
      if (tag === 0x0a) reader.range(view);
      else if (tag === 0x10) this.cause = reader.number();
      else reader.skip(tag);
    }
    return reader.isWhole && view.end > 0 && this.#readView();
  }

  #readView(): boolean {
    this.shard = this.run = this.state = this.endedMs = 0;
    this.#dueMs = this.#createdMs = this.#startedMs = 0;
    this.replayOf = -1;
    clear(this.app);
    clear(this.job);
    clear(this.processor);
    clear(this.worker);
    clear(this.arguments);
    clear(this.result);
    clear(this.error);
    reader.begin(this.value, view.start, view.end);
    while (reader.hasMore) {
      const tag = reader.number();
      if (tag === 0x08) this.shard = reader.number();
      else if (tag === 0x10) this.run = reader.number();
      else if (tag === 0x1a) reader.range(this.app);
      else if (tag === 0x22) reader.range(this.job);
      else if (tag === 0x2a) reader.range(this.processor);
      else if (tag === 0x30) this.state = reader.number();
      else if (tag === 0x50) this.#dueMs = reader.number();
      else if (tag === 0x58) this.#createdMs = reader.number();
      else if (tag === 0x60) this.#startedMs = reader.number();
      else if (tag === 0x68) this.endedMs = reader.number();
      else if (tag === 0x72) reader.range(this.worker);
      else if (tag === 0x7a) reader.range(this.arguments);
      else if (tag === 0x82) reader.range(this.result);
      else if (tag === 0x8a) reader.range(this.error);
      else if (tag === 0x98) this.replayOf = reader.number();
      else reader.skip(tag);
    }
    return reader.isWhole;
  }
}
