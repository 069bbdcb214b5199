/** Each way in which Node.js reads a value with its types. */
import { payloadIn } from '../../../src/admin/http/given-payload.js';
import { parseJsonBody } from '../../../src/admin/http/json-body.js';
import { HttpProblem } from '../../../src/admin/http/problems.js';
import { ErrorCode, isTaskdError } from '../../../src/base/errors.js';
import { atOnce } from '../../../src/base/sliced.js';
import { copiedError } from '../../../src/model/copied-error.js';
import { decodePayload, resultValue } from '../../../src/model/payload.js';
import { noClasses } from '../../../src/model/values/classes.js';
import { keptTypes } from '../../../src/model/values/kept-types.js';
import { joinPayload } from '../../../src/model/values/trailer.js';
import { payloadFields } from '../../../src/text/payload-fields.js';
import { jsonChunks } from '../../../src/text/raw-json.js';
import type { Input } from './inputs.js';

/** Cuts or changes a payload at the place `damage`, which is a share of its length. */
function payloadOf({ json, types, damage }: Input): Buffer {
  const payload = joinPayload(json, types);
  if (damage === undefined) return payload;
  const at = Math.floor(damage * payload.length);
  return at % 2 === 0 ? payload.fill(9, at, at + 1) : payload.subarray(at);
}

/** A space keeps a longer body off the fast path, so that the work on two sizes can be compared. */
const bodyOf = (fields: string): Record<string, unknown> =>
  atOnce(parseJsonBody(`{${fields.length > 200 ? ' ' : ''}${fields}}`, 'the body')) as Record<string, unknown>;

export const readers: Readonly<Record<string, (input: Input) => unknown>> = {
  arguments: (input) => decodePayload(payloadOf(input), 'the arguments'),
  result: (input) => resultValue(payloadOf(input)),
  shown: (input) => jsonChunks(payloadFields('result', payloadOf(input))),
  error: ({ json, types }) => copiedError(`{"fields":{"a":${json}},"types":{"fields":{"a":${types}}}}`, '', noClasses),
  edit: ({ json, types, edited = json }) => keptTypes({ json, types }, edited),
  'edit with stale types': ({ json, types, edited = json }) => keptTypes({ json, types }, edited, types),
  'edit with new types': ({ json, types, edited = json }) => keptTypes({ json, types: '' }, edited, types),
  request: ({ json, types }) =>
    payloadIn('arguments', bodyOf(`"arguments":${json},"argumentsTypes":${types}`)['arguments']),
  map: ({ json, types, repeats = 1 }) => bodyOf(`"items":${json}${`,"itemsTypes":${types}`.repeat(repeats)}`),
};

export function isRefusal(error: unknown): boolean {
  if (error instanceof HttpProblem) return error.status === 400 || error.status === 413;
  return isTaskdError(error, ErrorCode.INVALID, ErrorCode.TOO_LARGE);
}
