/** Runs, their parts and their log lines as JSON. */

import type { AppEvent } from '../../client/events/app-events.js';
import type { RunLogLine } from '../../client/jobs/run-logs.js';
import type { EncodedOutput } from '../../client/jobs/run-output.js';
import type { EncodedEvent } from '../../client/jobs/run-watch.js';
import { logLine, output } from '../../model/answers/logs.js';
import { run as runAnswer } from '../../model/answers/runs.js';
import type { Part, Run, RunState } from '../../model/run.js';
import { type JsonWriter, jsonWriter } from '../../text/answer-json.js';
import { payloadFields } from '../../text/payload-fields.js';

export const runJson: JsonWriter<Run> = jsonWriter(runAnswer);

export function foundRunJson(run: Run & { readonly cursor: string }): Record<string, unknown> {
  return { ...runJson(run), cursor: run.cursor };
}

export function appEventJson({ cursor, run }: AppEvent): Record<string, unknown> {
  return { cursor, run: runJson(run) };
}

interface PartJson {
  index: number;
  id: string | null;
  state: RunState | null;
  worker: string | null;
  result: unknown;
  resultTypes?: unknown;
  error: string | null;
}

/** A part as `--json` and the HTTP API show it. */
export function partJson({ index, id, state, workerId, result, error }: Part): PartJson {
  const outcome = { ...payloadFields('result', result), error: error || null };
  return { index, id: id ?? null, state: state ?? null, worker: workerId || null, ...outcome };
}

export const logLineJson: JsonWriter<RunLogLine> = jsonWriter(logLine);
export const outputJson: JsonWriter<EncodedOutput> = jsonWriter(output);

/** Converts an event of `runs.watch` for JSON output. */
export function runEventJson(event: EncodedEvent): Record<string, unknown> {
  if ('cursor' in event || event.type === 'expired') return outputJson(event);
  return 'run' in event ? { ...event, run: runJson(event.run) } : { type: event.type, ...logLineJson(event) };
}
