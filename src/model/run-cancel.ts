import { taskd } from '../net/wire/generated/messages.js';
import { replayRulesUndo } from './replay-rules.js';

interface CancelFacts {
  /** As in `RunCancel.force`. */
  readonly force: boolean | undefined;
  readonly isCancelling: boolean;
  /** The replay rules of the run's shard. A number that is too low does no harm. */
  readonly rules: number;
}

/** Encodes the records of a client's cancel. Older rules ignore `force`, so a second cancel then follows the first. @internal */
export function cancelRecords(run: number, { force, isCancelling, rules }: CancelFacts): Uint8Array[] {
  const seconds = force && rules < replayRulesUndo ? [false, true] : [isCancelling && force !== false];
  return seconds.map((isSecond) => taskd.RunCancel.encode({ run, isSecond, force: force ?? null }).finish());
}
