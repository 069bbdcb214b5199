import { clear, FieldReader, type Range, range } from '../../../net/wire/fields.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import { ancestorAppTerm, ancestorTerm, keyTerm, labelTerm, parentTerm } from './terms.js';

/** A literal, so that the thread that runs entry-scan.ts need not load the generated messages. */
const cancelled: taskd.RunState.CANCELLED = 7;

const view = range();
const innerReader = new FieldReader();
const [field, labelName, labelValue, ancestorApp] = [range(), range(), range(), range()];
const utf8 = new TextDecoder();

/**
 * The fields of an encoded `EndedRun` that the history's index and times need. For speed, only these fields are decoded, and one
 * `Entry` is reused for many runs. Decoding the whole message would take more CPU time than it took to schedule the
 * run.
 */
export class Entry {
  value: Uint8Array = new Uint8Array(0);
  /** A shared reader would keep the last block in memory. */
  readonly #reader = new FieldReader();
  /** Offset of the record that ended the run, in the log of its shard. */
  cause = 0;
  shard = 0;
  run = 0;
  state = 0;
  #dueMs = 0;
  createdMs = 0;
  #startedMs = 0;
  endedMs = 0;
  /** If this run was created by replaying a dead letter, the id of the dead run. Otherwise -1. */
  replayOf = -1;
  isErased = false;
  detailPieces = 0;
  readonly app: Range = range();
  readonly job: Range = range();
  readonly processor: Range = range();
  readonly worker: Range = range();
  readonly arguments: Range = range();
  readonly result: Range = range();
  readonly error: Range = range();
  readonly links: Range = range();

  get appName(): string {
    return this.text(this.app);
  }

  /** Decodes one of this entry's ranges, such as `job`. */
  text({ start, end }: Range): string {
    return utf8.decode(this.value.subarray(start, end));
  }

  /** How long the run's last attempt was due until it started, or until the run ended without it. */
  get waitMs(): number {
    return Math.max(0, this.endedMs - Math.max(0, this.durationMs) - Math.max(this.#dueMs, this.createdMs));
  }

  /** How long the run's last attempt took, or -1 if the run ended while it waited. */
  get durationMs(): number {
    const awaitedRetry = this.state === cancelled && this.#startedMs < this.#dueMs;
    if (this.#startedMs === 0 || awaitedRetry) return -1;
    return Math.max(0, this.endedMs - this.#startedMs);
  }

  /** Decodes `value`, or a part of it, into this entry. Returns false if `value` is not a valid `EndedRun`, or lacks `EndedRun.run`. */
  read(value: Uint8Array, start = 0, end: number = value.length): boolean {
    this.value = value;
    this.cause = this.detailPieces = 0;
    clear(view);
    const reader = this.#reader;
    reader.begin(value, start, end);
    while (reader.hasMore) {
      const tag = reader.number();
      if (tag === 0x0a) reader.range(view);
      else if (tag === 0x10) this.cause = reader.number();
      else if (tag === 0x30) this.detailPieces = reader.number();
      else reader.skip(tag);
    }
    return reader.isWhole && view.end > 0 && this.#readView();
  }

  /** Appends the terms of the run's key, labels, parent, caller and ancestors to `terms`. */
  addTerms(terms: number[]): void {
    const { value, links } = this;
    if (links.start === links.end) return;
    let caller = -1;
    let callerShard = this.shard;
    const reader = this.#reader;
    reader.begin(value, links.start, links.end);
    while (reader.hasMore) {
      const tag = reader.number();
      if (tag === 0x0a || tag === 0x4a || tag === 0x72) {
        reader.range(field);
        // A malformed field ends far beyond the message.
        if (field.end > links.end) return;
        if (tag === 0x72) addAncestorTerms(value, field, this.shard, terms);
        else terms.push(tag === 0x0a ? keyTerm(value, field) : readLabelTerm(value, field));
      } else if (tag === 0x10) terms.push(parentTerm(this.shard, reader.number()));
      else if (tag === 0x38) caller = reader.number();
      else if (tag === 0x40) callerShard = reader.number();
      else reader.skip(tag);
    }
    if (caller >= 0) terms.push(parentTerm(callerShard, caller));
  }

  #readView(): boolean {
    this.shard = this.run = this.state = this.endedMs = 0;
    this.#dueMs = this.createdMs = this.#startedMs = 0;
    this.replayOf = -1;
    this.isErased = false;
    clear(this.app);
    clear(this.job);
    clear(this.processor);
    clear(this.worker);
    clear(this.arguments);
    clear(this.result);
    clear(this.error);
    clear(this.links);
    const reader = this.#reader;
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
      else if (tag === 0x58) this.createdMs = reader.number();
      else if (tag === 0x60) this.#startedMs = reader.number();
      else if (tag === 0x68) this.endedMs = reader.number();
      else if (tag === 0x72) reader.range(this.worker);
      else if (tag === 0x7a) reader.range(this.arguments);
      else if (tag === 0x82) reader.range(this.result);
      else if (tag === 0x8a) reader.range(this.error);
      else if (tag === 0x98) this.replayOf = reader.number();
      else if (tag === 0xca) reader.range(this.links);
      else if (tag === 0xe8) this.isErased = reader.number() !== 0;
      else reader.skip(tag);
    }
    return reader.isWhole;
  }
}

function readLabelTerm(value: Uint8Array, label: Range): number {
  clear(labelName);
  clear(labelValue);
  innerReader.begin(value, label.start, label.end);
  while (innerReader.hasMore) {
    const tag = innerReader.number();
    if (tag === 0x0a) innerReader.range(labelName);
    else if (tag === 0x12) innerReader.range(labelValue);
    else innerReader.skip(tag);
  }
  return innerReader.isWhole ? labelTerm(value, labelName, labelValue) : 0;
}

function addAncestorTerms(value: Uint8Array, ancestor: Range, ownShard: number, terms: number[]): void {
  let [shard, run] = [ownShard, 0];
  clear(ancestorApp);
  innerReader.begin(value, ancestor.start, ancestor.end);
  while (innerReader.hasMore) {
    const tag = innerReader.number();
    if (tag === 0x08) shard = innerReader.number();
    else if (tag === 0x10) run = innerReader.number();
    else if (tag === 0x1a) innerReader.range(ancestorApp);
    else innerReader.skip(tag);
  }
  if (!innerReader.isWhole) return;
  terms.push(ancestorTerm(shard, run));
  if (ancestorApp.end > ancestorApp.start) terms.push(ancestorAppTerm(value, ancestorApp));
}

/** Tells which piece of which run an encoded `RunDetail` is. Returns undefined if it is malformed. */
export function readPiece(value: Uint8Array): { shard: number; run: number; index: number } | undefined {
  const piece = { shard: 0, run: 0, index: 0 };
  const reader = new FieldReader();
  reader.begin(value, 0, value.length);
  while (reader.hasMore) {
    const tag = reader.number();
    if (tag === 0x10) piece.shard = reader.number();
    else if (tag === 0x18) piece.run = reader.number();
    else if (tag === 0x20) piece.index = reader.number();
    else reader.skip(tag);
  }
  return reader.isWhole ? piece : undefined;
}
