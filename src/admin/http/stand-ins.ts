/**
 * A large payload stays in its artifact until an answer is written. Until then, a *stand-in* takes its place: a JSON
 * string that names the artifact. So the memory doesn't grow with the number of runs that HTTP workers hold.
 */

import { randomBytes } from 'node:crypto';
import type { ServerResponse } from 'node:http';
import { ErrorCode, isTaskdError } from '../../base/errors.js';
import { payloadBytesMax } from '../../model/artifact-limits.js';
import type { Run } from '../../model/run.js';
import { inSlices } from '../../text/json-scanner.js';
import { jsonChunks, scanPayload } from '../../text/raw-json.js';
import type { LoadPayload } from '../../worker/cluster-link.js';
import { PayloadMemory } from './payload-memory.js';

/** Larger payloads get stand-ins. Lists and events have only their beginning. */
export const heldBytesMax: number = 1024 * 1024;
/** A caller that reads nothing for this long is cut off, because others may wait for its memory. */
const stalledMs = 10_000;
/** It is random and never sent, so no other string begins with it. */
const mark = randomBytes(12).toString('hex');
const standIns = new RegExp(`"${mark} ([^"]+)"`);
const memory = new PayloadMemory(2 * payloadBytesMax);

/** The app is in hex, because its name may contain spaces and quotes. */
const standIn = (app: string, digest: string, bytes: number): Buffer =>
  Buffer.from(`"${mark} ${Buffer.from(app).toString('hex')} ${digest} ${bytes}"`);

/** A large payload is loaded here too, and dropped. If it is damaged, only its own run fails, and not a whole take. */
export function loadingStandIns(load: LoadPayload): LoadPayload {
  return (app, digest, bytesMax) =>
    load(app, digest, heldBytesMax).catch((error: unknown) => {
      if (!isTaskdError(error, ErrorCode.TOO_LARGE)) throw error;
      return memory.use(bytesMax, async () => standIn(app, digest, (await load(app, digest, bytesMax)).length));
    });
}

/** Replaces the truncated payloads of a run, if artifacts have them in full. */
export function withStandIns(run: Run): Run {
  const whole = { ...run };
  for (const field of ['arguments', 'result'] as const) {
    const [digest, bytes] = [run[`${field}Artifact`], run[`${field}Bytes`]];
    if (digest === undefined || bytes === undefined || bytes > payloadBytesMax) continue;
    whole[field] = standIn(run.app, digest, bytes);
    delete whole[`${field}Bytes`];
  }
  return whole;
}

/** Is called when a large answer begins. */
export type OpenPayloads = () => LoadPayload;

/** Writes `body` as JSON, with the payloads of its stand-ins one after another, and ends the response. */
export async function writeJson(response: ServerResponse, body: unknown, open?: OpenPayloads): Promise<void> {
  const chunks = jsonChunks(body);
  if (chunks.length === 1 && !chunks[0]!.includes(mark)) return void response.end(`${chunks[0]}\n`);
  const load = open?.();
  const closed = new Promise((resolve) => (response.destroyed ? resolve(undefined) : response.once('close', resolve)));
  const write = async (pieces: readonly (string | Buffer)[]): Promise<void> => {
    response.setTimeout(stalledMs);
    for (const piece of pieces) await Promise.race([closed, new Promise((resolve) => response.write(piece, resolve))]);
    response.setTimeout(0);
  };
  for (const chunk of chunks) {
    for (const [i, part] of (chunk.includes(mark) ? chunk.toString().split(standIns) : [chunk]).entries()) {
      if (i % 2 === 0) await write([part]);
      else {
        const [app, digest, bytes] = part.toString().split(' ') as [string, string, string];
        await memory.use(Number(bytes), async () => {
          if (response.destroyed) return;
          const payload = await load!(Buffer.from(app, 'hex').toString(), digest, Number(bytes));
          await write(jsonChunks(await inSlices(scanPayload(payload))));
        });
      }
    }
  }
  response.end('\n');
}
