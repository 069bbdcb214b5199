/** Signals: docs/guide/signals.md. The value of a signal is its name, unless the event gives one. */
import type { Story } from '../story.js';

export const signals: readonly Story[] = [
  {
    name: 'a wait gives the value of its signal in each execution',
    code: [
      { waitFor: 'approved', hours: 3 },
      { sleep: 'pause', hours: 4 },
    ],
    events: [{ hour: 2, signal: 'approved', value: { by: 'Ada' } }],
    expect: { state: 'SUCCEEDED', got: { approved: { by: 'Ada' } } },
  },
  {
    name: 'a wait takes no signal with another name',
    code: [{ waitFor: 'approved', hours: 2 }, { waitFor: 'rejected' }],
    events: [{ hour: 1, signal: 'rejected' }],
    expect: { state: 'SUCCEEDED', got: { approved: null, rejected: 'rejected' } },
  },
  {
    name: 'early signals stay in the inbox, and each wait takes the oldest',
    code: [{ sleep: 'pause', hours: 3 }, { waitFor: 'bid' }, { waitFor: 'bid' }, { waitFor: 'bid', hours: 1 }],
    events: [
      { hour: 1, signal: 'bid', value: 0 },
      { hour: 2, signal: 'bid', value: 20 },
    ],
    expect: { state: 'SUCCEEDED', got: { bid: 0, 'bid #2': 20, 'bid #3': null } },
  },
  {
    name: 'a wait stays timed out, and the late signal goes to the next one',
    code: [{ waitFor: 'paid', hours: 1 }, { step: 'remind' }, { waitFor: 'paid' }],
    events: [{ hour: 2, signal: 'paid' }],
    expect: { state: 'SUCCEEDED', did: ['remind'], got: { paid: null, 'paid #2': 'paid' } },
  },
  {
    name: 'a timeout counts from the start of its wait',
    code: [
      { sleep: 'pause', hours: 3 },
      { waitFor: 'paid', hours: 2 },
    ],
    events: [{ hour: 4, signal: 'paid' }],
    expect: { state: 'SUCCEEDED', result: 'paid' },
  },
  {
    name: 'a wait with a timeout of 0 takes only what is in the inbox',
    code: [
      { sleep: 'pause', hours: 2 },
      { waitFor: 'bid', hours: 0 },
      { waitFor: 'bid', hours: 0 },
    ],
    events: [{ hour: 1, signal: 'bid' }],
    expect: { state: 'SUCCEEDED', got: { bid: 'bid', 'bid #2': null } },
  },
  {
    name: 'a second wait for a signal is refused while the first is open',
    code: [{ all: [[{ waitFor: 'paid' }], [{ waitFor: 'paid' }]] }],
    expect: { state: 'DEAD', got: { 'paid #2': 'throws INVALID' } },
  },
  {
    name: 'a signal with an idempotency key arrives once',
    code: [{ waitFor: 'paid' }, { waitFor: 'paid', hours: 3 }],
    events: [
      { hour: 1, signal: 'paid', idempotencyKey: 'event 7' },
      { hour: 2, signal: 'paid', idempotencyKey: 'event 7' },
    ],
    expect: { state: 'SUCCEEDED', got: { paid: 'paid', 'paid #2': null } },
  },
  {
    name: 'a run that has ended refuses signals',
    code: [{ waitFor: 'paid', hours: 1 }],
    events: [{ hour: 2, signal: 'paid' }],
    expect: { state: 'SUCCEEDED', refused: ['CONFLICT'] },
  },
];
