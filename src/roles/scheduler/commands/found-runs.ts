/**
 * Adds `runs` to the acknowledgement of a batch that has asked for them, which saves the client a call of `findRun`.
 *
 * Replay is deterministic, so any scheduler that has replayed the batch can answer, not only the owner. The batch is
 * stored in any case: if the runs aren't known soon, the acknowledgement goes out without them.
 */

import { restartMsMin } from '../../../link/schedulers.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock } from '../../../runtime/clock.js';
import { readHeader } from '../../../storage/batch/header.js';
import { runOfRecord } from '../queries/query-service.js';
import type { ProduceCall } from '../scheduler-deps.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { InnerCall } from './inner-call.js';

/** With more records, the answer might not fit into a frame. */
const recordsMax = 100_000;

/**
 * Returns the call to pass on in place of `call`. `driverNow` returns the shard's driver, unless this scheduler's state
 * may be out of date.
 */
export function findingRuns(clock: Clock, driverNow: () => ShardDriver | undefined, call: ProduceCall): ProduceCall {
  const header = readHeader(call.payload, 0);
  if (typeof header === 'string' || header.recordCount > recordsMax) return call;
  const acknowledge = (stored: taskd.IProduceResponse): void => {
    const driver = driverNow();
    const { baseOffset } = stored;
    // The first copy of a repeated batch may be old, and the shard remembers duplicates only for a while.
    if (!driver?.isFollowing || baseOffset == null || stored.duplicate) {
      call.reply(stored);
      return;
    }
    const endOffset = baseOffset + header.recordCount;
    whenReplayed(clock, driver, endOffset, (isReplayed) => {
      const isKnown = isReplayed && driverNow() === driver;
      call.reply(isKnown ? { ...stored, runs: runsOf(driver, baseOffset, endOffset) } : stored);
    });
  };
  return new InnerCall(call, acknowledge, call.payload);
}

/**
 * Calls `then` once. It gets true if the records below `endOffset` were replayed within `restartMsMin`. After a longer
 * time, the log could have been restored from a copy that has other records at these offsets.
 */
function whenReplayed(clock: Clock, driver: ShardDriver, endOffset: number, then: (isReplayed: boolean) => void): void {
  const beganMs = clock.monotonicMs();
  let isOver = false;
  let forget: (() => void) | undefined;
  const end = (isReplayed: boolean): void => {
    if (isOver) return;
    isOver = true;
    timer.cancel();
    then(isReplayed && clock.monotonicMs() - beganMs < restartMsMin);
  };
  const timer = clock.timer(restartMsMin, () => {
    forget?.();
    end(false);
  });
  const done = (): void => end(driver.isFollowing && driver.core.nextOffset >= endOffset);
  driver.staleGuard.whenFresh(() => {
    if (isOver || driver.core.nextOffset >= endOffset) return done();
    forget = driver.waiters.awaitApplied(endOffset - 1, beganMs, { done });
    driver.checkLog();
  }, true);
}

function runsOf(driver: ShardDriver, baseOffset: number, endOffset: number): number[] {
  const runs: number[] = [];
  for (let offset = baseOffset; offset < endOffset; offset++) {
    const found = runOfRecord(driver, undefined, offset);
    runs.push(found === undefined || found.isUpdate || found.state ? 0 : found.run!);
  }
  return runs;
}
