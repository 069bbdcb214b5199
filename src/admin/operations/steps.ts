/** The steps of a run as JSON. */

import { errorLine } from '../../base/error-text.js';
import type { StoredStep } from '../../client/jobs/run-steps.js';
import { runStep } from '../../model/answers/steps.js';
import type { RunStep } from '../../model/steps.js';
import { type JsonWriter, jsonWriter } from '../../text/answer-json.js';
import { type PayloadForm, partsOfForm, payloadFields } from '../../text/payload-fields.js';
import { counted } from '../../text/quantities.js';

const outcomeLengthMax = 200;

/** A step without its value and error. */
export const stepHeadJson: JsonWriter<RunStep> = jsonWriter(runStep);

/** The form of the value of a step, a signal or a reply. */
export function valueForm({ isBytes, isEncoded }: Pick<StoredStep, 'isBytes' | 'isEncoded'>): PayloadForm {
  return isBytes ? 'bytes' : isEncoded ? 'opaque' : 'result';
}

/** A step as `--json` and the HTTP API show it. Loads its value, if that is in an artifact. */
export async function stepJson(step: StoredStep): Promise<Record<string, unknown>> {
  const loaded = await step.load();
  const form = loaded?.fullBytes === undefined || step.isBytes ? valueForm(step) : 'opaque';
  return {
    ...stepHeadJson(step),
    ...(loaded === undefined ? { value: null } : payloadFields('value', loaded.bytes, form)),
    error: step.error ?? null,
    ...(step.artifact === undefined ? {} : { valueArtifact: step.artifact }),
    ...(loaded?.fullBytes === undefined ? {} : { valueBytes: loaded.fullBytes }),
  };
}

/** The beginning of a step's value, or else of the first line of its error. Empty if it has neither. */
export function stepOutcome(step: StoredStep): string {
  const { state, bytes, artifact, error = '' } = step;
  if (artifact !== undefined) return `in the artifact ${artifact}`;
  const text = state === 'succeeded' ? valueText(partsOfForm(bytes, valueForm(step)).body) : errorLine(error);
  return text.length > outcomeLengthMax ? `${text.slice(0, outcomeLengthMax - 1)}…` : text;
}

/** Decodes only the beginning, because a run can have thousands of large values. */
function valueText(bytes: Uint8Array): string {
  const first = bytes.subarray(0, 4 * outcomeLengthMax);
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(first, { stream: first.length < bytes.length });
  } catch {
    return `binary, ${counted(bytes.length, 'byte')}`;
  }
}
