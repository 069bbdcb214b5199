/** What an erasure keeps, and the limits of erasure and retention, on which replay depends. See proto/erasure.proto. */
import type { taskd } from '../net/wire/generated/messages.js';

/** Maximum number of runs in one RunErase. */
export const erasedRunsMax = 1_000;
/** A client that waits for a result needs some time to fetch it. */
export const retentionMsMin = 60_000;
export const retentionMsMax: number = 3_650 * 86_400_000;

/** Returns why an app can't have this retention, or ''. */
export function retentionProblem(retention: Pick<taskd.Retention, 'succeededMs' | 'failedMs'>): string {
  for (const name of ['succeededMs', 'failedMs'] as const) {
    const ms = retention[name];
    if (ms !== 0 && (ms < retentionMsMin || ms > retentionMsMax)) {
      return `${name} is ${ms}: give a time from one minute (${retentionMsMin}) to ten years (${retentionMsMax}), or leave it out`;
    }
  }
  return '';
}

/** The links that an erased run keeps, in its shard and in the history. A new field is erased by default. @internal */
export function erasedLinks(links: taskd.RunLinks.$Properties): taskd.RunLinks.$Properties {
  const { parent, part, parts, inputs, fireMs, caller, callerShard, ancestors, originals } = links as taskd.RunLinks;
  return { parent, part, parts, inputs, fireMs, caller, callerShard, ancestors, originals } as taskd.RunLinks;
}
