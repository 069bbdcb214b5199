/** Finishes a search by text. Servers don't read artifacts, so they return the runs that have some as *candidates*. */
import { ErrorCode, isTaskdError } from '../../base/errors.js';
import { inParallel } from '../../base/in-parallel.js';
import { callDeadlineMs } from '../../link/schedulers.js';
import { payloadArtifacts, TextSearch } from '../../model/text-search.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import type { LargePayloads } from '../artifacts/large-payloads.js';

/** The most artifacts that are read at the same time. */
const readsMax = 4;
/** A match may span two parts of an artifact. This is more than the longest text has with all its characters escaped. */
const overlapBytes = 4_096;

/** Leaves out the candidates whose artifacts lack the text. @internal */
export async function matchingRuns<R extends Pick<taskd.FoundRun, 'run' | 'isCandidate'>>(
  payloads: LargePayloads,
  runs: readonly R[],
  { text, isForErasure }: Pick<taskd.RunFilter.$Properties, 'text' | 'isForErasure'>,
  signal?: AbortSignal,
): Promise<readonly R[]> {
  const candidates = runs.filter((each) => each.isCandidate);
  if (candidates.length === 0) return runs;
  const search = new TextSearch(text!);
  const isIn = async (app: string, digest: string): Promise<boolean> => {
    let bytes = Buffer.alloc(0);
    try {
      for await (const part of payloads.parts(app, digest, callDeadlineMs)) {
        bytes = Buffer.concat([bytes.subarray(-overlapBytes), part]);
        if (search.isIn(bytes)) return true;
      }
    } catch (error) {
      // One damaged artifact must not stop all searches. But an erasure must not pass over it in silence.
      if (isForErasure || !isTaskdError(error, ErrorCode.DATA_LOSS)) throw error;
    }
    return false;
  };
  // The runs of a job share their arguments.
  const answers = new Map<string, Promise<boolean>>();
  const matches = new Set<R>();
  await inParallel(candidates, readsMax, async (found) => {
    signal?.throwIfAborted();
    const app = found.run!.app!;
    for (const digest of payloadArtifacts(found.run!)) {
      const key = `${app} ${digest}`;
      if (!answers.has(key)) answers.set(key, isIn(app, digest));
      if (await answers.get(key)) return void matches.add(found);
    }
  });
  return runs.filter((each) => !each.isCandidate || matches.has(each));
}
