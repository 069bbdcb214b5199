import type { TaskContext } from '../worker/processors/processor.js';

/** `context.after` without the results, as texts for a command's variables and a request's headers. */
export interface UpstreamFires {
  /** The newest fire that the run follows, in ISO 8601. Undefined if it follows only runs by hand. */
  readonly newest: string | undefined;
  /** `{ JOB: { runId, fire } }` as JSON, in ASCII. */
  readonly byJob: string;
}

/** Returns undefined for a run that follows no other job. */
export function upstreamFires({ after }: Pick<TaskContext, 'after'>): UpstreamFires | undefined {
  if (after === undefined) return undefined;
  const firesMs = Object.values(after).flatMap(({ fireMs }) => fireMs ?? []);
  const entries = Object.entries(after).map(([job, { runId, fireMs }]) => [
    job,
    { runId, fire: fireMs === undefined ? undefined : new Date(fireMs).toISOString() },
  ]);
  const escaped = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
  return {
    newest: firesMs.length === 0 ? undefined : new Date(Math.max(...firesMs)).toISOString(),
    byJob: JSON.stringify(Object.fromEntries(entries)).replace(/[^ -~]/g, escaped),
  };
}
