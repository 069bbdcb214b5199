/** Reads the bodies of requests, within limits on their size, their time and their total memory. */

import { isUtf8 } from 'node:buffer';
import type { IncomingMessage } from 'node:http';
import { payloadBytesMax } from '../../model/artifact-limits.js';
import { admitBody } from '../../runtime/node/http-server.js';
import { inSlices } from '../../text/json-scanner.js';
import { startBodyDeadline, stopBodyDeadline } from '../body-deadline.js';
import { parseJsonBody, settingsBytesMax, tooLarge } from './json-body.js';
import { PayloadMemory } from './payload-memory.js';
import { HttpProblem } from './problems.js';

const bodyBytesMax = payloadBytesMax + settingsBytesMax;
/** The limit for routes that need no token. */
const openBodyBytesMax = 16 * 1024;
/** A refused body gets no new deadline after this size. */
const discardedBytesMax = 4 * payloadBytesMax;
/** A body up to this size needs no reservation. A larger one gets a new deadline after each such amount. */
const portionBytes = 1024 * 1024;
const byteOrderMark = Buffer.from('\ufeff');
const memory = new PayloadMemory(2 * bodyBytesMax);

/** A large body waits for memory, and keeps it until `gone` is aborted. */
export async function readBody(request: IncomingMessage, isOpen: boolean, gone: AbortSignal): Promise<unknown> {
  const bytesMax = isOpen ? openBodyBytesMax : bodyBytesMax;
  if (!admitBody(request, bytesMax)) throw refuse(request, isOpen);
  const expected = Number(request.headers['content-length'] ?? bytesMax);
  const chunks: Buffer[] = [];
  let large: Buffer | undefined;
  let bytes = 0;
  // Don't destroy the request when the loop exits early, or the client would never get the error response.
  for await (const chunk of request.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
    bytes += chunk.length;
    if (bytes > bytesMax) break;
    if (bytes % portionBytes < chunk.length) startBodyDeadline(request);
    if (large === undefined && bytes > portionBytes) {
      stopBodyDeadline(request);
      await memory.reserve(expected, gone);
      startBodyDeadline(request);
      large = Buffer.allocUnsafeSlow(expected);
      Buffer.concat(chunks.splice(0)).copy(large);
    }
    if (large === undefined) chunks.push(chunk);
    else chunk.copy(large, bytes - chunk.length);
  }
  if (bytes > bytesMax) throw refuse(request, isOpen);
  const body = large?.subarray(0, bytes) ?? Buffer.concat(chunks);
  if (!isUtf8(body)) throw new HttpProblem(400, 'INVALID', 'the body is not UTF-8: encode it as UTF-8');
  const json = byteOrderMark.equals(body.subarray(0, 3)) ? body.subarray(3) : body;
  return large === undefined && json.toString().trim() === '' ? undefined : inSlices(parseJsonBody(json, 'the body'));
}

/** A caller that has been admitted gets time to send the rest, because it may read the answer only after that. */
function refuse(request: IncomingMessage, isOpen: boolean): HttpProblem {
  if (isOpen) return tooLarge('the body', openBodyBytesMax, 'send only what signing in needs');
  let bytes = 0;
  request.on('data', ({ length }: Buffer) => {
    bytes += length;
    if (bytes <= discardedBytesMax && bytes % portionBytes < length) startBodyDeadline(request);
  });
  return tooLarge('the body', bodyBytesMax);
}
