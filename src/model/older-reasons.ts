/**
 * The releases 0.1.0 and 0.2.0 send a reason only as a sentence. This file recognizes the sentences on which a decision
 * depends. No other file may match the text of a reason.
 *
 * Those releases match the same patterns in the sentences that they get from this one.
 */
import type { Reason } from '../base/reason.js';
import type { ReasonCode } from '../base/reason-sentences.js';

const patterns: readonly (readonly [ReasonCode, RegExp])[] = [
  ['slot', /^a slot at /],
  ['otherSlot', /^a free slot at a worker other than /],
  ['freeSlot', /^a free slot at /],
  ['noWorker', /^a worker with a processor \S+; none/],
  ['drained', /^it is drained$/],
  ['diskFull', /^its disk is almost full$/],
  ['replicaBehind', /^(?:its disk is almost full: )?partition \d+ of topic \d+ is catching up/],
  ['superseded', /this dead letter is superseded by a newer run with the debounce key/],
];

/** Returns the reason that came as `sentence`, without its fields. Undefined if nothing depends on that reason. */
export function olderReason(sentence: string): Reason | undefined {
  const found = sentence === '' ? undefined : patterns.find(([, pattern]) => pattern.test(sentence));
  return found && { code: found[0] };
}

/** The right that a FORBIDDEN asks for. Releases up to 0.3.0 send it only in the message, and not as the `hint`. */
export function olderWantedRight(message: string): string | undefined {
  return /, and this needs (.+)/.exec(message)?.[1];
}
