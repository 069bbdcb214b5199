import { erasedLinks } from '../../../../model/erasure.js';
import type { RunSnapshot } from '../queries/snapshots.js';

/** What a shard shows of an erased run. It lists the fields that stay, so that a new field is erased by default. */
export function erasedSnapshot(whole: RunSnapshot): RunSnapshot {
  const { run, appId, job, processor, state, attempt, attemptsMax, delaysMs, timeoutMs, lost, stops, priority } = whole;
  const { dueMs, createdMs, startedMs, endedMs, workerId, token, isReplay, isReplaced, causeAt, links } = whole;
  return {
    ...{ run, appId, job, processor, state, attempt, attemptsMax, delaysMs, timeoutMs, lost, stops, priority },
    ...{ dueMs, createdMs, startedMs, endedMs, workerId, token, isReplay, isReplaced, causeAt },
    links: links && erasedLinks(links),
    isErased: true,
    argumentsAt: -1,
    waitReason: undefined,
    outputLeases: undefined,
    lacksItems: false,
  };
}
