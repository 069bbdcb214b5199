/**
 * Tells the broker's artifact garbage collector which artifacts an app's jobs and runs still reference. The code calls
 * a referenced artifact "named". An artifact is referenced if its digest appears as text in a record that contains
 * arguments or a result. This covers both large payloads stored as artifacts and digests that users put into their
 * payloads.
 */

import { digestAt, digestBytes, digestsIn, hexOf } from '../../../base/digest.js';
import { ErrorCode, notReady, TaskdError } from '../../../base/errors.js';
import type { NumberList } from '../../../base/number-list.js';
import { namedArtifactsMax } from '../../../model/artifact-limits.js';
import type { ServerCall } from '../../../net/rpc/service.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock } from '../../../runtime/clock.js';
import { inSlices } from '../../../runtime/slices.js';
import { type CopyRoom, Freeze, thawed } from '../core/containers/freeze.js';
import type { Cleaner } from '../shard/cleaner.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { checkAwaited, type QueryService } from './query-service.js';

/** Number of records to read at a time. Each record may keep its whole batch in memory. */
const stepRecords = 1_000;

interface Shards {
  readonly queries: QueryService;
  readonly drivers: readonly ShardDriver[];
  readonly cleaner: Pick<Cleaner, 'copyRoom'>;
}

export function answerNamedArtifacts(
  driver: ShardDriver,
  request: taskd.NamedArtifactsRequest,
  call: ServerCall<taskd.INamedArtifactsResponse>,
  shards: Shards,
  inHistory: () => Promise<readonly Uint8Array[]> | undefined,
): void {
  const { queries, drivers } = shards;
  const count = call.payload.length / digestBytes;
  if (!Number.isInteger(count) || count > namedArtifactsMax) {
    throw new TaskdError(ErrorCode.INVALID, `the payload must have at most ${namedArtifactsMax} digests of 32 bytes`);
  }
  const digests = new Uint8Array(call.payload);
  queries.whenApplied(driver, undefined, call, () => {
    const unread = drivers.find(({ isLoading }) => isLoading);
    if (unread !== undefined) throw notReady(`this scheduler is still reading the log of shard ${unread.shard}`, 100);
    const extraShards = queries.extraShards(request.appId);
    // A driver that replaces one of these would seem to have no calls while it loads.
    const loaded = [...drivers];
    const check = (): void => {
      checkAwaited(call);
      const stopped = loaded.find(({ state }) => state === 'stopped');
      if (stopped !== undefined) throw notReady(`this scheduler has stopped reading shard ${stopped.shard}`, 100);
    };
    sourcesOf({ queries, cleaner: shards.cleaner, drivers: loaded }, driver, request, check)
      .then((sources) => namedIn(sources, inHistory, check))
      .then(
        (found) => {
          const named = new Uint8Array(count);
          for (let i = 0; i < count && found.size > 0; i++) named[i] = found.has(hexOf(digestAt(digests, i))) ? 1 : 0;
          call.reply({ named, extraShards });
        },
        (error: unknown) => call.fail(error),
      );
  });
}

interface Source {
  readonly driver: ShardDriver;
  readonly offsets: Float64Array;
}

/**
 * Finds the records to read. A caller in any shard may hold the arguments or the result of a child in this app. Arguments
 * pass from a call to its child, and the result passes back, so calls are scanned both before and after the runs.
 */
async function sourcesOf(
  { queries: { clock }, drivers, cleaner }: Shards,
  own: ShardDriver,
  request: taskd.NamedArtifactsRequest,
  check: () => void,
): Promise<Source[]> {
  const sources: Source[] = [];
  const add = async (driver: ShardDriver, list: NumberList): Promise<void> => {
    sources.push({ driver, offsets: await inSlices(clock, list.takeSortedSet(), check) });
  };
  const addCalls = async (driver: ShardDriver): Promise<void> => {
    const scan = driver.core.calls.payloadOffsets(request.appId);
    await add(driver, await driver.standstill.during('artifacts', () => inSlices(clock, scan, check)));
  };
  for (const driver of drivers) await addCalls(driver);
  await add(own, await scanRuns(clock, own, request, cleaner.copyRoom(), check));
  // A result passes through a guest of this shard before it reaches its caller.
  for (const driver of new Set([own, ...drivers])) await addCalls(driver);
  return sources;
}

/** Without `room`, or if the copies outgrow it, the shard stands still for the whole scan. */
async function scanRuns(
  clock: Clock,
  driver: ShardDriver,
  request: taskd.NamedArtifactsRequest,
  room: CopyRoom | undefined,
  check: () => void,
): Promise<NumberList> {
  const freeze = new Freeze(room);
  try {
    const { offsets, afterwards } = await driver.standstill.during('artifacts', async () => {
      const scan = driver.core.views.payloadScan(request.appId, request.endedSinceMs, freeze);
      await inSlices(clock, scan.whileStill, check);
      if (room === undefined) await inSlices(clock, scan.afterwards, check);
      return scan;
    });
    if (room !== undefined) await inSlices(clock, afterwards, check);
    return offsets;
  } catch (error) {
    if (error !== thawed) throw error;
    return await scanRuns(clock, driver, request, undefined, check);
  } finally {
    freeze.end();
  }
}

async function namedIn(
  sources: readonly Source[],
  inHistory: () => Promise<readonly Uint8Array[]> | undefined,
  check: () => void,
): Promise<Set<string>> {
  const found = new Set<string>();
  for (const { driver, offsets } of sources) {
    const { records, shard } = driver;
    for (let at = 0; at < offsets.length; at += stepRecords) {
      check();
      for (const record of await records.all([...offsets.subarray(at, at + stepRecords)])) {
        if (record === undefined)
          throw new TaskdError(
            ErrorCode.DATA_LOSS,
            `a record of shard ${shard} can't be read: check it with "taskctl log" (see docs/reference/procedures/repair.md)`,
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
