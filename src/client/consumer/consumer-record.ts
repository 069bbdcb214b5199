import { asBuffer } from '../../base/bytes.js';
import { invalid } from '../../base/errors.js';
import type { Failure } from '../../link/dead-records/failure.js';
import { noClasses } from '../../model/values/classes.js';
import { parseExactly } from '../../model/values/exact-json.js';
import { fromJson } from '../../model/values/from-json.js';
import { typesHeader } from '../../model/values/trailer.js';
import type { RecordHeader } from '../../storage/batch/record.js';

/** A record's headers by name. If a name occurs several times, the last value counts. */
export type RecordHeaders = Readonly<Record<string, Buffer>>;

interface StoredFields {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly key: Buffer | undefined;
  readonly value: Buffer | undefined;
  readonly timestampMs: number;
  readonly headers: readonly RecordHeader[];
  readonly failure: Failure | undefined;
}

/**
 * A record as handlers receive it. You may keep its buffers, but must not change their bytes. A retry gets the record
 * as it was stored, even if the handler has assigned to its fields.
 */
export class ConsumerRecord {
  /**
   * The topic in which the record was first stored. For a retry, this is still the original topic, not the retry topic.
   */
  readonly topic: string;
  /** The partition in which the record was first stored. */
  readonly partition: number;
  /** The record's offset in that partition. */
  readonly offset: number;
  /** The key that the producer gave the record, as bytes. Undefined if it gave none. */
  readonly key: Buffer | undefined;
  /** Undefined if the record was sent without a value. An empty value is an empty buffer. */
  readonly value: Buffer | undefined;
  /** When the record was first stored in its topic, in milliseconds since 1970. */
  readonly timestampMs: number;
  /** 1 at the first delivery; one more each time the record is retried. */
  readonly attempt: number;
  /** The errors of earlier attempts; undefined on the first attempt. */
  readonly failure: Failure | undefined;
  readonly #stored: StoredFields;
  #headers: RecordHeaders | undefined;

  constructor(fields: StoredFields) {
    const { failure } = fields;
    this.topic = failure?.topic ?? fields.topic;
    this.partition = failure?.partition ?? fields.partition;
    this.offset = failure?.offset ?? fields.offset;
    this.key = fields.key;
    this.value = fields.value;
    this.timestampMs = failure?.timestampMs ?? fields.timestampMs;
    this.attempt = (failure?.attempts ?? 0) + 1;
    this.failure = failure && { ...failure };
    this.#stored = fields;
  }

  /**
   * Returns a new copy of the record as it was read. If a handler has assigned to this record's fields, the copy still
   * has the original values.
   * @internal
   */
  asStored(): ConsumerRecord {
    return new ConsumerRecord(this.#stored);
  }

  /** The key as it was read, with one character for each byte. @internal */
  static keyOf(record: ConsumerRecord): string | undefined {
    return record.#stored.key?.toString('latin1');
  }

  /** Returns a copy of this record for the next attempt, with `failure` as its failure history. @internal */
  after(failure: Failure): ConsumerRecord {
    return new ConsumerRecord({ ...this.#stored, failure });
  }

  /** Headers by name. If a name occurs several times, the last value wins. */
  get headers(): RecordHeaders {
    if (this.#headers === undefined) {
      const headers: Record<string, Buffer> = Object.create(null) as Record<string, Buffer>;
      for (const { name, value } of this.#stored.headers) headers[name] = asBuffer(value);
      this.#headers = headers;
    }
    return this.#headers;
  }

  /** The value as UTF-8 text; empty if there is no value. */
  text(): string {
    return this.value === undefined ? '' : this.value.toString('utf8');
  }

  /**
   * The value parsed as JSON, with the types that `json()` was given; undefined if there is no value. An integer that a
   * number would round is a `bigint`. Throws INVALID if the value is not JSON.
   */
  json<T = unknown>(): T {
    if (this.value === undefined) return undefined as T;
    const text = this.text();
    const types = this.#stored.headers.findLast(({ name }) => name === typesHeader);
    let value: unknown;
    try {
      value = parseExactly(text, types !== undefined);
    } catch {
      throw invalid(`the value of ${this.#name} is not JSON: read it as bytes or text`);
    }
    if (types === undefined) return value as T;
    return fromJson(
      value,
      asBuffer(types.value).toString(),
      `the contents of ${this.#name}`,
      noClasses,
      text.length,
    ) as T;
  }

  get #name(): string {
    return `the record in ${this.topic}/${this.partition} at ${this.offset}`;
  }
}
