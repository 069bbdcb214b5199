import { invalid, type TaskdError } from '../../base/errors.js';
import { olderServer, ownRelease, type Release } from '../../model/releases.js';
import type { Peer } from '../../net/rpc/service.js';

/**
 * Returns the error for each request of a scheduler that would misread the data. Such a scheduler has no data folder
 * that could keep it out. The code is INVALID, because that ends the scheduler's start.
 */
export function olderScheduler({ kind, clientId, replayRules = 0 }: Peer, needed: Release): TaskdError | undefined {
  if (replayRules >= ownRelease.rules || !kind.includes('scheduler')) return undefined;
  const problem = olderServer(`the scheduler ${clientId}`, replayRules, needed);
  return problem === undefined ? undefined : invalid(problem);
}
