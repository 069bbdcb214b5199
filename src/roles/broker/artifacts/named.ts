/** Finds out which artifacts are still *named* (referred to) by a job, a run or the history. */
import { digestAt, digestBytes, hexOf } from '../../../base/digest.js';
import { ErrorCode, isTaskdError, TaskdError } from '../../../base/errors.js';
import { callDeadlineMs, type Schedulers } from '../../../link/schedulers.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import { erasedArtifacts, namedArtifacts } from '../../../net/wire/methods.js';
import type { Clock } from '../../../runtime/clock.js';
import type { HistoryService } from '../history/history-service.js';
import type { FindNamed } from './collector.js';
import type { FindErased } from './unlisted.js';

/**
 * Creates the `FindNamed` function, which asks the schedulers and then the history. The callback `schedulers` returns
 * undefined if there are no schedulers to ask, for example because the cluster has no jobs. For the schedulers, a run
 * that ended more than `historyMs` ago no longer counts as a reference, unless it is a dead letter.
 */
export function namedFinder(
  clock: Clock,
  schedulers: () => Schedulers | undefined,
  history: Pick<HistoryService, 'artifactsOf'>,
  historyMs: number,
): FindNamed {
  return async (app, digests) => {
    const asked = schedulers();
    const byRuns = asked && (await namedByRuns(asked, app, digests, Math.max(0, clock.wallMs() - historyMs)));
    const named = byRuns ?? new Uint8Array(digests.length / digestBytes);
    // Ask the history last. A run can move from its scheduler to the history between the two queries. In the opposite
    // order, both queries would miss that run.
    markListed(named, digests, await history.artifactsOf(app));
    return named;
  };
}

/** Creates the `FindErased` function for Kafka, where each scheduler has the whole history. */
export function erasedFinder(schedulers: Schedulers | undefined): FindErased {
  return async (app) => {
    if (schedulers === undefined) return new Map();
    try {
      const options = { tryMs: callDeadlineMs };
      const { digests, endedMs } = await schedulers.ask(0, erasedArtifacts, { app }, callDeadlineMs, options);
      return new Map(endedMs.map((ms, i) => [hexOf(digestAt(digests, i)), ms]));
    } catch (cause) {
      if (!isTaskdError(cause)) throw cause;
      const message = `no scheduler reported which artifacts of the app "${app}" are erased: ${cause.message}`;
      throw new TaskdError(ErrorCode.NOT_READY, message, { cause });
    }
  };
}

/**
 * Asks the owner of each of the app's shards which `digests` the app's jobs and runs refer to. Returns one byte per
 * digest, 1 if the digest is in use. Returns undefined if there is no such app.
 */
async function namedByRuns(
  schedulers: Schedulers,
  app: string,
  digests: Uint8Array,
  endedSinceMs: number,
): Promise<Uint8Array | undefined> {
  try {
    const { shard, appId } = (await schedulers.locate(app)).app;
    const { deadlineMs } = namedArtifacts;
    const options = { tryMs: deadlineMs, payload: [digests] };
    const ask = (each: number): Promise<taskd.NamedArtifactsResponse> =>
      schedulers.ask(each, namedArtifacts, { shard: each, appId, endedSinceMs }, deadlineMs, options);
    const home = await ask(shard);
    const named = new Uint8Array(home.named);
    for (const extra of home.extraShards) {
      for (const [i, isNamed] of (await ask(extra)).named.entries()) named[i]! |= isNamed;
    }
    return named;
  } catch (cause) {
    if (!isTaskdError(cause)) throw cause;
    if (cause.code === ErrorCode.NOT_FOUND && schedulers.known(app) === undefined) return undefined;
    const message = `nothing was deleted, because no scheduler reported which artifacts the app "${app}" needs: ${cause.message}`;
    throw new TaskdError(ErrorCode.NOT_READY, message, { cause });
  }
}

/** Sets `named[i]` to 1 if the i-th digest in `digests` occurs in any of the `lists`. */
function markListed(named: Uint8Array, digests: Uint8Array, lists: readonly Uint8Array[]): void {
  if (lists.length === 0) return;
  const indexes = new Map(Array.from(named, (_, i) => [hexOf(digestAt(digests, i)), i]));
  for (const list of lists) {
    for (let i = 0; digestAt(list, i).length > 0; i++) {
      const index = indexes.get(hexOf(digestAt(list, i)));
      if (index !== undefined) named[index] = 1;
    }
  }
}
