import type { MutantList } from './mutant.js';
import { among } from './together.js';

const core = 'roles/scheduler/core';
const unread = `${core}/replay/steps/unread-signals.js`;

/** The rules of a flow's mailbox. */
export const mailboxMutants: readonly MutantList[] = [
  among(['mailbox'], 'waits that begin together take the oldest signal first', [
    `${core}/replay/steps/step-machine.js`,
    'isStored && message.more',
    'false',
  ]),
  among(['mailbox'], 'a timer comes before a signal that arrived after its due time', [
    'model/event-order.js',
    'lateFromMs(timers.at(-1)) <= arrivalMs',
    'false',
  ]),
  among(['mailbox'], 'a success passes its unread signals on', [unread, 'report !== undefined && mayPass', 'false']),
  among(['mailbox'], 'a next run has the arguments of its oldest signal', [unread, 'signals[0]', 'signals.at(-1)']),
  among(['mailbox'], 'a signal that has lost its race is counted', [
    unread,
    '[...lost, ...waiting.filter(',
    '[...waiting.filter(',
  ]),
  among(['mailbox'], 'a restart keeps the order of the signals that have lost a race', [
    unread,
    '[...lost, ...waiting].sort(byArrival)',
    '[...waiting, ...lost]',
  ]),
  among(['mailbox'], 'an ask follows its signal to the next run', [
    unread,
    'receipts.update(each.at, { run: id })',
    'receipts.update(each.at, {})',
  ]),
  among(['mailbox'], "a signal's key holds across restarts and next runs", [
    `${core}/replay/steps/signals.js`,
    'this.#state.receipts.withHash(hash, appendMs)',
    'undefined',
  ]),
].map((list) => ({ ...list, subject: 'mailbox' }));
