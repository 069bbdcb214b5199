import { erasedLinks } from '../../../../model/erasure.js';
import type { RunSnapshot } from '../queries/snapshots.js';

/** What a shard shows of an erased run. It lists the fields that stay, so that a new field is erased by default. */
export function erasedSnapshot(whole: RunSnapshot): RunSnapshot {
  return {
    run: whole.run,
    appId: whole.appId,
    job: whole.job,
    processor: whole.processor,
    state: whole.state,
    attempt: whole.attempt,
    attemptsMax: whole.attemptsMax,
    delaysMs: whole.delaysMs,
    timeoutMs: whole.timeoutMs,
    lost: whole.lost,
    stops: whole.stops,
    priority: whole.priority,
    dueMs: whole.dueMs,
    createdMs: whole.createdMs,
    startedMs: whole.startedMs,
    endedMs: whole.endedMs,
    workerId: whole.workerId,
    token: whole.token,
    isReplay: whole.isReplay,
    isReplaced: whole.isReplaced,
    undoLeft: whole.undoLeft === undefined ? undefined : '',
    causeAt: whole.causeAt,
    links: whole.links && erasedLinks(whole.links),
    isErased: true,
    argumentsAt: -1,
    waitReason: undefined,
    outputLeases: undefined,
    policy: undefined,
    idempotencyKey: undefined,
    idempotencyMs: undefined,
    progress: undefined,
    statusAt: undefined,
    unreadSignals: undefined,
    refusedSignals: undefined,
    restarts: undefined,
    lacksItems: false,
  };
}
