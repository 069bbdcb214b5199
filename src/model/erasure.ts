/** The limits of erasure and retention. See proto/erasure.proto. Replay depends on them. */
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
