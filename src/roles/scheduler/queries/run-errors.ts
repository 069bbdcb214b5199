import { withoutStack } from '../../../base/thrown.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { runOutcome } from './run-view.js';

/**
 * Reads the errors of runs from the shard's log, without stack traces, and cut to `lengthMax` characters. An error is
 * empty if the run is unknown, or if its record was lost.
 */
export async function readErrors(
  { core, records }: ShardDriver,
  ids: readonly number[],
  lengthMax: number,
): Promise<string[]> {
  const runs = ids.map((id) => core.views.run(id));
  const causes = await records.all(runs.map((run) => run?.causeAt ?? -1));
  return runs.map((run, i) => {
    const error = run === undefined ? '' : withoutStack(runOutcome(run, causes[i]).error);
    return error.slice(0, lengthMax).replace(/[\ud800-\udbff]$/, '');
  });
}
