/** New arguments for a job or a run keep the types of the old ones. See model/values/kept-types.ts. */

import { asBuffer } from '../../base/bytes.js';
import { ErrorCode, isTaskdError, TaskdError } from '../../base/errors.js';
import type { Run } from '../../model/run.js';
import { areOfCodec, attached, trailerOf, untypedTypes } from '../../model/values/detached.js';
import { keptTypes } from '../../model/values/kept-types.js';
import { bytesTypes, hasTrailer, splitPayload } from '../../model/values/trailer.js';
import { payloadOfUntyped } from '../../text/long-integers.js';
import { bytesOfJson, payloadOfJson } from '../../text/payload-fields.js';
import type { ControlClient } from './control-client.js';

/** A job or a run. */
type Original = Pick<Run, 'app' | 'arguments' | 'argumentsArtifact'>;
export type FindOriginal = () => Promise<Original> | Original | undefined;

export interface Edit {
  readonly json: Uint8Array;
  /** JSON text. Empty for plain JSON, and undefined if the edit says nothing about its types. */
  readonly types?: string | undefined;
}

const noBytes = new Uint8Array(0);
/** Enough for the end of a trailer. */
const tailBytes = 64;

/** Returns the payload for `edit`. `find` reads its original, which need not exist. */
export async function editedArguments(client: ControlClient, find: FindOriginal, edit: Edit): Promise<Uint8Array> {
  const json = asBuffer(splitPayload(edit.json).body);
  const types = await editedTypes(client, find, { ...edit, json });
  return (types === '' && payloadOfUntyped(json)) || payloadOfJson('arguments', json, types);
}

/** To follow an edit, its JSON is parsed. So above `bytesMax`, an edit of typed arguments must bring its own types. */
export async function editedTypes(
  client: ControlClient,
  find: FindOriginal,
  { json: edited, types: given }: Edit,
  bytesMax: number = Number.POSITIVE_INFINITY,
): Promise<string> {
  if (given === '') return '';
  const json = asBuffer(edited);
  const old = await typedArguments(client, find, bytesMax);
  const { body, types } = splitPayload(old ?? noBytes);
  const wanted = given ?? types;
  if (wanted === bytesTypes) return bytesOfJson(json) === undefined ? '' : wanted;
  // Only the codec could tell what an edit of its output contains. An untyped payload has no types to follow.
  if (areOfCodec(wanted) || wanted === untypedTypes) return wanted !== types || json.equals(body) ? wanted : '';
  if (old !== undefined && wanted === '') return '';
  if (old !== undefined && json.length <= bytesMax) {
    return keptTypes({ json: asBuffer(body).toString(), types }, json.toString(), given);
  }
  if (given !== undefined) return given;
  const problem = `the stored arguments have types, which an edit keeps only up to ${bytesMax} bytes`;
  throw new TaskdError(ErrorCode.TOO_LARGE, `${problem}: send their "argumentsTypes", or null for plain JSON`);
}

/** Returns the original's arguments, or no bytes if they can't have types. Undefined if they are too large. */
async function typedArguments(
  { artifacts }: ControlClient,
  find: FindOriginal,
  bytesMax: number,
): Promise<Uint8Array | undefined> {
  try {
    const { app, arguments: bytes = noBytes, argumentsArtifact: digest } = (await find()) ?? {};
    if (digest === undefined) return bytes;
    const { size } = await artifacts.stat(app!, digest);
    const trailer = trailerOf(bytes);
    if (!hasTrailer(trailer ?? (await artifacts.read(app!, digest, { offset: Math.max(0, size - tailBytes) }))))
      return noBytes;
    return size > bytesMax ? undefined : attached(await artifacts.read(app!, digest), trailer);
  } catch (error) {
    // The request itself says best what is missing or forbidden. New arguments can also replace damaged ones.
    if (isTaskdError(error, ErrorCode.NOT_FOUND, ErrorCode.FORBIDDEN, ErrorCode.DATA_LOSS)) return noBytes;
    throw error;
  }
}
