/** The id of a run with `duplicateOf` stands for that first run, because its submit couldn't return the first run's id. */
import { ErrorCode, isTaskdError } from '../../base/errors.js';
import { RunLookup, type RunSources } from './run-lookup.js';

/** Resolves with the first run's id if `refusal` is a CONFLICT about the duplicate `id`. Otherwise rejects with `refusal`. @internal */
export async function firstRunAfter(sources: RunSources, id: string, refusal: unknown): Promise<string> {
  if (!isTaskdError(refusal, ErrorCode.CONFLICT)) throw refusal;
  const run = await new RunLookup(sources, id).find(sources.schedulers.queryDeadline()).catch(() => undefined);
  if (run?.duplicateOf === undefined) throw refusal;
  return run.duplicateOf;
}
