/** Moves trailers into their own fields, just before a message is sent. See model/values/detached.ts. */

import { untypedCopy } from '../../../model/copied-error.js';
import { type Detached, detached, needsTypes, untypedTypes } from '../../../model/values/detached.js';
import { joinPayload } from '../../../model/values/trailer.js';
import type { taskd } from '../../../net/wire/generated/messages.js';

type Bytes = Uint8Array | null | undefined;

interface RunPayloads {
  arguments?: Bytes;
  result?: Bytes;
  status?: Bytes;
  trailers?: taskd.RunTrailers.$Properties | null;
}

/** Changes a `RunView`, or the details of a run, and returns it. */
export function detachOfRun<R extends RunPayloads>(run: R): R {
  const given = detached(run.arguments);
  const result = detached(run.result);
  const status = detached(run.status);
  if ((given ?? result ?? status) === undefined) return run;
  const trailers: taskd.RunTrailers.$Properties = (run.trailers ??= {});
  if (given) [run.arguments, trailers.arguments] = [given.body, given.trailer];
  if (result) [run.result, trailers.result] = [result.body, result.trailer];
  if (status) [run.status, trailers.status] = [status.body, status.trailer];
  return run;
}

/** For a `Dispatch` or a `Preparation`. */
export function withArgumentsDetached<M extends { readonly arguments?: Bytes }>(message: M, isUntyped = false): M {
  const parts = partsOf(message.arguments, isUntyped);
  return parts === undefined ? message : { ...message, arguments: parts.body, trailer: parts.trailer };
}

/** For a `PartView` or an `Input`. */
export function withResultDetached<M extends { readonly result?: Bytes }>(message: M, isUntyped = false): M {
  const parts = partsOf(message.result, isUntyped);
  return parts === undefined ? message : { ...message, result: parts.body, trailer: parts.trailer };
}

export function withValueDetached(step: taskd.Step.$Properties, isUntyped = false): taskd.Step.$Properties {
  if (isUntyped && step.errorCopy) return { ...step, errorCopy: untypedCopy(step.errorCopy) };
  const hasPayload = !step.isBytes && (step.value?.length || step.valueArtifact);
  const parts = hasPayload ? partsOf(step.value, isUntyped) : undefined;
  return parts === undefined ? step : { ...step, value: parts.body, trailer: parts.trailer };
}

const noBytes = new Uint8Array(0);
const untypedTrailer = joinPayload(noBytes, untypedTypes);

/** `isUntyped`: a library without types may have got this payload. None gets one that `needsTypes`. */
function partsOf(payload: Bytes, isUntyped: boolean): Detached | undefined {
  const parts = detached(payload);
  if (!isUntyped || needsTypes(payload)) return parts;
  return { body: parts?.body ?? payload ?? noBytes, trailer: untypedTrailer };
}
