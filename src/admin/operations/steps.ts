/** The steps of a run as JSON. */

import { errorLine } from '../../base/error-text.js';
import { definedFields } from '../../base/options.js';
import type { StoredStep } from '../../client/jobs/run-steps.js';
import type { RunStep } from '../../model/steps.js';
import { counted } from '../../text/quantities.js';
import { rawPayload } from '../../text/raw-json.js';
import { isoInstant } from '../../text/shown-instants.js';

export const stepKinds: readonly RunStep['kind'][] = ['step', 'sleep', 'waitFor', 'call'];
export const stepStates: readonly RunStep['state'][] = ['waiting', 'succeeded', 'failed', 'timed-out', 'cancelled'];

const outcomeLengthMax = 200;

/** A step without its value and error. */
export function stepHeadJson(step: RunStep): Record<string, unknown> {
  const { name, kind, state, tries, signals, signal, role, child, hasUndo, isUndone, isUnknown, undoes } = step;
  return {
    ...{ name, kind, state },
    ...{ started: isoInstant(step.startedMs), ended: isoInstant(step.endedMs), due: isoInstant(step.dueMs) },
    ...definedFields({ tries, signals, signal, role, hasUndo, isUndone, isUnknown, undoes }),
    ...(child === undefined ? {} : { child: { processor: child.processor, id: child.runId ?? null } }),
  };
}

/** A step as `--json` and the HTTP API show it. Loads its value, if that is in an artifact. */
export async function stepJson(step: StoredStep): Promise<Record<string, unknown>> {
  const loaded = await step.load();
  return {
    ...stepHeadJson(step),
    value: loaded === undefined ? null : rawPayload(loaded.bytes),
    error: step.error ?? null,
    ...(step.artifact === undefined ? {} : { valueArtifact: step.artifact }),
    ...(loaded?.fullBytes === undefined ? {} : { valueBytes: loaded.fullBytes }),
  };
}

/** The beginning of a step's value, or else of the first line of its error. Empty if it has neither. */
export function stepOutcome({ state, bytes, artifact, error = '' }: StoredStep): string {
  if (artifact !== undefined) return `in the artifact ${artifact}`;
  const text = state === 'succeeded' ? valueText(bytes) : errorLine(error);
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
