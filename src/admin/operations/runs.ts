/** Runs, their parts and their log lines as JSON. */

import type { AppEvent } from '../../client/events/app-events.js';
import type { RunLogLine } from '../../client/jobs/run-logs.js';
import type { EncodedOutput } from '../../client/jobs/run-output.js';
import type { EncodedEvent } from '../../client/jobs/run-watch.js';
import type { Part, Run, RunState } from '../../model/run.js';
import { isClear } from '../../text/job-views.js';
import { rawPayload } from '../../text/raw-json.js';
import { isoInstant } from '../../text/shown-instants.js';

/** A run in JSON output. */
export function runJson(run: Run): Record<string, unknown> {
  return {
    id: run.id,
    app: run.app,
    job: run.job || null,
    processor: run.processor,
    state: run.state,
    attempt: run.attempt,
    attemptsMax: run.attemptsMax,
    ...(run.delaysMs === undefined ? {} : { delaysMs: run.delaysMs }),
    ...(run.timeoutMs === undefined ? {} : { timeoutMs: run.timeoutMs }),
    lost: run.lost,
    ...(run.stops === undefined ? {} : { stops: run.stops }),
    priority: run.priority,
    due: isoInstant(run.dueMs),
    created: isoInstant(run.createdMs),
    started: isoInstant(run.startedMs),
    ended: isoInstant(run.endedMs),
    worker: run.workerId || null,
    arguments: rawPayload(run.arguments),
    ...(isClear(run.arguments) ? {} : { argumentsBase64: Buffer.from(run.arguments).toString('base64') }),
    result: rawPayload(run.result),
    error: run.error || null,
    waitsFor: run.waitsFor || null,
    ...(run.waitReason === undefined ? {} : { waitReason: run.waitReason }),
    replayOf: run.replayOf ?? null,
    ...(run.key === undefined ? {} : { key: run.key }),
    ...(run.ordered ? { ordered: true } : {}),
    ...(run.uses === undefined ? {} : { uses: run.uses }),
    ...(run.labels === undefined ? {} : { labels: run.labels }),
    ...(run.settings === undefined ? {} : { settings: run.settings }),
    ...(run.progress === undefined ? {} : { progress: run.progress }),
    ...(run.encodedStatus === undefined ? {} : { status: rawPayload(run.encodedStatus) }),
    ...(run.unreadSignals === undefined ? {} : { unreadSignals: run.unreadSignals }),
    ...(run.restarts === undefined ? {} : { restarts: run.restarts }),
    ...(run.hasUndo ? { hasUndo: true } : {}),
    ...(run.isUndoIncomplete ? { isUndoIncomplete: true } : {}),
    ...(run.outputCount === undefined ? {} : { outputCount: run.outputCount }),
    ...(run.isErased ? { isErased: true } : {}),
    ...(run.fireMs === undefined ? {} : { fire: isoInstant(run.fireMs) }),
    ...(run.part === undefined ? {} : { part: run.part }),
    ...(run.parts === undefined ? {} : { parts: run.parts }),
    ...(run.caller === undefined ? {} : { caller: run.caller }),
    ...(run.after === undefined ? {} : { after: run.after }),
    ...(run.argumentsArtifact === undefined ? {} : { argumentsArtifact: run.argumentsArtifact }),
    ...(run.resultArtifact === undefined ? {} : { resultArtifact: run.resultArtifact }),
    // `argumentsBytes` and `resultBytes` are the full sizes. Each is set only if the history truncated that value.
    ...(run.argumentsBytes === undefined ? {} : { argumentsBytes: run.argumentsBytes }),
    ...(run.resultBytes === undefined ? {} : { resultBytes: run.resultBytes }),
    ...(run.warning === undefined ? {} : { warning: run.warning }),
  };
}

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
  error: string | null;
}

/** A part as `--json` and the HTTP API show it. */
export function partJson({ index, id, state, workerId, result, error }: Part): PartJson {
  const outcome = { result: rawPayload(result), error: error || null };
  return { index, id: id ?? null, state: state ?? null, worker: workerId || null, ...outcome };
}

/** Converts a line of a run's log for JSON output. */
export function logLineJson({ timeMs, attempt, source, text, progress }: RunLogLine): Record<string, unknown> {
  return { time: isoInstant(timeMs), attempt, source, text, progress: progress ?? null };
}

export function outputJson(output: EncodedOutput): Record<string, unknown> {
  return output.type === 'discard' ? { ...output } : { ...output, value: rawPayload(output.value) };
}

/** Converts an event of `runs.watch` for JSON output. */
export function runEventJson(event: EncodedEvent): Record<string, unknown> {
  if ('cursor' in event) return outputJson(event);
  return 'run' in event ? { ...event, run: runJson(event.run) } : { type: event.type, ...logLineJson(event) };
}
