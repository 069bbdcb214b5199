/**
 * Tells the broker's artifact garbage collector which artifacts an app's jobs and runs still reference. The code calls
 * a referenced artifact "named". An artifact is referenced if its digest appears as text in a record that contains
 * arguments or a result. This covers both large payloads stored as artifacts and digests that users put into their
 * payloads.
 */

import { digestAt, digestBytes, digestsIn, hexOf } from '../../../base/digest.js';
import { ErrorCode, notReady, TaskdError } from '../../../base/errors.js';
import { namedArtifactsMax } from '../../../model/artifact-limits.js';
import type { ServerCall } from '../../../net/rpc/service.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import type { QueryService } from './query-service.js';

/** Number of records to read at a time. Each record may keep its whole batch in memory. */
const stepRecords = 1_000;

export function answerNamedArtifacts(
  driver: ShardDriver,
  { appId, endedSinceMs }: taskd.NamedArtifactsRequest,
  call: ServerCall<taskd.INamedArtifactsResponse>,
  { queries, drivers }: { readonly queries: QueryService; readonly drivers: readonly ShardDriver[] },
  inHistory: () => Promise<readonly Uint8Array[]> | undefined,
): void {
  const count = call.payload.length / digestBytes;
  if (!Number.isInteger(count) || count > namedArtifactsMax) {
    throw new TaskdError(ErrorCode.INVALID, `the payload must have at most ${namedArtifactsMax} digests of 32 bytes`);
  }
  const digests = new Uint8Array(call.payload);
  queries.whenApplied(driver, undefined, call, () => {
    const unread = drivers.find(({ checkedMs, isDamaged }) => checkedMs === Number.NEGATIVE_INFINITY && !isDamaged);
    if (unread !== undefined) throw notReady(`this scheduler is still reading the log of shard ${unread.shard}`, 100);
    const extraShards = queries.extraShards(appId);
    // Collect all offsets in one synchronous step. If the state could change in between, we could miss a digest that
    // passes from a job to one of its runs, or from a dead letter to the run that replays it.
    const sources = [
      { driver, offsets: driver.core.views.payloadOffsets(appId, endedSinceMs) },
      // A caller in any shard may hold the arguments or the result of a child in this app.
      ...drivers.map((each) => ({
        driver: each,
        offsets: Float64Array.from(each.core.calls.payloadOffsets(appId)).sort(),
      })),
    ];
    namedIn(sources, inHistory).then(
      (found) => {
        const named = new Uint8Array(count);
        for (let i = 0; i < count && found.size > 0; i++) named[i] = found.has(hexOf(digestAt(digests, i))) ? 1 : 0;
        call.reply({ named, extraShards });
      },
      (error: unknown) => call.fail(error),
    );
  });
}

async function namedIn(
  sources: readonly { readonly driver: ShardDriver; readonly offsets: Float64Array }[],
  inHistory: () => Promise<readonly Uint8Array[]> | undefined,
): Promise<Set<string>> {
  const found = new Set<string>();
  for (const { driver, offsets } of sources) {
    const { records, shard } = driver;
    for (let at = 0; at < offsets.length; at += stepRecords) {
      for (const record of await records.all([...new Set(offsets.subarray(at, at + stepRecords))])) {
        if (record === undefined)
          throw new TaskdError(
            ErrorCode.DATA_LOSS,
            `a record of shard ${shard} can't be read: check it with "taskctl log" (see docs/operate/repair.md)`,
          );
        if (record.value !== undefined) for (const hex of digestsIn(record.value)) found.add(hex);
      }
    }
  }
  // Query the history last, so that a run that has meanwhile moved from the shard to the history isn't missed.
  for (const list of (await inHistory()) ?? []) {
    for (let i = 0; i < list.length / digestBytes; i++) found.add(hexOf(digestAt(list, i)));
  }
  return found;
}
