/** A reader's position in the output of one run, and the requests that move it. */
import { ErrorCode, isTaskdError } from '../../base/errors.js';
import { parseRunId } from '../../model/run-id.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { readOutput } from '../../net/wire/methods.js';
import { Wait } from '../waits/waits.js';
import type { WaitSources } from './run-lookup.js';
import type { EncodedOutput, WatchStart } from './run-output.js';

type Fields = taskd.ReadOutputRequest.$Properties;

const { OUTPUT_START_LATEST, OUTPUT_START_RESTART } = taskd.OutputStart;

/** @internal */
export const answerMs = 10_000;

/** @internal */
export class OutputPosition {
  readonly id: string;
  /** The number of values before this position. */
  index = 0;
  offset = 0;
  /** True until the reader has got a value, or has seen that there is none. Until then it skips expired output. */
  isNew = true;
  #hasSkipped = false;
  readonly #sources: WaitSources;

  constructor(sources: WaitSources, id: string) {
    this.#sources = sources;
    this.id = id;
  }

  /** For a cursor: 0 unless the reader is new, and 2 if it has already said that output has expired. */
  get phase(): number {
    return this.isNew ? 1 + Number(this.#hasSkipped) : 0;
  }

  restore(index: number, offset: number, phase: number): void {
    this.index = index;
    this.offset = offset;
    this.isNew = phase > 0;
    this.#hasSkipped = phase === 2;
  }

  /** Moves to where a watch with `from` begins. */
  async start(from: WatchStart, signal: AbortSignal | undefined, fields?: Fields): Promise<taskd.ReadOutputResponse> {
    const start = from === 'latest' ? OUTPUT_START_LATEST : OUTPUT_START_RESTART;
    const answer = await this.ask({ ...fields, start }, signal);
    this.index = answer.index!;
    this.isNew = this.index < answer.count;
    return answer;
  }

  ask(fields: Fields, signal: AbortSignal | undefined, tryMs: number = answerMs): Promise<taskd.ReadOutputResponse> {
    const request = this.#request(fields);
    return this.#sources.schedulers.ask(request.shard, readOutput, request, tryMs, { tryMs, signal });
  }

  /** Waits for the next value. Resolves with undefined if none has come in time. */
  async poll(
    fields: Fields,
    waitMs: number,
    signal: AbortSignal | undefined,
  ): Promise<taskd.ReadOutputResponse | undefined> {
    const output = this.#request({ ...fields, wait: true });
    const wait = new Wait(this.#sources.waits, output.shard);
    const poll = {
      request: { output },
      decode: (answer: Uint8Array) => taskd.ReadOutputResponse.decode(answer),
      ask: (pollMs: number) => this.ask(output, signal, pollMs),
    };
    try {
      const answer = await wait.poll(poll, waitMs, signal);
      if (answer === undefined && wait.cause !== undefined) throw wait.cause;
      return answer;
    } catch (error) {
      if (!isTaskdError(error, ErrorCode.DEADLINE)) throw error;
      return undefined;
    } finally {
      wait.end();
    }
  }

  /** Moves to the first value of an answer. Returns true the first time that this skips expired output. */
  enter({ index }: taskd.ReadOutputResponse, skipsChildren = false): boolean {
    const skips = skipsChildren || (index ?? 0) > this.index;
    this.index = index ?? this.index;
    if (!skips || this.#hasSkipped) return false;
    return (this.#hasSkipped = true);
  }

  /** Moves behind a value. `cursor` describes the new position. */
  pass({ value, attempt, step, passage, isDiscard, offset }: taskd.OutputValue, cursor: () => string): EncodedOutput {
    this.index++;
    this.offset = offset;
    if (isDiscard) return { type: 'discard', passage, cursor: cursor() };
    this.isNew = false;
    // Copy the bytes, which are a view of a receive buffer.
    const output = { type: 'output', value: new Uint8Array(value), cursor: cursor(), attempt, passage } as const;
    return { ...output, ...(step !== '' && { step }) };
  }

  /** Call this behind the last value of an answer. */
  leave({ offset, count }: taskd.ReadOutputResponse): void {
    this.offset = offset;
    if (this.index === count) this.isNew = false;
  }

  #request(fields: Fields): Fields & { readonly shard: number } {
    const { index, offset, isNew: skipsExpired } = this;
    return { index, offset, skipsExpired, ...fields, ...parseRunId(this.id) };
  }
}
