import type { MutantList } from './mutant.js';
import { among } from './together.js';

const core = 'roles/scheduler/core';

/** The rules of flows that hold a conversation. */
export const conversationMutants: readonly MutantList[] = [
  among(['conversations'], 'a cancel closes a wait', [
    `${core}/replay/steps/step-machine.js`,
    'cancelled !== undefined &&',
    'false &&',
  ]),
  among(['conversations'], "a child has ended before its call's cancel resolves", [
    `${core}/replay/steps/step-machine.js`,
    'cancelled.kind !== StepKind.STEP_KIND_CALL',
    'true',
  ]),
  among(['conversations'], 'a wait is cancelled again after its signal was set aside', [
    'model/journal/journal-reader.js',
    "cancelled?.kind === 'call'",
    'cancelled !== undefined',
  ]),
  among(['conversations'], 'a replay opens a wait again whose cancel it drops', [
    `${core}/replay/steps/handover.js`,
    'cancelled.has(step)',
    'false',
  ]),
  among(['conversations'], 'a replay drops the cancels that have followed a failure', [
    'model/journal/redo.js',
    '|| isReaction(step)',
    '',
  ]),
  among(['conversations'], 'a wait takes only the signals that are about its subject', [
    'model/event-order.js',
    'addressOf(name, wait.about)',
    "addressOf(name, wait.about === 'b' ? 'c' : wait.about)",
  ]),
  among(['conversations'], 'a timely signal overtakes a timer', [
    `${core}/replay/steps/step-machine.js`,
    'place !== undefined',
    'false',
  ]),
  among(['conversations'], 'a signal that one worker refuses goes to the others', [
    'roles/scheduler/core/replay/runs/attempt-ends.js',
    'refused.isFinal',
    'true',
  ]),
  among(['conversations'], 'a signal that is set aside is counted', [
    `${core}/replay/steps/reopened-waits.js`,
    'countRefused(row, 1)',
    'countRefused(row, 0)',
  ]),
  among(['conversations'], 'a restart waits for children', [
    'worker/steps/restart-children.js',
    'core.hasOldRules',
    'true',
  ]),
  among(['conversations'], "a child's uncaught failure stops a restart", [
    'worker/steps/restart-children.js',
    '!isHandled()',
    'false',
  ]),
  among(['conversations'], 'no signal replaces a dead conversation', [
    `${core}/tables/relations/dead-conversations.js`,
    'taken?.[0] === undefined',
    'true',
  ]),
  among(['conversations'], 'now is a stored time', ['worker/steps/asks.js', 'slot.stored.lastMs || ', '']),
].map((list) => ({ ...list, subject: 'conversations', seeds: 80 }));
