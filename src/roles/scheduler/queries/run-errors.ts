import { errorLine, withoutStack } from '../../../base/error-text.js';
import { partsOfDescription } from '../../../base/thrown.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { RunError } from '../core/derived/run-error.js';
import { noBytes, tryDecode } from '../core/formats/hot-records.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { runOutcome } from './run-view.js';

/**
 * Reads the errors of runs from the shard's log, without stack traces, and cut to `lengthMax` characters. An error is
 * empty if the run is unknown, or if its record was lost.
 */
export function readErrors(driver: ShardDriver, ids: readonly number[], lengthMax: number): Promise<string[]> {
  const failed = ids.map((run) => ({ run, at: driver.core.views.run(run)?.causeAt ?? -1 }));
  return readErrorsAt(driver, failed, lengthMax);
}

/** Like `readErrors`. A record may also be the failed try of a step. */
export async function readErrorsAt(
  { core, records }: ShardDriver,
  failed: readonly RunError[],
  lengthMax: number,
  shorten: (error: string) => string = withoutStack,
): Promise<string[]> {
  const runs = failed.map(({ run }) => core.views.run(run));
  const causes = await records.all(failed.map(({ at }, i) => (runs[i] === undefined ? -1 : at)));
  return runs.map((run, i) => {
    if (run === undefined || run.isErased) return '';
    const cause = causes[i];
    const isOfStep = cause?.type === taskd.RecordType.RUN_STEP && run.endedMs === 0;
    const step = isOfStep ? tryDecode(taskd.RunStep, cause.value ?? noBytes)?.step : undefined;
    const error = step ? `step "${step.name}": ${shorten(step.error!)}` : shorten(runOutcome(run, cause).error);
    return error.slice(0, lengthMax).replace(/[\ud800-\udbff]$/, '');
  });
}

/** Like `withoutStack`, but adds a line for each cause that the error doesn't repeat: `fetch failed` alone says nothing. */
export function withCauses(error: string): string {
  let parts = partsOfDescription(error);
  let text = withoutStack(parts.own);
  for (
    let next: [string[], string] | undefined;
    (next = parts.nested.find(([[label]]) => label === 'cause')) !== undefined;
  ) {
    parts = partsOfDescription(next[1]);
    const cause = errorLine(parts.own).replace(/ \{$/, '');
    if (!text.includes(cause.replace(/^\w+: /, ''))) text += `\n[cause]: ${cause}`;
  }
  return text;
}
