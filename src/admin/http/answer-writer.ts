import { isUtf8 } from 'node:buffer';
import type { ServerResponse } from 'node:http';
import { StringDecoder } from 'node:string_decoder';
import { asBuffer } from '../../base/bytes.js';
import type { MemoryPool } from '../../base/memory-pool.js';
import type { StoredPayload } from '../../client/artifacts/large-payloads.js';
import { bytesTypes } from '../../model/values/trailer.js';
import { countMoved } from '../../runtime/node/garbage-limit.js';
import { jsonText } from '../../text/json.js';
import { inSlices, scanJson } from '../../text/json-scanner.js';
import { partsOfForm } from '../../text/payload-fields.js';
import { jsonChunks, RawJson } from '../../text/raw-json.js';
import type { RequestMemory } from './request-memory.js';
import { hasStandIn, type PlacedPayload, partsOf } from './stand-ins.js';

/** A caller that reads nothing for this long is cut off, because others may wait for its memory. */
const stalledMs = 10_000;
/** A multiple of 3, so that slices of base64 can be joined. */
const sliceBytes = 192 * 1024;

type Chunk = string | Buffer;

/** Is called when a large answer begins. */
export type OpenPayloads = () => (payload: StoredPayload) => Promise<Buffer>;

/** Writes JSON as fast as the caller reads it, and loads the payloads of its stand-ins one after another. */
export class AnswerWriter {
  /** Set once the caller is known. */
  open: OpenPayloads | undefined;
  /** True during `write`. Nothing else may write to the response then. */
  isWriting = false;
  readonly #response: ServerResponse;
  readonly #memory: RequestMemory;

  constructor(response: ServerResponse, memory: RequestMemory) {
    this.#response = response;
    this.#memory = memory;
  }

  /** Writes `body`, and ends the response. */
  async end(body: unknown): Promise<void> {
    const chunks = jsonChunks(body);
    const first = chunks[0]!;
    // A large page keeps its reservation until the caller has read it.
    const isAwaited = first.length > sliceBytes && this.#memory.isScarce;
    if (chunks.length === 1 && !isAwaited && !hasStandIn(first)) return void this.#response.end(`${first}\n`);
    await this.write(chunks);
    this.#response.end('\n');
  }

  async write(chunks: readonly Chunk[]): Promise<void> {
    const load = this.open?.();
    const { pools, isUrgent, isScarce } = this.#memory;
    this.isWriting = true;
    try {
      for (const part of chunks.flatMap(partsOf)) {
        if (this.#response.destroyed) return;
        if (typeof part === 'string' || Buffer.isBuffer(part)) {
          const bytes = typeof part === 'string' ? Buffer.from(part) : part;
          await this.#send(
            sliced(bytes, (slice) => slice),
            isScarce ? pools.pages : undefined,
          );
          continue;
        }
        const send = async (): Promise<void> => {
          if (!this.#response.destroyed) await this.#send(await jsonOf(await load!(part), part), pools.answerPayloads);
        };
        await pools.answerPayloads.use(part.size, send, isUrgent);
      }
    } catch (error) {
      // A part of an answer must not look like a whole one.
      if (this.#response.headersSent) this.#response.destroy();
      throw error;
    } finally {
      this.isWriting = false;
    }
  }

  /** `pool` is the pool that holds the chunks. */
  async #send(chunks: Iterable<Chunk>, pool: MemoryPool | undefined): Promise<void> {
    const response = this.#response;
    const { socket } = response.req;
    const endWatch = pool && this.#memory.watch(socket, pool);
    let wake = (): void => {};
    const closed = (): void => wake();
    socket.once('close', closed);
    response.setTimeout(stalledMs);
    for (const chunk of chunks) {
      if (socket.destroyed) break;
      countMoved(chunk.length);
      await new Promise<void>((resolve) => response.write(chunk, (wake = () => resolve())));
    }
    response.setTimeout(0);
    socket.off('close', closed);
    endWatch?.();
  }
}

/** Like `payloadFields`, but in slices, so that no string of the payload's size is made. Begins after the first name. */
async function jsonOf(payload: Buffer, { field, form }: PlacedPayload): Promise<Iterable<Chunk>> {
  const parts = partsOfForm(payload, form);
  const { json, isJson } = await slicedJson(asBuffer(parts.body), parts.types === bytesTypes);
  const types = parts.types || (!isJson && form === 'result' ? bytesTypes : '');
  if (types === '') return json;
  const { json: typesJson } = await slicedJson(Buffer.from(types), false);
  return (function* () {
    yield* json;
    yield `,"${field}Types":`;
    yield* typesJson;
    if (parts.areOld) yield `,"${field}TypesAreOld":true`;
  })();
}

async function slicedJson(body: Buffer, isBytes: boolean): Promise<{ json: Iterable<Chunk>; isJson: boolean }> {
  if (body.length === 0 && !isBytes) return { json: ['null'], isJson: true };
  if (!isUtf8(body))
    return { json: sliced(body, (slice) => slice.toString('base64'), '{"base64":"', '"}'), isJson: false };
  const validity = isBytes ? 'invalid' : await inSlices(scanJson(body));
  if (validity === 'valid') return { json: sliced(new RawJson(body).bytes, (slice) => slice), isJson: true };
  const decoder = new StringDecoder();
  const json = sliced(body, (slice) => jsonText(decoder.write(slice)).slice(1, -1), '"', '"');
  return { json, isJson: validity === 'too deep' };
}

function* sliced(bytes: Buffer, encode: (slice: Buffer) => Chunk, before?: string, after?: string): Iterable<Chunk> {
  if (before !== undefined) yield before;
  for (let at = 0; at < bytes.length; at += sliceBytes) yield encode(bytes.subarray(at, at + sliceBytes));
  if (after !== undefined) yield after;
}
